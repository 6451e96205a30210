//! The inputs of a replica. Its outputs are in `outputs.rs`.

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

/// Something that happened.
#[derive(Debug)]
pub enum Event {
    Io(Vec<IoEvent>),
    /// Every command to the log up to the one with this token is done and durable.
    LogDone {
        token: Token,
    },
    /// The tree as the disk has it, asked for by [`super::LogOrder::Reload`] or a truncation.
    Reloaded {
        tree: Box<DataTree>,
        recent: CommittedLog,
    },
    /// A snapshot is written.
    SnapshotDone {
        zxid: i64,
    },
    /// A learner has connected to the port that [`super::Command::ListenForLearners`] named.
    LearnerConnected {
        link: LinkId,
    },
    /// The link to the leader, asked for by [`super::Command::ConnectLeader`], is up – or not.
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
    /// Why another server is not connected, if it is not yet.
    PeerSilent {
        sid: i64,
        why: Silence,
    },
    /// What the oracle says (`oraclePath`).
    Oracle {
        answer: bool,
    },
    /// Time has passed.
    Tick,
    /// So much time has passed while the process, or its machine, stood still.
    StoodStill {
        ms: i64,
    },
    /// Somebody wants to know something of the node.
    Inspect(Inspection),
    /// Somebody wants to know whether the log does its work: answered when a no-op has been there,
    /// or at once while it is at something that takes as long as there is data.
    ProbeLog(Inspection),
    /// Somebody wants a snapshot of what is committed now.
    SnapshotWanted(SnapshotFor),
    /// Somebody has kept these data, and wants them back.
    Restore(Restoration),
    /// The server ends; for the thread that drives the node.
    Stop,
}

/// A question to the node, answered on the commit thread.
pub struct Inspection(pub Box<dyn FnOnce(&Replica) + Send>);

impl fmt::Debug for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inspection")
    }
}

/// What a link to a learner or leader tells.
#[derive(Debug)]
pub enum LinkEvent {
    Packets(Vec<QuorumPacket>),
    /// A whole snapshot, as announced by a SNAP packet with this zxid.
    Snapshot {
        zxid: i64,
        tree: Box<DataTree>,
    },
    /// What [`super::LinkCommand::SearchLog`] has found.
    LogSearched(Option<OnDisk>),
    /// Part of a long transfer was read or written.
    Progress,
    /// The link is of no use any more. Nothing follows.
    Closed {
        reason: String,
    },
}

/// Hears where the snapshot is that was wanted: `None` if the disk is full.
/// Forgotten by a server that does not serve, since what it has may never be committed, and by one
/// that keeps no log.
pub struct SnapshotFor(pub Box<dyn FnOnce(Option<SnapshotFile>) + Send>);

impl fmt::Debug for SnapshotFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotFor")
    }
}

/// A tree to go on with.
#[derive(Debug)]
pub struct Restoration {
    /// Taken when the disk has it.
    pub tree: Option<Box<DataTree>>,
    /// Called once the tree is served; never if it is refused.
    pub done: Inspection,
}

/// Why a server cannot be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Silence {
    /// Nobody knows its host name.
    Nameless,
    /// Nobody listens at its port.
    Refuses,
    TimesOut,
    /// It ends each connection. Most likely it is another server.
    HangsUp,
    Other(String),
}

impl From<&io::Error> for Silence {
    fn from(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Nameless,
            io::ErrorKind::ConnectionRefused => Self::Refuses,
            io::ErrorKind::TimedOut => Self::TimesOut,
            _ => Self::Other(error.to_string()),
        }
    }
}
