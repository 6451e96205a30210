//! Released public paths whose items have moved or been renamed. Each module here is re-exported,
//! hidden, from the module that had the names. Code in this crate uses the current paths.
//! `tests/golden/public-api.txt` lists everything that must keep compiling.

pub mod root {
    #[doc(hidden)]
    pub use crate::auth::kerberos::{libgssapi as gssapi, login as kerberos};
    #[doc(hidden)]
    pub use crate::base::{backoff, hash, mailbox, metrics, sys};
    #[doc(hidden)]
    pub use crate::transport::stream;
}

pub mod admin {
    pub use crate::admin::AdminContext as Insight;
    pub use crate::admin::words::Words;
    use crate::net::{Clients, FourLetter, FourLetterWord};

    pub fn answerer(insight: Insight) -> Box<dyn FourLetter> {
        Box::new(Words::new(insight.into()))
    }

    impl FourLetter for Words {
        fn answer(&mut self, asked: &FourLetterWord, _: &Clients) -> Vec<u8> {
            self.reply(asked).into_text().into_bytes()
        }
    }
}

pub mod auth {
    pub use crate::auth::AuthSchemes as Registry;
    pub use crate::auth::kerberos::mechanism as gssapi;
}

pub mod backoff {
    use std::time::Instant;

    use crate::base::log_limiter::LogLimiter;

    /// Allows one log message per minute. Its clock starts at the first call.
    #[derive(Debug, Default)]
    pub struct Seldom(Option<(Instant, LogLimiter)>);

    impl Seldom {
        pub fn is_due(&mut self, now: Instant) -> bool {
            let (origin, limiter) = self.0.get_or_insert((now, LogLimiter::per_minute()));
            limiter.allows(now.duration_since(*origin).as_millis() as i64)
        }
    }
}

pub mod client_security {
    #[doc(hidden)]
    pub use crate::client::security::apply_system_properties as heed_flags;
}

pub mod commit {
    pub use crate::pipeline::commit::OrderedRead as Read;
}

pub mod config {
    pub use crate::config::PeerRole as Role;
    pub use crate::config::{CompanionFiles as Surroundings, RevocationMode as RevokedBy};
}

#[cfg(feature = "tls")]
pub mod crl {
    pub use crate::tls::crl::Crl as RevokedList;
}

pub mod digest {
    use crate::auth::digest::Algorithm;

    pub fn generate_digest(id_password: &str) -> String {
        Algorithm::Sha1.digest(id_password)
    }
}

pub mod disk {
    pub use crate::storage::disk::DirEntry as Entry;
}

pub mod divergence {
    use crate::base::log_limiter::LogLimiter;

    /// Allows one log message per minute, after a grace period. Times are in milliseconds.
    #[derive(Debug, Clone, Copy)]
    pub struct Reminder {
        since: i64,
        limiter: LogLimiter,
    }

    impl Reminder {
        pub fn new(now: i64) -> Self {
            Self { since: now, limiter: LogLimiter::per_minute() }
        }

        pub fn is_due(&mut self, now: i64, grace: i64) -> bool {
            now - self.since >= grace && self.limiter.allows(now)
        }
    }
}

pub mod facts {
    pub use crate::admin::AdminContext as Insight;
}

pub mod host {
    pub use crate::admin::host::{HostFacts as Surroundings, host_facts as surroundings};
}

pub mod launch {
    pub use crate::config::launch::CommandLine as Words;
}

pub mod layout {
    use std::path::{Path, PathBuf};

    pub fn dynamic_config(static_config: &Path, version: i64) -> PathBuf {
        with_suffix(static_config, &format!(".dynamic.{version:x}"))
    }

    pub fn next_dynamic_config(static_config: &Path) -> PathBuf {
        with_suffix(static_config, ".dynamic.next")
    }

    pub fn static_config_backup(static_config: &Path) -> PathBuf {
        with_suffix(static_config, ".bak")
    }

    fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        name.into()
    }

    impl crate::storage::Layout {
        #[doc(hidden)]
        pub fn myid(&self) -> PathBuf {
            self.data_dir.join("myid")
        }
    }
}

pub mod link {
    pub use crate::peer::link::TransferProgress as Told;
}

pub mod log_reader {
    pub use crate::wire::follows;
}

pub mod login {
    pub use crate::auth::kerberos::login::apply_system_properties as heed_flags;
    use crate::auth::sasl::Method;

    pub fn accept(keys: &crate::config::KerberosKeys) -> Result<Method, String> {
        crate::auth::kerberos::login::acceptor(keys).map(Method::Kerberos)
    }
}

pub mod mailbox {
    pub use crate::base::mailbox::Notify as Bell;
}

pub mod membership {
    pub use crate::config::PeerRole as Role;
}

pub mod monitor {
    pub use crate::admin::facts::{Quota, State as Facts, TreeFacts};
    pub use crate::admin::monitor::values as monitor;
    pub use crate::admin::words::mntr;
}

pub mod net {
    use std::net::{Ipv4Addr, SocketAddr, TcpListener};

    pub use crate::net::FourLetterWord as Word;
    pub use crate::transport::Listener as Door;
    pub use crate::transport::{Listener, dns as names, listener};

    pub trait FourLetter: Send {
        fn answer(&mut self, asked: &Word, clients: &crate::net::Clients) -> Vec<u8>;
    }

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct ListenAddress {
        pub addr: SocketAddr,
        pub backlog: Option<i32>,
    }

    impl ListenAddress {
        pub fn any_loopback() -> Self {
            Self { addr: (Ipv4Addr::LOCALHOST, 0).into(), backlog: None }
        }
    }

    pub fn bind(listen: ListenAddress) -> std::io::Result<TcpListener> {
        listener::open(listen.addr, listen.backlog.unwrap_or(0))
    }

    impl crate::net::NetHandle {
        #[doc(hidden)]
        pub fn door(&self) -> &std::sync::Arc<Door> {
            self.listener()
        }
    }
}

pub mod peer_security {
    pub use crate::peer::security::PeerAcceptor as Reception;
}

pub mod pipeline {
    pub use crate::replica as node;
}

pub mod read {
    pub use crate::pipeline::reply::{error as put_bare_reply, event as put_event};
}

pub mod replica {
    pub use crate::replica::{
        Replica as Node, ReplicaReport as NodeReport, ReplicaSettings as NodeSettings,
        Sequencer as Authority, UnreachableCause as Silence,
    };
}

pub mod reply {
    pub use crate::pipeline::reply::{Asked as ReplyTo, Verdict as Answer};

    pub fn invalid_session(out: &mut Vec<u8>, read_only: Option<bool>) {
        crate::pipeline::reply::session(out, 0, 0, [0; 16], read_only);
    }
}

pub mod server {
    pub use crate::admin::{AdminContext as Insight, host, status};
    pub use crate::peer::{link, mesh, security as peer_security};

    pub type Answerer = fn(Insight) -> Box<dyn crate::net::FourLetter>;
}

pub mod session {
    pub use crate::session::TrackerKind as Kind;
}

pub mod sync_plan {
    pub use crate::quorum::sync_plan::LearnerLog as Peer;
}

pub mod tls {
    #[cfg(not(feature = "tls"))]
    pub use crate::tls::RevocationCheck as Examination;
    #[cfg(feature = "tls")]
    pub use crate::tls::crl as revoked_list;
}

pub mod tools {
    pub mod bench {
        pub use crate::bench::main;
    }

    pub mod check {
        pub use crate::tools::commands::check::run;
    }

    pub mod compare {
        pub use crate::tools::commands::snapshots::compare::run;
    }

    pub mod digest {
        pub use crate::tools::commands::digest::run;
    }

    pub mod four_letter_word {
        pub use crate::tools::commands::four_letter_word::run;
        pub use crate::tools::remote::four_letter_word::ask;
    }

    pub mod install {
        pub use crate::tools::commands::install::run;
    }

    pub mod purge {
        pub use crate::tools::commands::purge::{announcement, run};
    }

    pub mod recover {
        pub use crate::tools::commands::recover::run;
    }

    pub mod set_aside {
        pub use crate::tools::commands::set_aside::run;
    }

    pub mod settings {
        pub use crate::tools::commands::settings::run;
    }

    pub mod snapshots {
        pub use crate::tools::commands::snapshots::{run, run_summary};
    }

    pub mod status {
        pub use crate::tools::commands::status::run;
        pub use crate::tools::host::processes::pid_file;
    }

    pub mod txn_log {
        pub use crate::tools::commands::txn_log::run;
    }
}

pub mod tree {
    pub use crate::tree::Znode as Node;
}

pub mod wire_quorum {
    pub use crate::storage::snapshot::STREAM_SIGNATURE as SNAP_SIGNATURE;
}

impl crate::base::metrics::SummarySet {
    #[doc(hidden)]
    pub fn add_to_namespace(&self, path: &str, value: usize) {
        self.open().add_to_namespace(path, value);
    }
}

impl crate::storage::log_range::LogRange {
    #[doc(hidden)]
    pub fn floor(&self) -> i64 {
        self.shared().floor
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::backoff::Seldom;
    use super::divergence::Reminder;
    use super::net::{ListenAddress, bind};

    #[test]
    fn a_bound_socket_listens_until_it_is_shut_down() {
        let listener = bind(ListenAddress::any_loopback()).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
        crate::base::sys::shutdown_socket(&listener).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
    }

    #[test]
    fn seldom_is_due_once_a_minute() {
        let (mut seldom, start) = (Seldom::default(), Instant::now());
        let due = (0..150).filter(|s| seldom.is_due(start + Duration::from_secs(*s)));
        assert_eq!(due.collect::<Vec<_>>(), [0, 60, 120]);
    }

    #[test]
    fn a_reminder_is_due_after_the_grace_period_and_then_once_a_minute() {
        let mut reminder = Reminder::new(1_000);
        let due = (1..150).filter(|s| reminder.is_due(s * 1_000, 4_000));
        assert_eq!(due.collect::<Vec<_>>(), [5, 65, 125]);
    }
}
