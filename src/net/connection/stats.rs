//! Per-connection counters and latencies, as `cons` reports them.

use super::{Connection, Phase};
use crate::net::stats::ConnInfo;
use crate::wire::code;

/// Times are in milliseconds.
#[derive(Debug)]
pub(super) struct Stats {
    pub received: u64,
    pub sent: u64,
    last_op: i32,
    last_cxid: i32,
    last_zxid: i64,
    last_response: i64,
    last_latency: i64,
    min_latency: i32,
    max_latency: i32,
    total_latency: i64,
    count: i64,
}

/// No operation yet; prints as "NA".
const NO_OP: i32 = i32::MIN;

impl Default for Stats {
    fn default() -> Self {
        Self {
            received: 0,
            sent: 0,
            last_op: NO_OP,
            last_cxid: -1,
            last_zxid: -1,
            last_response: 0,
            last_latency: 0,
            min_latency: i32::MAX,
            max_latency: 0,
            total_latency: 0,
            count: 0,
        }
    }
}

impl Stats {
    pub(super) fn answered(&mut self, xid: i32, op: i32, zxid: i64, latency: i64, now: i64) {
        self.last_op = op;
        if xid >= 0 {
            self.last_cxid = xid;
        }
        self.last_zxid = zxid;
        self.last_response = now;
        self.last_latency = latency;
        let capped = i32::try_from(latency).unwrap_or(i32::MAX);
        self.min_latency = self.min_latency.min(capped);
        self.max_latency = self.max_latency.max(capped);
        self.total_latency += latency;
        self.count += 1;
    }
}

impl Connection {
    /// Implements `crst`.
    pub fn reset_stats(&mut self) {
        self.stats = Stats::default();
    }

    /// `expires` is the time at which the connection closes if it stays idle, in ms since 1970.
    pub fn info(&self, takes_input: bool, expires: i64) -> ConnInfo {
        let s = &self.stats;
        // Java removes a connection from its selector after a four-letter word.
        let reads = u8::from(takes_input && self.phase != Phase::Word);
        let writes = u8::from(!self.unsent().is_empty());
        ConnInfo {
            id: self.id,
            peer: self.peer,
            interest_ops: reads + 4 * writes,
            queued: self.pending.slots.len(),
            received: s.received,
            sent: s.sent,
            session: self.session.id,
            last_op: op_name(s.last_op),
            established: self.established,
            expires,
            timeout_ms: self.session.timeout_ms,
            last_cxid: s.last_cxid.into(),
            last_zxid: s.last_zxid,
            last_response: s.last_response,
            last_latency: s.last_latency,
            min_latency: if s.count == 0 { 0 } else { s.min_latency.into() },
            avg_latency: if s.count == 0 { 0 } else { s.total_latency / s.count },
            max_latency: s.max_latency.into(),
        }
    }
}

/// The short names of operations in `cons`.
fn op_name(op: i32) -> &'static str {
    use code::*;
    match op {
        CREATE | CREATE2 | CREATE_TTL | CREATE_CONTAINER => "CREA",
        DELETE | DELETE_CONTAINER => "DELE",
        EXISTS => "EXIS",
        GET_DATA => "GETD",
        SET_DATA => "SETD",
        GET_ACL => "GETA",
        SET_ACL => "SETA",
        GET_CHILDREN | GET_CHILDREN2 => "GETC",
        SYNC => "SYNC",
        PING => "PING",
        CHECK => "CHEC",
        MULTI => "MULT",
        RECONFIG => "RECO",
        CHECK_WATCHES => "CHKW",
        REMOVE_WATCHES => "REMW",
        MULTI_READ => "MLTR",
        SET_WATCHES => "SETW",
        GET_EPHEMERALS => "GETE",
        GET_ALL_CHILDREN_NUMBER => "GETACN",
        SET_WATCHES2 => "STW2",
        ADD_WATCH => "ADDW",
        WHO_AM_I => "HOMI",
        CREATE_SESSION => "SESS",
        CLOSE_SESSION => "CLOS",
        _ => "NA",
    }
}
