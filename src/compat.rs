//! Released public paths whose items have moved or been renamed. Each module here is re-exported,
//! hidden, from the module of the same name. Code in this crate uses the current paths.

pub mod root {
    pub use crate::auth::kerberos::{libgssapi as gssapi, login as kerberos};
    pub use crate::base::{backoff, hash, mailbox, metrics, sys};
    pub use crate::transport::stream;
}

pub mod auth {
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

pub mod net {
    pub use crate::transport::{Listener, dns as names, listener};
}

pub mod pipeline {
    pub use crate::replica as node;
}

pub mod replica {
    pub use crate::replica::{
        Replica as Node, ReplicaReport as NodeReport, ReplicaSettings as NodeSettings,
        Sequencer as Authority, UnreachableCause as Silence,
    };
}

pub mod server {
    pub use crate::peer::{link, mesh, security as peer_security};
}

pub mod admin {
    pub use crate::admin::AdminContext as Insight;
}

pub mod host {
    pub use crate::admin::host::host_facts as surroundings;
}

pub mod client_security {
    pub use crate::client::security::apply_system_properties as heed_flags;
}

pub mod config {
    pub use crate::config::{CompanionFiles as Surroundings, RevocationMode as RevokedBy};
}

pub mod login {
    pub use crate::auth::kerberos::login::apply_system_properties as heed_flags;
}

pub mod link {
    pub use crate::peer::link::TransferProgress as Told;
}

pub mod mailbox {
    pub use crate::base::mailbox::Notify as Bell;
}

pub mod peer_security {
    pub use crate::peer::security::PeerAcceptor as Reception;
}

pub mod tls {
    #[cfg(not(feature = "tls"))]
    pub use crate::tls::RevocationCheck as Examination;
    #[cfg(feature = "tls")]
    pub use crate::tls::crl as revoked_list;
}

#[cfg(feature = "tls")]
pub mod crl {
    pub use crate::tls::crl::Crl as RevokedList;
}

pub mod tools {
    pub mod bench {
        pub use crate::bench::main;
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::backoff::Seldom;
    use super::divergence::Reminder;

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
