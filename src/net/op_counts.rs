//! Counts the requests of this server's clients by operation. Java: the `OP_COUNT_*` metrics of
//! Apache's 3.10.

use crate::base::metrics::Counter;
use crate::wire::code::*;

const METRICS: [(&str, &[i32]); 23] = [
    ("op_count_add_watch", &[ADD_WATCH]),
    ("op_count_check", &[CHECK]),
    ("op_count_check_watches", &[CHECK_WATCHES]),
    ("op_count_close_session", &[CLOSE_SESSION]),
    ("op_count_create", &[CREATE, CREATE2, CREATE_TTL, CREATE_CONTAINER]),
    ("op_count_create_session", &[CREATE_SESSION]),
    ("op_count_delete", &[DELETE, DELETE_CONTAINER]),
    ("op_count_exists", &[EXISTS]),
    ("op_count_get_acl", &[GET_ACL]),
    ("op_count_get_all_children_number", &[GET_ALL_CHILDREN_NUMBER]),
    ("op_count_get_children", &[GET_CHILDREN, GET_CHILDREN2]),
    ("op_count_get_data", &[GET_DATA]),
    ("op_count_get_ephemerals", &[GET_EPHEMERALS]),
    ("op_count_multi", &[MULTI]),
    ("op_count_multi_read", &[MULTI_READ]),
    ("op_count_ping", &[PING]),
    ("op_count_reconfig", &[RECONFIG]),
    ("op_count_remove_watches", &[REMOVE_WATCHES]),
    ("op_count_set_acl", &[SET_ACL]),
    ("op_count_set_data", &[SET_DATA]),
    ("op_count_set_watches", &[SET_WATCHES, SET_WATCHES2]),
    ("op_count_sync", &[SYNC]),
    ("op_count_who_am_i", &[WHO_AM_I]),
];

/// The counts of one batch.
#[derive(Debug, Default)]
pub(super) struct Batch {
    counts: [u32; METRICS.len()],
    /// The metric of the previous request, which usually saves the search.
    last: usize,
}

impl Batch {
    pub fn count(&mut self, op: i32) {
        if !METRICS[self.last].1.contains(&op) {
            let Some(index) = METRICS.iter().position(|(_, ops)| ops.contains(&op)) else { return };
            self.last = index;
        }
        self.counts[self.last] += 1;
    }
}

/// The counts of one I/O thread.
#[derive(Debug, Default)]
pub(super) struct Shard([Counter; METRICS.len()]);

impl Shard {
    pub fn add(&self, batch: &Batch) {
        self.0.iter().zip(batch.counts).for_each(|(counter, count)| counter.add(count.into()));
    }

    pub fn reset(&self) {
        self.0.iter().for_each(Counter::reset);
    }
}

/// The name and value of each metric.
pub(super) fn totals<'a>(shards: impl Iterator<Item = &'a Shard>) -> Vec<(&'static str, i64)> {
    let mut totals = Vec::from(METRICS.map(|(name, _)| (name, 0)));
    for shard in shards {
        totals.iter_mut().zip(&shard.0).for_each(|((_, sum), counter)| *sum += counter.get());
    }
    totals.push(("op_count_total", totals.iter().map(|(_, sum)| sum).sum()));
    totals
}
