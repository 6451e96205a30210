//! The released part of a replica's inputs. `driver.rs` has the whole.

use std::{fmt, io};

use super::Replica;
use crate::pipeline::IoEvent;
use crate::pipeline::history::CommittedLog;
use crate::quorum::leader::LinkId;
use crate::quorum::sync_plan::OnDisk;
use crate::storage::{SnapshotFile, Token};
use crate::tree::DataTree;
use crate::wire::election::Notification;
use crate::wire::quorum::QuorumPacket;

/// An input of a replica.
#[derive(Debug)]
pub enum Event {
    Io(Vec<IoEvent>),
    /// Every log command up to the one with this token is complete and durable.
    LogDone {
        token: Token,
    },
    /// The tree loaded from disk, in answer to [`super::LogOrder::Reload`].
    Reloaded {
        tree: Box<DataTree>,
        recent: CommittedLog,
    },
    /// The running snapshot has finished.
    SnapshotDone {
        zxid: i64,
    },
    /// A learner has connected to the port that [`super::Command::ListenForLearners`] named.
    LearnerConnected {
        link: LinkId,
    },
    /// The connection requested by [`super::Command::ConnectLeader`] is established.
    LeaderConnected {
        link: LinkId,
    },
    LeaderUnreachable {
        link: LinkId,
        reason: String,
    },
    Link {
        link: LinkId,
        event: LinkEvent,
    },
    Vote {
        from: i64,
        notification: Notification,
    },
    PeerConnected {
        sid: i64,
    },
    PeerDisconnected {
        sid: i64,
    },
    /// An attempt to connect to a peer's election port has failed.
    PeerSilent {
        sid: i64,
        why: UnreachableCause,
    },
    /// The oracle's current answer (`oraclePath`).
    Oracle {
        answer: bool,
    },
    /// Time has passed.
    Tick,
    /// The process or its host was paused for this long.
    StoodStill {
        ms: i64,
    },
    /// A query of the replica's state.
    Inspect(Inspection),
    /// A liveness check of the log. It is answered when a no-op has passed through the log, or
    /// immediately if the log is busy with a command whose duration depends on the amount of data.
    ProbeLog(Inspection),
    /// A request for a snapshot of the committed state.
    SnapshotWanted(SnapshotFor),
    /// A request to restore a backup.
    Restore(Restoration),
    /// The server is shutting down. Only the thread that drives the replica acts on this.
    Stop,
}

/// A callback that reads the replica's state on the commit thread.
pub struct Inspection(pub Box<dyn FnOnce(&Replica) + Send>);

impl fmt::Debug for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inspection")
    }
}

/// An event on the connection to a learner or a leader.
#[derive(Debug)]
pub enum LinkEvent {
    Packets(Vec<QuorumPacket>),
    /// A whole snapshot, as announced by a SNAP packet with this zxid.
    Snapshot {
        zxid: i64,
        tree: Box<DataTree>,
    },
    /// The result of [`super::LinkCommand::SearchLog`].
    LogSearched(Option<OnDisk>),
    /// Part of a long transfer or of a large packet was read or written.
    Progress,
    /// The connection is closed. No further event follows.
    Closed {
        reason: String,
    },
}

/// Receives the file of a requested snapshot, or `None` if the disk is full. It is dropped without
/// a call if the server is not serving, since its data may never be committed, or if it keeps no
/// log.
pub struct SnapshotFor(pub Box<dyn FnOnce(Option<SnapshotFile>) + Send>);

impl fmt::Debug for SnapshotFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotFor")
    }
}

/// A backup to restore.
#[derive(Debug)]
pub struct Restoration {
    /// Moved out once it is durable.
    pub tree: Option<Box<DataTree>>,
    /// Called once the tree is served; never if the restore is rejected.
    pub done: Inspection,
}

/// Why a server cannot be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnreachableCause {
    /// Its hostname does not resolve.
    Nameless,
    /// The connection was refused.
    Refuses,
    TimesOut,
    /// It closes every connection, most likely because it is not the expected server.
    HangsUp,
    Other(String),
}

impl From<&io::Error> for UnreachableCause {
    fn from(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Nameless,
            io::ErrorKind::ConnectionRefused => Self::Refuses,
            io::ErrorKind::TimedOut => Self::TimesOut,
            _ => Self::Other(error.to_string()),
        }
    }
}
