//! Typed counterparts of the log messages that the simulator's checks depend on. Without the
//! `internals` feature, they compile to nothing.

#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(feature = "internals"), expect(dead_code))]
pub enum Observation<'a> {
    /// A peer has sent a packet that no fault of a network or a disk explains.
    ProtocolViolation(&'a str),
    /// This server has warned that its data may differ from its leader's.
    Divergence,
    /// This server has told the operator that too few voters can vouch for their data.
    NoIntactQuorum,
    SnapshotSync {
        learner: i64,
    },
    Applied(Rule),
    /// This server has rejected a password for a session that it knows to be open.
    PasswordRejected {
        session: i64,
    },
}

/// The rules by which a learner discards or refuses data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// After a digest mismatch, it reloads its files and looks for another leader.
    MismatchReload,
    /// After a digest mismatch, it gives up its history.
    MismatchResync,
    /// After a digest mismatch that proves nothing, it requests a snapshot.
    MismatchSnapshot,
    /// It refuses a TRUNC that would discard a committed transaction.
    TruncationRefused,
    /// It refuses a snapshot that cannot descend from its tree.
    SnapshotRefused,
    /// A reload has found corrupt files.
    CorruptReload,
    /// It refuses a leader that reuses zxids.
    EpochRefused,
}

impl Rule {
    pub(crate) fn report(self) {
        Observation::Applied(self).report();
    }
}

/// Receives the observations of all threads, as a logger would.
#[cfg(feature = "internals")]
pub static OBSERVER: std::sync::OnceLock<fn(Observation<'_>)> = std::sync::OnceLock::new();

impl Observation<'_> {
    pub(crate) fn report(self) {
        #[cfg(feature = "internals")]
        OBSERVER.get().into_iter().for_each(|observer| observer(self));
    }
}

/// Formats the reason to close a link, and reports it as a protocol violation.
macro_rules! violation {
    ($($reason:tt)*) => {{
        let reason = format!($($reason)*);
        $crate::quorum::observation::Observation::ProtocolViolation(&reason).report();
        reason
    }};
}
pub(crate) use violation;
