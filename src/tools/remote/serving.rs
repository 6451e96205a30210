//! Decides whether a server serves, for every command that counts or chooses members.
//!
//! A role in `srvr` is only a claim: a member keeps it for many seconds after it was cut off, or
//! after the disks have stalled. The best evidence is a commit through the member. Its readiness
//! stands in if it grants this command no session, and explains why a commit does not come.

use std::fmt;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use super::{Probe, ProbeError, Readiness};
use crate::admin::DISK_HAS_STALLED;
use crate::client::conn::is_timeout;
use crate::client::diagnosis::in_words;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// A write through it has committed.
    Commits,
    /// It serves, but no write through it could be tried.
    Ready,
    /// It has a role, and there is no evidence either way.
    Unverified(Obstacle),
    /// It has a role, but does not serve.
    Failing(Fault),
    /// It cannot be reached, or says that it is not serving.
    Down,
}

/// Why no write could be tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    Credentials,
    NoClientPort,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// With the server's own reason.
    NotReady(String),
    NoCommit(Duration),
    /// With the error of the connection.
    NoSession(String),
}

impl Verdict {
    /// An unverified member counts, so that a lack of evidence blocks no command.
    pub fn counts(&self) -> bool {
        matches!(self, Self::Commits | Self::Ready | Self::Unverified(_))
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Credentials => "it has a role, but requires other credentials for a write",
            Self::NoClientPort => "it has a role, but no client port that is usable from here",
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReady(reason) => f.write_str(reason),
            Self::NoCommit(time) => write!(
                f,
                "no write through it has committed for {} s. Check the members' disks, and the \
                 network between them",
                time.as_secs()
            ),
            Self::NoSession(error) => write!(
                f,
                "it rejects new sessions ({error}). It may be cut off from the quorum. See its log"
            ),
        }
    }
}

/// The assessment of several servers at the same time.
pub struct Assessment {
    started: Instant,
    /// After this, a probe goes on only while it makes progress.
    deadline: Instant,
    /// Shows that the ensemble works, so that a member without a commit is itself at fault.
    first_commit: OnceLock<Instant>,
}

impl Assessment {
    pub fn until(deadline: Instant) -> Self {
        Self { started: Instant::now(), deadline, first_commit: OnceLock::new() }
    }

    /// The verdict on a server that has a role. `probe` is `None` if it has no usable client port.
    pub fn judge(&self, probe: Option<Probe>, readiness: impl Fn() -> Readiness) -> Verdict {
        let by_readiness = |otherwise| match readiness() {
            Readiness::Ready => Verdict::Ready,
            Readiness::NotReady(reason) => Verdict::Failing(Fault::NotReady(reason)),
            Readiness::Unknown => otherwise,
        };
        let Some(probe) = probe else {
            return by_readiness(Verdict::Unverified(Obstacle::NoClientPort));
        };
        match self.wait(&probe, &readiness) {
            Some(Ok(())) => {
                self.first_commit.get_or_init(Instant::now);
                match readiness() {
                    // A leader commits with its followers' disks, but could not replace one.
                    Readiness::NotReady(reason) if reason == DISK_HAS_STALLED => {
                        Verdict::Failing(Fault::NotReady(reason))
                    }
                    _ => Verdict::Commits,
                }
            }
            Some(Err(ProbeError::Denied)) => {
                by_readiness(Verdict::Unverified(Obstacle::Credentials))
            }
            Some(Err(ProbeError::Failed(error))) if !is_timeout(&error) => {
                by_readiness(Verdict::Failing(Fault::NoSession(in_words(&error))))
            }
            // Readiness does not outweigh this: a leader stays ready if only other disks stall.
            _ => match readiness() {
                Readiness::NotReady(reason) => Verdict::Failing(Fault::NotReady(reason)),
                _ => Verdict::Failing(Fault::NoCommit(self.started.elapsed())),
            },
        }
    }

    /// `None` if the probe is given up.
    fn wait(
        &self,
        probe: &Probe,
        readiness: impl Fn() -> Readiness,
    ) -> Option<Result<(), ProbeError>> {
        let is_worth_waiting = || match readiness() {
            Readiness::Ready => true,
            Readiness::NotReady(_) => false,
            Readiness::Unknown => self.first_commit.get().is_none_or(|at| !probe.has_stalled(*at)),
        };
        loop {
            if let Some(result) = probe.wait(POLL_INTERVAL) {
                return Some(result);
            }
            let is_late = Instant::now() >= self.deadline;
            if probe.has_stalled(self.started) && (is_late || !is_worth_waiting()) {
                // The result may have come while its AdminServer was asked.
                return probe.wait(Duration::ZERO);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::sync::Arc;

    use super::*;
    use crate::config::Address;
    use crate::wire::Record;
    use crate::wire::proto::ConnectResponse;

    #[test]
    fn readiness_does_not_outweigh_a_write_that_never_commits() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address::new("127.0.0.1", listener.local_addr().unwrap().port());
        let probe =
            Probe::without_password(Arc::default(), &address, false, Duration::from_secs(60));
        // The server grants a local session, and answers nothing more.
        let (mut server, _) = listener.accept().unwrap();
        let session = ConnectResponse {
            protocol_version: 0,
            timeout: 60_000,
            session_id: 1,
            passwd: [0; 16],
            read_only: Some(false),
        };
        let body = session.to_bytes();
        server.write_all(&[&(body.len() as u32).to_be_bytes(), &body[..]].concat()).unwrap();
        let verdict = Assessment::until(Instant::now()).judge(Some(probe), || Readiness::Ready);
        assert!(matches!(verdict, Verdict::Failing(Fault::NoCommit(_))), "{verdict:?}");
    }
}
