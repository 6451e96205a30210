//! A follower's second job as an observer master: executes the outputs of [`ObserverMasterCore`],
//! and supplies the history for its observers. Java: the half of `FollowerZooKeeperServer` that
//! serves `ObserverMaster`.

use std::sync::Arc;

use crate::quorum::leader::LinkId;
use crate::quorum::observer_master::{
    ObserverMasterCore, ObserverMasterOutput, ObserverMasterSettings,
};
use crate::replica::outputs::close_learner;
use crate::replica::requests::forwarded::Revalidator;
use crate::replica::{Cx, LearnerPort, LinkCommand, LinkEvent, Output, Outputs, Replica};
use crate::wire::quorum::packet;

impl Replica {
    /// Serves observers from here on, if it is configured.
    pub(in crate::replica) fn start_observer_master(
        &mut self,
        epoch: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let Some(port) = self.settings.observers.master_port else { return };
        let settings = ObserverMasterSettings {
            tick_ms: self.settings.tick_ms,
            init_limit: self.settings.init_limit,
            sync_limit: self.settings.sync_limit,
            sync_limits: self.settings.sync_limits,
        };
        let unapplied = self.commits.unapplied().next_back();
        let committed = unapplied.map_or(cx.db.tree.last_zxid(), |(zxid, _)| zxid);
        let config = Arc::clone(self.membership.committed());
        let core = ObserverMasterCore::new(settings, epoch, config, committed, cx.now.mono);
        self.role.following().observers = Some(core);
        out.commands.push(Output::ListenForLearners(Some(LearnerPort::ObserverMaster(port))));
    }

    /// Calls the core and executes its outputs at once, so that no commit falls between the history
    /// that an observer is sent and the commits that are relayed to it. `None` if this server is no
    /// observer master.
    pub(in crate::replica) fn as_observer_master<R>(
        &mut self,
        cx: Cx<'_>,
        out: &mut Outputs,
        act: impl FnOnce(&mut ObserverMasterCore, &mut Vec<ObserverMasterOutput>) -> R,
    ) -> Option<R> {
        let core = self.role.observers()?;
        let mut outputs = Vec::new();
        let result = act(core, &mut outputs);
        for output in outputs {
            self.on_observer_master_output(output, cx, out);
        }
        Some(result)
    }

    fn on_observer_master_output(
        &mut self,
        output: ObserverMasterOutput,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let following = self.role.following();
        match output {
            ObserverMasterOutput::Send { link, packet } => {
                self.send_to_learner(link, &packet, cx, out)
            }
            ObserverMasterOutput::Broadcast { links, packet } => {
                out.broadcast(links, packet.into())
            }
            ObserverMasterOutput::Close { link, reason } => close_learner(link, &reason, out),
            ObserverMasterOutput::FindHistory { link, peer } => {
                self.find_history(link, peer, cx, out);
            }
            ObserverMasterOutput::Synchronize { link, sid, peer, disk } => {
                self.synchronize(link, sid, (peer, disk), cx, out);
            }
            ObserverMasterOutput::Forward(forwarded) => {
                if forwarded.kind == packet::REVALIDATE {
                    self.metrics.revalidate_count.add(1);
                    following.forwarded.revalidations.push_back(Revalidator::Observer);
                }
                following.send(forwarded);
            }
            ObserverMasterOutput::ForwardSync { link, packet } => {
                following.forward_sync(link, packet);
            }
            ObserverMasterOutput::Touch(sessions) => self.role.touch_all(&sessions, cx.now.mono),
        }
    }

    pub(in crate::replica) fn on_observer_event(
        &mut self,
        link: LinkId,
        event: LinkEvent,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let now = cx.now.mono;
        let serves = match event {
            LinkEvent::Packets(packets) => packets.packets().try_for_each(|packet| {
                if self.identify_learner(link, &packet, out)
                    || self.review_learners_key(link, &packet, cx, out)
                    || self.take_learner_report(link, &packet, cx, out)
                    || self.monitor_learner(link, &packet, out)
                {
                    return Some(());
                }
                let ended = self.as_observer_master(cx, out, |core, o| {
                    let ended = core.ends_sync(link, &packet);
                    core.packet(link, packet, now, o);
                    ended
                })?;
                self.count_syncing(ended);
                Some(())
            }),
            LinkEvent::LogSearched(found) => {
                let now = cx.now.mono;
                self.as_observer_master(cx, out, |core, o| {
                    core.history_found(link, found, now, o);
                })
            }
            LinkEvent::Progress => {
                self.as_observer_master(cx, out, |core, _| core.progress(link, now))
            }
            LinkEvent::Closed { reason } => {
                log::info!("Observer disconnected: link {link}: {reason}");
                self.as_observer_master(cx, out, |core, _| core.disconnected(link));
                None
            }
            LinkEvent::Snapshot { .. } => {
                self.as_observer_master(cx, out, |core, _| core.disconnected(link));
                None
            }
        };
        if serves.is_none() {
            out.link(link, LinkCommand::Close);
        }
    }
}
