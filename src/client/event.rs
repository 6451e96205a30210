//! The events that a client delivers to its callback.

use std::fmt;

use crate::wire::EventType;

/// The state of a session, as reported in events. Java: `Watcher.Event.KeeperState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeeperState {
    /// The connection is lost, and the session may expire. Stop relying on its locks.
    Disconnected,
    /// A server serves the session.
    SyncConnected,
    /// A server has rejected the credentials. The session is over.
    AuthFailed,
    /// A server without a quorum serves reads.
    ConnectedReadOnly,
    /// The application has closed the session.
    Closed,
    /// A server has reported the session's end, or none has responded for 4/3 of its timeout.
    Expired,
}

/// A change of a watched znode, or of the session's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedEvent {
    /// −1 for a change of the session's state, else an [`EventType`].
    pub kind: i32,
    pub state: KeeperState,
    pub path: Option<String>,
    /// The zxid of the change, or −1 if it is unknown.
    pub zxid: i64,
}

impl WatchedEvent {
    /// A change of the session's state.
    pub fn of(state: KeeperState) -> Self {
        Self { kind: -1, state, path: None, zxid: -1 }
    }

    fn kind_name(&self) -> &'static str {
        const NAMES: [(EventType, &str); 7] = [
            (EventType::NodeCreated, "NodeCreated"),
            (EventType::NodeDeleted, "NodeDeleted"),
            (EventType::NodeDataChanged, "NodeDataChanged"),
            (EventType::NodeChildrenChanged, "NodeChildrenChanged"),
            (EventType::DataWatchRemoved, "DataWatchRemoved"),
            (EventType::ChildWatchRemoved, "ChildWatchRemoved"),
            (EventType::PersistentWatchRemoved, "PersistentWatchRemoved"),
        ];
        NAMES.iter().find(|(kind, _)| *kind as i32 == self.kind).map_or("None", |(_, name)| name)
    }
}

impl fmt::Display for WatchedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (state, kind) = (self.state, self.kind_name());
        let path = self.path.as_deref().unwrap_or("null");
        write!(f, "WatchedEvent state:{state:?} type:{kind} path:{path} zxid: {}", self.zxid)
    }
}
