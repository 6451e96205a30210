//! Counts client connections to enforce `maxCnxns` and `maxClientCnxns`.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

/// The number of open connections per client address.
#[derive(Debug, Default)]
pub struct ClientCounts(Mutex<HashMap<IpAddr, usize>>);

/// The name of the limit that rejects a connection, and the message to log.
pub type Rejection = (&'static str, String);

impl ClientCounts {
    /// Counts a connection unless that would exceed a limit. A limit of 0 is disabled.
    pub fn enter(&self, ip: IpAddr, max_per_ip: usize, max: usize) -> Result<(), Rejection> {
        let mut by_ip = self.lock();
        if max > 0 && by_ip.values().sum::<usize>() >= max {
            return Err(("maxCnxns", format!("Too many connections max allowed is {max}")));
        }
        let here = by_ip.entry(ip).or_default();
        if max_per_ip > 0 && *here >= max_per_ip {
            let why = format!("Too many connections from /{ip} - max is {max_per_ip}");
            return Err(("maxClientCnxns", why));
        }
        *here += 1;
        Ok(())
    }

    pub fn leave(&self, ip: IpAddr) {
        let mut by_ip = self.lock();
        if let Some(here) = by_ip.get_mut(&ip) {
            *here -= 1;
            if *here == 0 {
                by_ip.remove(&ip);
            }
        }
    }

    pub fn total(&self) -> usize {
        self.lock().values().sum()
    }

    /// The address with the most connections, and their number.
    pub(super) fn largest(&self) -> Option<(IpAddr, usize)> {
        self.lock().iter().map(|(ip, count)| (*ip, *count)).max_by_key(|(_, count)| *count)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_apply_per_address_and_in_total() {
        let counts = ClientCounts::default();
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        assert_eq!(counts.enter(a, 2, 3), Ok(()));
        assert_eq!(counts.enter(a, 2, 3), Ok(()));
        let refused = counts.enter(a, 2, 3).unwrap_err().1;
        assert_eq!(refused, "Too many connections from /10.0.0.1 - max is 2");
        assert_eq!(counts.enter(b, 2, 3), Ok(()));
        let refused = counts.enter(b, 2, 3).unwrap_err().1;
        assert_eq!(refused, "Too many connections max allowed is 3");
        counts.leave(a);
        assert_eq!(counts.enter(b, 2, 3), Ok(()));
        assert_eq!(counts.total(), 3);
        assert_eq!(counts.enter(b, 0, 0), Ok(()));
    }
}
