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
    /// Present if the request is audited.
    pub audited: Option<Box<Audited>>,
}

/// Where a request comes from, and who waits for its transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// No client waits here: the request is internal, or this server sees only its transaction.
    Nobody,
    Client(ReplyTo),
    /// The connection that receives the session that the transaction creates.
    NewSession {
        conn: ConnId,
        timeout_ms: i32,
    },
    /// A client of the learner that forwarded the request, which also sends the reply.
    Elsewhere {
        owner: Owner,
        caller: Caller,
    },
}

impl Origin {
    /// The server that received the request from its client; `None` for an internal request.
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

/// The parts of a request that the audit log needs when the request is answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audited {
    pub(super) session: i64,
    pub(super) body: Box<[u8]>,
}
