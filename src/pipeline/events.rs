//! Turns a change into watch events, each of which is encoded once for all its watchers.

use std::sync::Arc;

use super::outbox::IoOutbox;
use super::{ConnId, reply};
use crate::base::metrics::ServerMetrics;
use crate::tree::{Trigger, Watches};
use crate::wire::Acl;
use crate::wire::op::EventType;

/// The watchers of one event. The buffers are kept for the next.
#[derive(Default)]
pub(super) struct EventRun {
    conns: Vec<ConnId>,
    frame: Vec<u8>,
    /// Present while there are watchers.
    event: Option<(EventType, Arc<[Acl]>)>,
}

impl EventRun {
    pub fn fire(
        &mut self,
        trigger: &Trigger<'_>,
        watches: &mut Watches,
        io: &mut IoOutbox,
        metrics: &ServerMetrics,
    ) {
        watches.fire(trigger, |watcher, kind, path, acl| {
            // The events of one change differ in their type if they differ in their path.
            if self.event.as_ref().is_none_or(|(current, _)| *current != kind) {
                self.flush(io, metrics);
                reply::event(&mut self.frame, kind, path, trigger.zxid);
                self.event = Some((kind, Arc::clone(acl)));
            }
            self.conns.push(ConnId(watcher.0));
        });
        self.flush(io, metrics);
    }

    fn flush(&mut self, io: &mut IoOutbox, metrics: &ServerMetrics) {
        let Some((kind, acl)) = self.event.take() else { return };
        let watchers = match kind {
            EventType::NodeCreated => &metrics.node_created_watch_count,
            EventType::NodeDeleted => &metrics.node_deleted_watch_count,
            EventType::NodeDataChanged => &metrics.node_changed_watch_count,
            _ => &metrics.node_children_watch_count,
        };
        watchers.add(self.conns.len() as i64);
        io.event(&self.frame.as_slice().into(), &acl, &self.conns);
        self.conns.clear();
        self.frame.clear();
    }
}
