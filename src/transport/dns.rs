//! What host names stand for, and what addresses are called. Each is looked up anew every time,
//! since containers change their addresses. But while name servers fail or are slow, their last
//! answer counts: an ensemble is not to be without a leader for as long as they are.
//! Java: `MultipleAddresses.recreateSocketAddress`, `InetAddress.getHostName`.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;

use crate::base::sys;
use crate::config::Address;

/// What a lookup may take before the last one's answer is used. Who connects to the leader has two
/// seconds for all.
const PATIENCE: Duration = Duration::from_millis(500);

/// So many names are remembered: peers tell us some, beside those of the configuration.
const NAMES_MAX: usize = 256;

/// Which addresses of a name are tried first. Java's servers find one another only if all have the
/// same order.
#[derive(Debug, Clone, Copy, Default)]
pub enum Order {
    #[default]
    Ipv4First,
    Ipv6First,
    /// That of the system, which mostly prefers IPv6.
    AsFound,
}

impl Order {
    /// Reads `java.net.preferIPv6Addresses`.
    pub fn of(prefer_ipv6: &str) -> Self {
        match prefer_ipv6.to_ascii_lowercase().as_str() {
            "true" => Self::Ipv6First,
            "system" => Self::AsFound,
            _ => Self::Ipv4First,
        }
    }

    /// Holds for the whole process, and is set once.
    pub fn set(self) {
        let _ = ORDER.set(self);
    }

    fn apply(self, mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
        match self {
            Self::Ipv4First => found.sort_by_key(SocketAddr::is_ipv6),
            Self::Ipv6First => found.sort_by_key(SocketAddr::is_ipv4),
            Self::AsFound => {}
        }
        found
    }
}

static ORDER: OnceLock<Order> = OnceLock::new();
/// Without ports.
static ADDRESSES: Answers<Vec<SocketAddr>> = Answers::new("address");
static NAMES: Answers<Option<String>> = Answers::new("name");

/// The addresses of a name, in the order in which they are to be tried.
pub fn resolve(address: &Address) -> io::Result<Vec<SocketAddr>> {
    let mut found = match address.host.parse() {
        Ok(ip) => vec![SocketAddr::new(ip, 0)],
        Err(_) => ADDRESSES.within(PATIENCE, &address.host, addresses_of)?,
    };
    found.iter_mut().for_each(|found| found.set_port(address.port));
    Ok(ORDER.get().copied().unwrap_or_default().apply(found))
}

/// The [confirmed name](confirmed_name) of another server's address.
pub fn name_of_server(ip: IpAddr) -> io::Result<Option<String>> {
    NAMES.within(PATIENCE, &ip.to_string(), move |_| confirmed_name(ip))
}

/// The name of an address, however long that takes. Who owns an address can call it anything, so
/// the name counts only if it stands for that address in turn.
pub fn confirmed_name(ip: IpAddr) -> io::Result<Option<String>> {
    let Some(name) = sys::name_of(ip)? else { return Ok(None) };
    Ok(addresses_of(&name)?.iter().any(|found| found.ip() == ip).then_some(name))
}

fn addresses_of(host: &str) -> io::Result<Vec<SocketAddr>> {
    let unknown = |e: io::Error| io::Error::new(io::ErrorKind::NotFound, e.to_string());
    Ok((host, 0).to_socket_addrs().map_err(unknown)?.collect())
}

/// What name servers have said last of hosts.
struct Answers<T> {
    /// What they were asked for, for the log.
    what: &'static str,
    by_host: Mutex<BTreeMap<String, Answer<T>>>,
}

struct Answer<T> {
    last: T,
    /// When the lookup that is under way began.
    asked: Option<Instant>,
    /// The last answer had to do for a later lookup, which the log says once.
    outdated: bool,
}

impl<T: Clone + Send> Answers<T> {
    const fn new(what: &'static str) -> Self {
        Self { what, by_host: Mutex::new(BTreeMap::new()) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Answer<T>>> {
        self.by_host.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new answer if it comes in time, else the last one. The first one is waited for.
    fn within(
        &'static self,
        patience: Duration,
        host: &str,
        ask: impl FnOnce(&str) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let began = Instant::now();
        let known = self.lock().get(host).map(|known| (known.last.clone(), known.asked));
        let Some((last, asked)) = known else { return self.look_up(host, began, ask) };
        if asked.is_some_and(|asked| began >= asked + patience) {
            // Its answer will be there for the next attempt.
            return Ok(last);
        }
        let (answer, answers) = bounded(1);
        let name = host.to_owned();
        thread::Builder::new().name("resolve".into()).spawn(move || {
            // Nobody waits for it any more when it is late.
            let _ = answer.send(self.look_up(&name, began, ask));
        })?;
        let failure = match answers.recv_timeout(patience) {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(e)) => e.to_string(),
            Err(_) => "no name server has answered yet".into(),
        };
        if let Some(known) = self.lock().get_mut(host)
            && !std::mem::replace(&mut known.outdated, true)
        {
            log::warn!("cannot resolve {host}, whose last {} is used: {failure}", self.what);
        }
        Ok(last)
    }

    /// Asks, however long that takes, and remembers the answer.
    fn look_up(
        &self,
        host: &str,
        began: Instant,
        ask: impl FnOnce(&str) -> io::Result<T>,
    ) -> io::Result<T> {
        if let Some(known) = self.lock().get_mut(host) {
            known.asked.get_or_insert(began);
        }
        let found = ask(host);
        let mut all = self.lock();
        if let Some(known) = all.get_mut(host) {
            known.asked = None;
        }
        if let Ok(found) = &found
            && (all.len() < NAMES_MAX || all.contains_key(host))
        {
            let answer = Answer { last: found.clone(), asked: None, outdated: false };
            all.insert(host.to_owned(), answer);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(10);
    const LONG: Duration = Duration::from_secs(60);

    fn address(last: u8) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], 0).into()]
    }

    #[test]
    fn a_name_that_nobody_knows_is_not_found() {
        // No name server is asked for one that is too long.
        let nobody = Address::new(&"x".repeat(64), 1);
        assert_eq!(resolve(&nobody).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_name_is_looked_up_anew_and_stands_for_its_last_addresses_when_that_fails() {
        let resolve = |answer: Option<u8>| {
            let answer = answer.map(address).ok_or(io::ErrorKind::NotFound.into());
            ADDRESSES.within(LONG, "fails.example", |_| answer).ok()
        };
        for (answer, expected) in [
            (None, None),
            (Some(1), Some(1)),
            (Some(2), Some(2)),
            (None, Some(2)),
            (Some(3), Some(3)),
        ] {
            assert_eq!(resolve(answer), expected.map(address), "{answer:?}");
        }
    }

    #[test]
    fn a_name_with_addresses_of_both_kinds_stands_for_the_one_that_is_preferred() {
        let found = ["[::1]:1", "10.0.0.2:1", "[fd00::1]:1", "10.0.0.1:1"];
        for (prefer_ipv6, expected) in [
            ("false", ["10.0.0.2:1", "10.0.0.1:1", "[::1]:1", "[fd00::1]:1"]),
            ("True", ["[::1]:1", "[fd00::1]:1", "10.0.0.2:1", "10.0.0.1:1"]),
            ("system", found),
        ] {
            let found = found.map(|address| address.parse().unwrap()).to_vec();
            let ordered = Order::of(prefer_ipv6).apply(found);
            let ordered: Vec<_> = ordered.iter().map(SocketAddr::to_string).collect();
            assert_eq!(ordered, expected, "{prefer_ipv6}");
        }
    }

    #[test]
    fn a_name_server_that_is_silent_holds_nobody_up_and_its_late_answer_counts() {
        const HOST: &str = "late.example";
        let started = Instant::now();
        let now = |last| move |_: &str| Ok(address(last));
        assert_eq!(ADDRESSES.within(LONG, HOST, now(1)).unwrap(), address(1));
        let (answer, answers) = bounded(0);
        let late = move |_: &str| answers.recv().map_err(io::Error::other);
        assert_eq!(ADDRESSES.within(SHORT, HOST, late).unwrap(), address(1));
        let wait_until = |condition: fn(&Answer<Vec<SocketAddr>>) -> bool| {
            while !condition(&ADDRESSES.lock()[HOST]) {
                assert!(started.elapsed() < LONG, "the lookup is lost");
                thread::sleep(Duration::from_millis(1));
            }
        };
        wait_until(|name| name.asked.is_some());
        let meanwhile = ADDRESSES.within(SHORT, HOST, now(3)).unwrap();
        assert_eq!(meanwhile, address(1), "one such lookup is enough");
        answer.send(address(2)).unwrap();
        wait_until(|name| name.last == address(2));
        let fails = |_: &str| Err(io::ErrorKind::NotFound.into());
        assert_eq!(ADDRESSES.within(LONG, HOST, fails).unwrap(), address(2));
    }
}
