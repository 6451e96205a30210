//! A follower's side towards observers that learn from it and not from the leader. It passes on
//! what it has seen committed, and puts the observers' requests into its own stream to the leader;
//! it decides nothing. Pure, like the leader's core; whoever drives it executes `Synchronize` and
//! reports commits and the leader's answers. Java: `ObserverMaster`, `LearnerHandler`.

use std::collections::VecDeque;
use std::sync::Arc;

use super::deadlines::FSYNC_FACTOR;
use super::learners::{
    self, Audience, Forwarding, Learner, LearnerMessage, Learners, LinkId, Stage, SyncKind,
    SyncLimits,
};
use super::observation::violation;
use super::sync_plan::{LearnerLog, OnDisk};
use crate::config::QuorumConfig;
use crate::wire::quorum::{
    QuorumPacket, Revalidated, SessionTouch, packet, write_inform_and_activate,
};
use crate::wire::{Record, code, counter_of, epoch_of};

/// What an observer master is told once and for all.
#[derive(Debug, Clone)]
pub struct ObserverMasterSettings {
    pub tick_ms: i64,
    /// Ticks in which observers must have synchronised.
    pub init_limit: i64,
    /// Ticks without a word after which an observer is given up.
    pub sync_limit: i64,
    pub sync_limits: SyncLimits,
}

/// What the driver has to do, in this order.
#[derive(Debug, PartialEq)]
pub enum ObserverMasterOutput {
    Send {
        link: LinkId,
        packet: QuorumPacket,
    },
    /// The same packet for several observers, which is encoded once.
    Broadcast {
        links: Audience,
        packet: QuorumPacket,
    },
    /// Close the link: the observer misbehaved, fell silent, or is none.
    Close {
        link: LinkId,
        reason: String,
    },
    /// See whether the disk is needed for an observer whose log ends at `peer`, and what it has;
    /// then call [`ObserverMasterCore::history_found`].
    FindHistory {
        link: LinkId,
        peer: i64,
    },
    /// Queue DIFF, TRUNC or SNAP and what goes with it, up to the transaction reported committed
    /// last, for an observer whose log ends at `peer`.
    Synchronize {
        link: LinkId,
        sid: i64,
        peer: LearnerLog,
        disk: Option<OnDisk>,
    },
    /// Give this to the leader.
    Forward(QuorumPacket),
    /// Give this `sync` to the leader; its answer is for the link.
    ForwardSync {
        link: LinkId,
        packet: QuorumPacket,
    },
    /// Sessions that an observer's clients kept alive: id, time-out in ms.
    Touch(Vec<(i64, i32)>),
}

/// An observer that has asked the leader for a session.
#[derive(Debug)]
struct Revalidation {
    link: LinkId,
    session: i64,
    timeout: i32,
}

/// A reconfiguration that is committed, until it is known whom it appoints to lead.
#[derive(Debug)]
struct Reconfig {
    zxid: i64,
    bytes: Arc<[u8]>,
}

/// The observer master's state. See the module's documentation.
#[derive(Debug)]
pub struct ObserverMasterCore {
    settings: ObserverMasterSettings,
    epoch: i64,
    /// In force.
    config: Arc<QuorumConfig>,
    learners: Learners,
    forwarding: Forwarding,
    /// Passed on, or there to be synchronised with, is everything up to this zxid.
    committed: i64,
    reconfig: Option<Reconfig>,
    /// In the order in which the leader answers. Those of links that are gone stay, too.
    revalidations: VecDeque<Revalidation>,
    next_ping: i64,
}

impl ObserverMasterCore {
    /// This server follows a leader in `epoch` and has everything up to `committed`.
    pub fn new(
        settings: ObserverMasterSettings,
        epoch: i64,
        config: Arc<QuorumConfig>,
        committed: i64,
        now: i64,
    ) -> Self {
        Self {
            next_ping: now + settings.tick_ms / 2,
            settings,
            epoch,
            config,
            learners: Learners::new(),
            forwarding: Forwarding::default(),
            committed,
            reconfig: None,
            revalidations: VecDeque::new(),
        }
    }

    pub fn all_links(&self) -> Vec<LinkId> {
        self.learners.keys().copied().collect()
    }

    /// The server id of an observer that has introduced itself.
    pub(crate) fn sid_of(&self, link: LinkId) -> Option<i64> {
        self.learners.get(&link).filter(|l| l.stage != Stage::Connected).map(|l| l.sid)
    }

    /// Observers that got UPTODATE.
    pub fn synced_count(&self) -> usize {
        self.learners.values().filter(|l| l.stage == Stage::Active).count()
    }

    /// Who they are.
    pub fn synced_observers(&self) -> Vec<i64> {
        learners::synced_observers(&self.learners)
    }

    // ---- observers come, speak and go ------------------------------------------------------

    pub fn connected(&mut self, link: LinkId, now: i64) {
        self.learners.insert(link, Learner::connected(now));
    }

    pub fn disconnected(&mut self, link: LinkId) {
        self.learners.remove(&link);
        self.forwarding = Forwarding::of(&self.learners);
    }

    /// An observer that is being sent much data is making progress.
    pub fn progress(&mut self, link: LinkId, now: i64) {
        if let Some(learner) = self.learners.get_mut(&link).filter(|l| l.stage != Stage::Active) {
            learner.heard = now;
        }
    }

    pub(crate) fn received_bytes(&mut self, link: LinkId, now: i64) {
        learners::received_bytes(&mut self.learners, link, now);
    }

    fn close(&mut self, link: LinkId, reason: String, out: &mut Vec<ObserverMasterOutput>) {
        out.push(ObserverMasterOutput::Close { link, reason });
        self.disconnected(link);
    }

    pub fn packet(
        &mut self,
        link: LinkId,
        packet: QuorumPacket,
        now: i64,
        out: &mut Vec<ObserverMasterOutput>,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.heard = now;
        let result = match (learner.stage, packet.kind) {
            (Stage::Connected, packet::OBSERVERINFO) => self.on_info(link, &packet, out),
            (Stage::AcksEpoch, packet::ACKEPOCH) => {
                // Its epoch matters to a leader only.
                learner.stage = Stage::AwaitsSync { peer: packet.zxid };
                self.find_histories(out);
                Ok(())
            }
            (Stage::Syncing, packet::ACK) => {
                learner.stage = Stage::Active;
                out.push(ObserverMasterOutput::Send { link, packet: learners::uptodate() });
                Ok(())
            }
            (Stage::Active, _) => self.on_active(link, packet, out),
            (stage, kind) => {
                Err(violation!("unexpected {} packet in stage {stage:?}", packet::name(kind)))
            }
        };
        if let Err(reason) = result {
            self.close(link, reason, out);
        }
    }

    fn on_info(
        &mut self,
        link: LinkId,
        info: &QuorumPacket,
        out: &mut Vec<ObserverMasterOutput>,
    ) -> Result<(), String> {
        let version = self.config.version;
        let older = learners::introduce(&mut self.learners, link, info, version)?;
        for old in older {
            self.close(old, "the observer has reconnected".into(), out);
        }
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.stage = Stage::AcksEpoch;
            let packet = learners::leader_info(self.epoch, None);
            out.push(ObserverMasterOutput::Send { link, packet });
        }
        Ok(())
    }

    // ---- synchronisation -------------------------------------------------------------------

    /// Begins the sync of each waiting observer, unless it has seen more of this epoch than this
    /// server: it was told by a quicker master. What it has is committed or soon will be, so there
    /// is nothing to truncate.
    fn find_histories(&mut self, out: &mut Vec<ObserverMasterOutput>) {
        let is_ahead =
            |peer| epoch_of(peer) == self.epoch && counter_of(peer) != 0 && peer > self.committed;
        for (&link, learner) in &mut self.learners {
            if let Stage::AwaitsSync { peer } = learner.stage
                && !is_ahead(peer)
            {
                learner.stage = Stage::AwaitsHistory { peer };
                out.push(ObserverMasterOutput::FindHistory { link, peer });
            }
        }
    }

    /// Queues everything an observer lacks, and from here on forwards what happens. `disk`: what
    /// it has that memory has not, if it was searched.
    pub fn history_found(
        &mut self,
        link: LinkId,
        disk: Option<OnDisk>,
        now: i64,
        out: &mut Vec<ObserverMasterOutput>,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let Stage::AwaitsHistory { peer } = learner.stage else { return };
        let peer = learner.begin_sync(peer, now);
        let sid = learner.sid;
        self.forwarding = Forwarding::of(&self.learners);
        out.push(ObserverMasterOutput::Synchronize { link, sid, peer, disk });
        let config: Arc<[u8]> = self.config.to_string().into_bytes().into();
        let packet = learners::newleader(self.epoch, config);
        out.push(ObserverMasterOutput::Send { link, packet });
    }

    /// Whether an observer that is to be synchronised may be so now. If not, it is forgotten: close
    /// its link.
    pub fn begin_sync(&mut self, link: LinkId, kind: SyncKind) -> Result<(), String> {
        let limits = self.settings.sync_limits;
        let begun = learners::begin_sync(&mut self.learners, link, kind, limits);
        if begun.is_err() {
            self.disconnected(link);
        }
        begun
    }

    /// See [`learners::syncing`].
    pub fn syncing(&self, kind: SyncKind) -> usize {
        learners::syncing(&self.learners, kind)
    }

    /// See [`learners::ends_sync`].
    pub fn ends_sync(&self, link: LinkId, packet: &QuorumPacket) -> Option<SyncKind> {
        learners::ends_sync(&self.learners, link, packet)
    }

    // ---- commits ---------------------------------------------------------------------------

    /// The next transaction is committed. `bytes`: as logged. Who it is that leads under a
    /// reconfiguration is told by [`Self::activated`], which must follow.
    pub fn committed(
        &mut self,
        zxid: i64,
        bytes: Arc<[u8]>,
        reconfig: bool,
        out: &mut Vec<ObserverMasterOutput>,
    ) {
        if reconfig {
            self.reconfig = Some(Reconfig { zxid, bytes });
        } else {
            self.pass_on(QuorumPacket::new(packet::INFORM, zxid, bytes), out);
        }
    }

    /// The reconfiguration committed last takes effect. Who waits for it to be synchronised gets
    /// `config` with NEWLEADER.
    pub fn activated(
        &mut self,
        config: Arc<QuorumConfig>,
        designated_leader: i64,
        out: &mut Vec<ObserverMasterOutput>,
    ) {
        self.config = config;
        if let Some(Reconfig { zxid, bytes }) = self.reconfig.take() {
            let data = write_inform_and_activate(designated_leader, &bytes);
            self.pass_on(QuorumPacket::new(packet::INFORM_AND_ACTIVATE, zxid, data), out);
        }
    }

    fn pass_on(&mut self, inform: QuorumPacket, out: &mut Vec<ObserverMasterOutput>) {
        self.committed = inform.zxid;
        self.broadcast(inform, out);
        self.find_histories(out);
    }

    fn broadcast(&self, packet: QuorumPacket, out: &mut Vec<ObserverMasterOutput>) {
        debug_assert_eq!(self.forwarding, Forwarding::of(&self.learners));
        let links = &self.forwarding.observers;
        if !links.is_empty() {
            out.push(ObserverMasterOutput::Broadcast { links: Arc::clone(links), packet });
        }
    }

    // ---- requests and their answers --------------------------------------------------------

    fn on_active(
        &mut self,
        link: LinkId,
        mut packet: QuorumPacket,
        out: &mut Vec<ObserverMasterOutput>,
    ) -> Result<(), String> {
        // Else the leader could not tell an observer from another, nor from this server, and would
        // take from a session's older connection what is late. Java's leaders do not look at it.
        packet.zxid = link as i64;
        match LearnerMessage::read(&packet)? {
            // Of UPTODATE.
            LearnerMessage::Ack => {}
            LearnerMessage::Touch(sessions) => out.push(ObserverMasterOutput::Touch(sessions)),
            LearnerMessage::Revalidate(SessionTouch { session_id: session, timeout }) => {
                self.revalidations.push_back(Revalidation { link, session, timeout });
                out.push(ObserverMasterOutput::Forward(packet));
            }
            LearnerMessage::Request(request) if request.op == code::SYNC => {
                out.push(ObserverMasterOutput::ForwardSync { link, packet });
            }
            LearnerMessage::Request(_) => out.push(ObserverMasterOutput::Forward(packet)),
        }
        Ok(())
    }

    /// The leader's word on a session; false if no observer has asked for it.
    pub fn revalidated(
        &mut self,
        session: i64,
        valid: bool,
        out: &mut Vec<ObserverMasterOutput>,
    ) -> bool {
        let asked = self.revalidations.front().filter(|first| first.session == session);
        let Some(&Revalidation { link, timeout, .. }) = asked else { return false };
        self.revalidations.pop_front();
        let answer = Revalidated { session_id: session, valid }.to_bytes();
        let packet = QuorumPacket::new(packet::REVALIDATE, 0, answer);
        out.push(ObserverMasterOutput::Send { link, packet });
        if valid {
            out.push(ObserverMasterOutput::Touch(vec![(session, timeout)]));
        }
        true
    }

    // ---- time ------------------------------------------------------------------------------

    /// Call several times a tick.
    pub fn tick(&mut self, now: i64, out: &mut Vec<ObserverMasterOutput>) {
        let ObserverMasterSettings { tick_ms, init_limit, sync_limit, .. } = self.settings;
        let step = tick_ms * init_limit;
        let limits = learners::SilenceLimits {
            step,
            install: FSYNC_FACTOR * step,
            sync: tick_ms * sync_limit,
        };
        for (link, reason) in learners::silent(&self.learners, now, limits) {
            self.close(link, reason, out);
        }
        if now >= self.next_ping {
            self.next_ping = now + tick_ms / 2;
            self.broadcast(QuorumPacket::bare(packet::PING, self.committed), out);
        }
    }
}

#[cfg(test)]
mod tests;
