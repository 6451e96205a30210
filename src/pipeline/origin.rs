//! Where a request comes from and where its reply goes. Every stage of the pipeline passes these
//! types on; they are exported by `commit` and `audit`.

use super::{Caller, ConnId};
use crate::session::Owner;

/// Where a reply goes: a slot of a connection, and the request it answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplyTo {
    pub conn: ConnId,
    pub slot: u32,
    pub xid: i32,
    pub op: i32,
    pub caller: Caller,
    /// There where writes are audited.
    pub audited: Option<Audited>,
}

/// Where a request comes from, and who waits for its transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// This server itself; or another, of whose requests only the transactions are seen here.
    Nobody,
    Client(ReplyTo),
    /// A connection that is to get the session that the transaction creates.
    NewSession {
        conn: ConnId,
        timeout_ms: i32,
    },
    /// A client who is answered elsewhere, by the learner that passes its request on.
    Elsewhere {
        owner: Owner,
        caller: Caller,
    },
}

impl Origin {
    /// Through which server the request comes; `None`: it is this server's own.
    pub fn owner(&self) -> Option<Owner> {
        match self {
            Self::Nobody => None,
            Self::Client(_) | Self::NewSession { .. } => Some(Owner::ThisServer),
            Self::Elsewhere { owner, .. } => Some(*owner),
        }
    }

    pub fn caller(&self) -> Option<&Caller> {
        match self {
            Self::Nobody | Self::NewSession { .. } => None,
            Self::Client(ReplyTo { caller, .. }) | Self::Elsewhere { caller, .. } => Some(caller),
        }
    }
}

/// What an audit needs of a request when that is answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audited {
    pub(super) session: i64,
    pub(super) body: Box<[u8]>,
}
