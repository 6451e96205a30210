//! The learner's side of Zab 1.0: a follower's or observer's way from FOLLOWERINFO to serving, and
//! the stream of proposals and commits after it. Pure: packets and durability reports go in,
//! [`LearnerOutput`]s come out in the order in which they must happen. Knows no socket, no file
//! and no tree. Java: `Learner`, `Follower`, `Observer`.
//!
//! What earlier servers got wrong is kept right by construction: appended transactions, then
//! `currentEpoch`, then the ACK of NEWLEADER, each only when the one before is durable
//! (ZOOKEEPER-3911, 4643, 4646, 4785); proposals are acknowledged only after that ACK (4685); what
//! is proposed and uncommitted at NEWLEADER is kept (4394); the committed prefix is applied before
//! the ACK (3023); proposals must be contiguous (4925).

use std::collections::VecDeque;
use std::sync::Arc;

use super::deadlines::Deadlines;
use super::observation::violation;
use crate::base::cache;
use crate::wire::quorum::{
    LeaderInfo, LearnerInfo, PROTOCOL_UNDOES, QuorumPacket, Revalidated, TreeState, packet,
    read_inform_and_activate,
};
use crate::wire::{
    EncodedTxn, LAST_EPOCH, Reader, Record, Txn, code, epoch_of, epoch_start, follows,
};

/// Such a leader gives new transactions zxids that its snapshot claims to contain, so no learner
/// could replay them after a restart.
const RESTORED_LEADER: &str = "Leader reuses zxids: its data has a later zxid than its new \
    transactions, as after the AdminServer's restore on a Java member. Restarting a Java server \
    now loses data. Stop the clients, download a snapshot from the leader, then stop all servers \
    and run `ironkeeper restore` with it on each. Without a leader, use `ironkeeper recover`";

/// What a learner is told once and for all.
#[derive(Debug, Clone)]
pub struct LearnerSettings {
    pub my_id: i64,
    pub observer: bool,
    pub tick_ms: i64,
    pub init_limit: i64,
    pub sync_limit: i64,
    /// Version of the configuration in force here.
    pub config_version: i64,
    /// One of two servers may lead alone, by an oracle's word: a quorum need not know each epoch.
    pub has_oracle: bool,
    /// The epoch that the leader's followers gave when it was found: if it is that of the leader,
    /// it was established without this server.
    pub voted_epoch: i64,
}

/// Where the log and the epoch files of this server stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogState {
    pub accepted_epoch: i64,
    pub current_epoch: i64,
    /// What the leader is to build on. −1: no leader counts this server for its epoch.
    pub last_logged: i64,
    /// The last transaction in the log, whether or not it can be built on.
    pub last_zxid: i64,
    /// Nothing here can be built on: any answer but SNAP is refused. Only a leader that has nothing
    /// itself gives another.
    pub needs_snapshot: bool,
}

/// What the driver has to do, in this order.
#[derive(Debug, PartialEq)]
pub enum LearnerOutput {
    Send(QuorumPacket),
    /// Answer the leader's PING with the sessions touched since the last one.
    Pong {
        zxid: i64,
    },
    /// Make durable, then call [`LearnerCore::accepted_epoch_durable`].
    SetAcceptedEpoch(i64),
    /// Make durable after everything appended so far, then call
    /// [`LearnerCore::current_epoch_durable`].
    SetCurrentEpoch(i64),
    /// Cut log (and snapshots) after this zxid and load the tree from disk anew; then call
    /// [`LearnerCore::tree_ready`].
    Truncate {
        zxid: i64,
    },
    /// The snapshot that the link has received is the tree at this zxid: install it, make it
    /// durable before anything that follows; then call [`LearnerCore::tree_ready`].
    InstallSnapshot {
        zxid: i64,
    },
    /// Append to the log; report through [`LearnerCore::logged`].
    Append {
        zxid: i64,
        bytes: Arc<[u8]>,
    },
    /// The leader has never heard of an epoch whose transactions are here. If it is established, it
    /// is not followed: [`LearnerOutput::StepDown`] comes next. Else it may need this server.
    /// `forgotten`: not because it began before that one.
    UnknownToLeader {
        forgotten: bool,
    },
    /// The leader knows each epoch that is here, and followed or led this one before its own.
    KnownToLeader {
        epoch_before: i64,
    },
    /// The tree that the leader has at one zxid: the one here is to be the same there.
    Compare(TreeState),
    /// Apply this transaction: it is committed.
    Commit(EncodedTxn),
    /// The transaction committed just now is a reconfiguration: its text is in force.
    Activate {
        config: String,
        designated_leader: i64,
    },
    /// A configuration is proposed; keep it durably before what follows.
    LastSeenConfig(String),
    /// Synchronised: the configuration that NEWLEADER brought is in force, if its version is not
    /// later than `upto`. A later one is that of a transaction which is not committed yet.
    ActivateUpTo {
        config: String,
        upto: i64,
    },
    /// Synchronised: serve clients.
    Serve {
        epoch: i64,
    },
    /// The leader's word on a session that a client brought here.
    Revalidated {
        session: i64,
        valid: bool,
    },
    /// What the leader sends does not follow what is here: the next one is to send everything.
    WantSnapshot,
    /// The oldest `sync` forwarded is answered.
    SyncDone,
    StepDown {
        reason: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// FOLLOWERINFO is sent.
    AwaitsLeaderInfo,
    /// The new epoch is being made durable.
    AcceptingEpoch,
    /// ACKEPOCH is sent; DIFF, TRUNC or SNAP is awaited.
    AwaitsSync,
    /// Transactions come in, up to NEWLEADER.
    Syncing,
    /// NEWLEADER is here; its ACK waits for the disk.
    AcksNewLeader,
    /// The ACK is sent; UPTODATE is awaited.
    AwaitsUpToDate,
    Serving,
    Ended,
}

/// A proposal that is not committed yet. Its zxid is at hand without a cache miss.
#[derive(Debug)]
struct Proposal {
    zxid: i64,
    txn: EncodedTxn,
}

/// The text of the configuration that a transaction proposes.
pub(crate) fn proposed_config(txn: &EncodedTxn) -> Option<String> {
    if txn.header().op != code::RECONFIG {
        return None;
    }
    let Txn::Reconfig(txn) = txn.record().txn else { return None };
    Some(String::from_utf8_lossy(txn.data.as_deref().unwrap_or_default()).into_owned())
}

/// The learner's state. See the module's documentation.
#[derive(Debug)]
pub struct LearnerCore {
    settings: LearnerSettings,
    log: LogState,
    phase: Phase,
    epoch: i64,
    /// Proposed and not committed, in zxid order.
    pending: VecDeque<Proposal>,
    /// What an earlier link has left in the log after `pending`, and the leader has yet to send
    /// again. NEWLEADER is acknowledged only after that, since its ACK is followed by theirs.
    kept: VecDeque<Proposal>,
    /// Zxid appended last.
    appended: i64,
    /// Commits received up to here; applied as soon as the tree is ready.
    committed: i64,
    /// Proposals behind this one want an ACK each.
    ack_from: i64,
    /// Everything up to this zxid is durable.
    durable: i64,
    /// What was appended when NEWLEADER came: durable as soon as the epoch is.
    before_newleader: i64,
    /// The configuration that came with NEWLEADER, until it is in force.
    newleader_config: Option<String>,
    /// The tree is in memory and at the sync point.
    tree_ready: bool,
    epoch_durable: bool,
    /// SNAP or TRUNC began and NEWLEADER is not acknowledged: memory must not be trusted if the
    /// link breaks now (ZOOKEEPER-3642, 5094).
    tree_in_doubt: bool,
    has_snapshot_begun: bool,
    /// The second digest of a DIFF: that of the sender's tree, never one from its log.
    masters_tree: Option<TreeState>,
    heard: i64,
    /// What it adds to `initLimit` is added to each timeout before UPTODATE.
    deadlines: Deadlines,
    /// The epoch whose leader has reused zxids on a recent link.
    rejected_epoch: Option<i64>,
    leader_reuses_zxids: bool,
}

impl LearnerCore {
    /// The link to the leader is up: introduces this server.
    pub fn new(
        settings: LearnerSettings,
        log: LogState,
        now: i64,
        out: &mut Vec<LearnerOutput>,
    ) -> Self {
        let info = LearnerInfo {
            sid: settings.my_id,
            protocol_version: PROTOCOL_UNDOES,
            config_version: settings.config_version,
            last_zxid: Some(log.last_zxid),
        };
        let kind = if settings.observer { packet::OBSERVERINFO } else { packet::FOLLOWERINFO };
        let zxid = epoch_start(log.accepted_epoch);
        out.push(LearnerOutput::Send(QuorumPacket::new(kind, zxid, info.to_bytes())));
        Self {
            settings,
            log,
            phase: Phase::AwaitsLeaderInfo,
            epoch: 0,
            pending: VecDeque::new(),
            kept: VecDeque::new(),
            appended: log.last_logged,
            committed: 0,
            ack_from: 0,
            durable: 0,
            before_newleader: 0,
            newleader_config: None,
            tree_ready: true,
            epoch_durable: false,
            tree_in_doubt: false,
            has_snapshot_begun: false,
            masters_tree: None,
            heard: now,
            deadlines: Deadlines::default(),
            rejected_epoch: None,
            leader_reuses_zxids: false,
        }
    }

    pub(crate) fn set_deadlines(&mut self, deadlines: Deadlines) {
        self.deadlines = deadlines;
    }

    pub(crate) fn set_rejected_epoch(&mut self, epoch: Option<i64>) {
        self.rejected_epoch = epoch;
    }

    /// Whether a packet on this link has shown that.
    pub(crate) fn leader_reuses_zxids(&self) -> bool {
        self.leader_reuses_zxids
    }

    pub fn is_serving(&self) -> bool {
        self.phase == Phase::Serving
    }

    pub fn epoch(&self) -> i64 {
        self.epoch
    }

    /// Everything up to this zxid is durable in this server's own log.
    pub fn logged_upto(&self) -> i64 {
        self.durable
    }

    /// When the leader was heard last, ms.
    pub fn heard(&self) -> i64 {
        self.heard
    }

    /// Whether the tree in memory must be thrown away and loaded from disk when this ends.
    pub fn tree_in_doubt(&self) -> bool {
        self.tree_in_doubt
    }

    /// Ends this learner. What it appended and has not seen committed is handed back: it is in the
    /// log, so memory must have it too before this server votes (ZOOKEEPER-2845).
    pub fn into_uncommitted(self) -> impl Iterator<Item = EncodedTxn> {
        self.pending.into_iter().chain(self.kept).map(|p| p.txn)
    }

    /// Takes back what an earlier link to this leader has left uncommitted. The TRUNC that follows
    /// then only says how much of it is committed, and the log stays as it is.
    pub(crate) fn restore_uncommitted(&mut self, proposals: impl IntoIterator<Item = EncodedTxn>) {
        let proposal = |txn: EncodedTxn| Proposal { zxid: txn.header().zxid, txn };
        self.kept.extend(proposals.into_iter().map(proposal));
    }

    pub fn packet(&mut self, packet: QuorumPacket, now: i64, out: &mut Vec<LearnerOutput>) {
        self.heard = now;
        let result = match self.phase {
            Phase::Ended => return,
            Phase::AwaitsLeaderInfo => self.on_leader_info(&packet, out),
            Phase::AwaitsSync => self.on_sync_start(&packet, out),
            Phase::AcceptingEpoch => {
                Err(violation!("premature {} packet", packet::name(packet.kind)))
            }
            _ => self.on_stream(packet, out),
        };
        if let Err(reason) = result {
            self.step_down(reason, out);
        }
    }

    /// Bytes of a snapshot are coming in: the leader is alive.
    pub fn progress(&mut self, now: i64) {
        if !self.is_serving() {
            self.heard = now;
        }
        self.has_snapshot_begun |= self.awaits_sync();
    }

    pub(crate) fn received_bytes(&mut self, now: i64) {
        self.heard = now;
    }

    /// Whether DIFF, TRUNC or the end of a SNAP has yet to arrive.
    fn awaits_sync(&self) -> bool {
        self.phase == Phase::AwaitsSync
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.awaits_sync() && self.has_snapshot_begun
    }

    /// Whether the sync needs more bytes from the leader, rather than this server's disk.
    pub(crate) fn needs_bytes(&self) -> bool {
        matches!(self.phase, Phase::AwaitsSync | Phase::Syncing | Phase::AwaitsUpToDate)
            || !self.kept.is_empty()
    }

    /// Stops relying on the tree in memory, unless the sync has begun: only a SNAP can follow, and
    /// without one the tree is reloaded. Returns whether it did.
    pub(crate) fn give_up_tree(&mut self) -> bool {
        if self.phase == Phase::AwaitsSync {
            (self.log.needs_snapshot, self.tree_in_doubt) = (true, true);
        }
        self.has_given_up_tree()
    }

    /// True from [`Self::give_up_tree`] until the snapshot has arrived.
    pub(crate) fn has_given_up_tree(&self) -> bool {
        self.phase == Phase::AwaitsSync && self.tree_in_doubt
    }

    pub fn tick(&mut self, now: i64, out: &mut Vec<LearnerOutput>) {
        let ticks = match self.phase {
            Phase::AwaitsUpToDate | Phase::Serving => self.settings.sync_limit,
            _ => self.settings.init_limit,
        };
        let init = self.settings.tick_ms * self.settings.init_limit;
        let extra = if self.is_serving() { 0 } else { self.deadlines.step(init) - init };
        let limit = ticks * self.settings.tick_ms + extra;
        if now - self.heard > limit {
            let reason =
                format!("read timeout: no packet from the leader for {} ms", now - self.heard);
            self.step_down(reason, out);
        }
    }

    fn step_down(&mut self, reason: String, out: &mut Vec<LearnerOutput>) {
        if self.phase != Phase::Ended {
            self.phase = Phase::Ended;
            out.push(LearnerOutput::StepDown { reason });
        }
    }

    fn reject_epoch(&mut self, packet: &str, zxid: i64) -> String {
        self.leader_reuses_zxids = true;
        let epoch = self.epoch;
        violation!("zxid out of range: {packet} {zxid:#x} in epoch {epoch:#x}. {RESTORED_LEADER}")
    }

    // ---- discovery -------------------------------------------------------------------------

    fn on_leader_info(
        &mut self,
        packet: &QuorumPacket,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        if packet.kind != packet::LEADERINFO {
            return Err(violation!("expected LEADERINFO, got {}", packet::name(packet.kind)));
        }
        if epoch_of(packet.zxid) > LAST_EPOCH {
            return Err(violation!("epoch out of range: LEADERINFO {:#x}", packet.zxid));
        }
        self.epoch = epoch_of(packet.zxid);
        if self.rejected_epoch == Some(self.epoch) {
            return Err(RESTORED_LEADER.to_owned());
        }
        let info: Option<LeaderInfo> = packet.decode().ok();
        let (before, proposed) = info.map_or((None, None), |i| (i.epoch_before, i.last_proposed));
        let last = epoch_of(self.log.last_zxid);
        // An observer is not counted when epochs are chosen, so one that it has followed may be
        // forgotten without a transaction.
        let newest = if self.settings.observer { last.max(self.log.current_epoch) } else { last };
        // Every voter that acknowledges a leader keeps its epoch before there is a transaction in
        // it, and two quorums share a voter. So a leader that does not know an epoch which is
        // logged here is cut off and does not notice yet, or a majority has lost its memory, or
        // this disk is another ensemble's. The same holds if it has proposed less in its epoch than
        // is here.
        let is_older = before.is_some_and(|before| before < last);
        let has_more = proposed.is_some_and(|proposed| proposed < self.log.last_zxid);
        let forgotten = is_older && (last < self.epoch || last == self.epoch && has_more);
        if (newest > self.epoch || forgotten) && !self.settings.has_oracle {
            out.push(LearnerOutput::UnknownToLeader { forgotten });
            if self.settings.voted_epoch == self.epoch {
                let what = format!("epoch {newest:#x}, which is in this server's log");
                return Err(format!("the leader does not know {what}"));
            }
        } else {
            out.extend(before.map(|epoch_before| LearnerOutput::KnownToLeader { epoch_before }));
        }
        let accepted = self.log.accepted_epoch;
        // An observer's promise binds nobody, but it does not go back to an epoch that is over.
        let least = if self.settings.observer { self.log.current_epoch } else { accepted };
        if self.epoch < least {
            return Err(format!(
                "Leaders epoch, {} is less than accepted epoch, {accepted}",
                self.epoch
            ));
        }
        if self.epoch <= accepted {
            // Accepted before, or by an observer a later one: −1 says that this is no vote for it.
            self.ack_epoch(-1, out);
        } else {
            self.phase = Phase::AcceptingEpoch;
            out.push(LearnerOutput::SetAcceptedEpoch(self.epoch));
        }
        Ok(())
    }

    pub fn accepted_epoch_durable(&mut self, out: &mut Vec<LearnerOutput>) {
        if self.phase == Phase::AcceptingEpoch {
            self.log.accepted_epoch = self.epoch;
            self.ack_epoch(self.log.current_epoch as i32, out);
        }
    }

    fn ack_epoch(&mut self, current_epoch: i32, out: &mut Vec<LearnerOutput>) {
        self.phase = Phase::AwaitsSync;
        let data = current_epoch.to_be_bytes().to_vec();
        let ack = QuorumPacket::new(packet::ACKEPOCH, self.log.last_logged, data);
        out.push(LearnerOutput::Send(ack));
    }

    // ---- synchronisation -------------------------------------------------------------------

    pub(crate) fn masters_tree(&self) -> Option<TreeState> {
        self.masters_tree
    }

    fn on_sync_start(
        &mut self,
        packet: &QuorumPacket,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        if self.log.needs_snapshot && packet.kind != packet::SNAP {
            return Err(format!("asked for SNAP, got {}", packet::name(packet.kind)));
        }
        let mut states = Reader::new(packet.payload());
        if packet.kind != packet::SNAP
            && let Ok(state) = states.record()
        {
            out.push(LearnerOutput::Compare(state));
        }
        match packet.kind {
            packet::DIFF => {
                self.committed = self.log.last_logged;
                self.masters_tree = states.record().ok();
            }
            packet::TRUNC if !self.kept.is_empty() => {
                self.committed = packet.zxid;
                let committed = self.kept.partition_point(|p| p.zxid <= packet.zxid);
                self.pending.extend(self.kept.drain(..committed));
                self.apply_committed(out);
            }
            packet::TRUNC => {
                self.start_over_at(packet.zxid);
                out.push(LearnerOutput::Truncate { zxid: packet.zxid });
            }
            packet::SNAP if !(0..=self.epoch).contains(&epoch_of(packet.zxid)) => {
                return Err(self.reject_epoch("SNAP", packet.zxid));
            }
            packet::SNAP => {
                self.start_over_at(packet.zxid);
                out.push(LearnerOutput::InstallSnapshot { zxid: packet.zxid });
            }
            other => {
                return Err(violation!(
                    "expected DIFF, TRUNC or SNAP, got {}",
                    packet::name(other)
                ));
            }
        }
        self.phase = Phase::Syncing;
        Ok(())
    }

    fn start_over_at(&mut self, zxid: i64) {
        self.tree_ready = false;
        self.tree_in_doubt = true;
        self.appended = zxid;
        self.committed = zxid;
    }

    /// The tree in memory is the one of the sync point: what is committed can be applied.
    pub fn tree_ready(&mut self, out: &mut Vec<LearnerOutput>) {
        self.tree_ready = true;
        self.apply_committed(out);
        self.try_ack_newleader(out);
    }

    fn on_stream(
        &mut self,
        packet: QuorumPacket,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        match packet.kind {
            packet::PROPOSAL => self.on_proposal(packet.data.unwrap_or_default(), out),
            packet::COMMIT => self.on_commit(packet.zxid, out),
            packet::COMMIT_AND_ACTIVATE => {
                let designated_leader: i64 =
                    packet.decode().map_err(|e| violation!("malformed COMMITANDACTIVATE: {e}"))?;
                self.on_commit_and_activate(packet.zxid, designated_leader, out)
            }
            packet::INFORM => self.on_inform(packet.data.unwrap_or_default(), out),
            packet::INFORM_AND_ACTIVATE => {
                let (designated_leader, txn) = read_inform_and_activate(packet.payload())
                    .map_err(|e| violation!("malformed INFORMANDACTIVATE: {e}"))?;
                self.on_proposal(txn.into(), out)?;
                self.on_commit_and_activate(packet.zxid, designated_leader, out)
            }
            packet::NEWLEADER => self.on_newleader(&packet, out),
            packet::UPTODATE => self.on_uptodate(out),
            packet::PING => {
                // Before, a Java leader takes nothing but the ACK of NEWLEADER.
                if self.phase == Phase::Serving {
                    out.push(LearnerOutput::Pong { zxid: packet.zxid });
                }
                Ok(())
            }
            packet::REVALIDATE => {
                let answer: Revalidated =
                    packet.decode().map_err(|e| violation!("malformed REVALIDATE: {e}"))?;
                let (session, valid) = (answer.session_id, answer.valid);
                out.push(LearnerOutput::Revalidated { session, valid });
                Ok(())
            }
            packet::SYNC => {
                out.push(LearnerOutput::SyncDone);
                Ok(())
            }
            other => Err(violation!("unexpected {} from the leader", packet::name(other))),
        }
    }

    /// Whether a later configuration, or the operator's server lines, have replaced a
    /// reconfiguration in the leader's history. In copied data it names the original's servers.
    /// If it is still pending, NEWLEADER brings it.
    fn is_superseded(&self, zxid: i64) -> bool {
        let version = self.settings.config_version;
        zxid < epoch_start(self.epoch) && (version == 0 || zxid < version)
    }

    fn on_proposal(
        &mut self,
        bytes: Arc<[u8]>,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        let txn = EncodedTxn::parse(bytes).map_err(|e| violation!("malformed proposal: {e}"))?;
        let zxid = txn.header().zxid;
        // Only a sync repeats transactions. Java also reuses a zxid for an undecodable request.
        if self.is_serving() && zxid <= self.committed && txn.header().op != code::ERROR {
            return Err(self.reject_epoch("PROPOSAL", zxid));
        }
        if let Some(kept) = self.kept.front().filter(|kept| kept.zxid <= zxid) {
            // Servers that are restored from a copy can lead an epoch of the same number again.
            if kept.txn != txn {
                self.tree_in_doubt = true;
                return Err(format!("proposal {zxid:#x} differs from the one in the log"));
            }
            self.kept.pop_front();
            self.try_ack_newleader(out);
        }
        if zxid > self.appended {
            if !self.is_next(zxid) {
                out.push(LearnerOutput::WantSnapshot);
                let last = self.appended;
                return Err(format!("proposal out of order: {zxid:#x} does not follow {last:#x}"));
            }
            self.appended = zxid;
            let config = proposed_config(&txn).filter(|_| !self.is_superseded(zxid));
            out.extend(config.map(LearnerOutput::LastSeenConfig));
            out.push(LearnerOutput::Append { zxid, bytes: Arc::clone(txn.bytes()) });
        }
        // A proposal that came with the history may come once more with what is outstanding.
        if zxid > self.pending.back().map_or(self.committed, |p| p.zxid) {
            self.pending.push_back(Proposal { zxid, txn });
        }
        Ok(())
    }

    /// Loads the oldest proposals into the CPU cache, which they have left while they were logged.
    pub(crate) fn prefetch(&self, count: usize) {
        cache::prefetch(self.pending.iter().take(count).map(|p| &**p.txn.bytes()));
    }

    /// A hole would be propagated by every later DIFF (ZOOKEEPER-4925). Java's leaders may send one
    /// that is in their logs, or in those of whom they had them from (ZOOKEEPER-2846).
    fn is_next(&self, zxid: i64) -> bool {
        follows(self.appended, zxid) && epoch_of(zxid) <= self.epoch
    }

    fn on_commit(&mut self, zxid: i64, out: &mut Vec<LearnerOutput>) -> Result<(), String> {
        if zxid <= self.committed {
            return Ok(());
        }
        // Much that is committed may wait here for the tree.
        let is_committed = |p: &Proposal| p.zxid <= self.committed;
        let next = match self.pending.front().is_some_and(is_committed) {
            true => self.pending.partition_point(is_committed),
            false => 0,
        };
        let expected = self.pending.get(next).map(|p| p.zxid);
        if expected != Some(zxid) {
            return Err(violation!("Committing {zxid:#x}, but next proposal is {expected:#x?}"));
        }
        assert!(zxid <= self.appended, "{zxid:#x} committed, {:#x} appended", self.appended);
        self.committed = zxid;
        self.apply_committed(out);
        Ok(())
    }

    /// What was committed before, with the history, is in force by NEWLEADER.
    fn on_commit_and_activate(
        &mut self,
        zxid: i64,
        designated_leader: i64,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        if zxid <= self.committed {
            return Ok(());
        }
        let proposed = self.pending.iter().find(|p| p.zxid == zxid);
        let config = proposed
            .and_then(|p| proposed_config(&p.txn))
            .ok_or_else(|| format!("cannot activate {zxid:#x}: not a pending reconfiguration"))?;
        self.on_commit(zxid, out)?;
        out.push(LearnerOutput::Activate { config, designated_leader });
        Ok(())
    }

    fn apply_committed(&mut self, out: &mut Vec<LearnerOutput>) {
        while self.tree_ready && self.pending.front().is_some_and(|p| p.zxid <= self.committed) {
            if let Some(p) = self.pending.pop_front() {
                out.push(LearnerOutput::Commit(p.txn));
            }
        }
    }

    /// The configuration of the last committed reconfiguration that still waits for the tree.
    pub(crate) fn unapplied_config(&self) -> Option<String> {
        let mut committed = self.pending.iter().rev().filter(|p| p.zxid <= self.committed);
        committed.find_map(|p| proposed_config(&p.txn))
    }

    /// An observer's proposal and commit in one.
    fn on_inform(&mut self, bytes: Arc<[u8]>, out: &mut Vec<LearnerOutput>) -> Result<(), String> {
        self.on_proposal(bytes, out)?;
        match self.pending.back().map(|p| p.zxid) {
            Some(zxid) => self.on_commit(zxid, out),
            None => Ok(()),
        }
    }

    fn on_newleader(
        &mut self,
        packet: &QuorumPacket,
        out: &mut Vec<LearnerOutput>,
    ) -> Result<(), String> {
        if self.phase != Phase::Syncing || epoch_of(packet.zxid) != self.epoch {
            return Err(violation!(
                "unexpected NEWLEADER {:#x} in phase {:?}",
                packet.zxid,
                self.phase
            ));
        }
        if packet.payload().len() > 1 {
            let text = String::from_utf8_lossy(packet.payload()).into_owned();
            self.newleader_config = Some(text.clone());
            out.push(LearnerOutput::LastSeenConfig(text));
        }
        self.phase = Phase::AcksNewLeader;
        self.before_newleader = self.appended;
        out.push(LearnerOutput::SetCurrentEpoch(self.epoch));
        Ok(())
    }

    pub fn current_epoch_durable(&mut self, out: &mut Vec<LearnerOutput>) {
        self.epoch_durable = true;
        self.try_ack_newleader(out);
    }

    fn try_ack_newleader(&mut self, out: &mut Vec<LearnerOutput>) {
        let is_synced = self.epoch_durable && self.tree_ready && self.kept.is_empty();
        if self.phase != Phase::AcksNewLeader || !is_synced {
            return;
        }
        self.phase = Phase::AwaitsUpToDate;
        self.tree_in_doubt = false;
        self.log.current_epoch = self.epoch;
        let ack = QuorumPacket::bare(packet::ACK, epoch_start(self.epoch));
        out.push(LearnerOutput::Send(ack));
        // What of the history is not committed still wants an ACK of its own. What came behind
        // NEWLEADER is logged behind the epoch, and may not be durable yet (ZOOKEEPER-4646).
        self.ack_from = self.committed;
        self.logged(self.before_newleader, out);
    }

    fn on_uptodate(&mut self, out: &mut Vec<LearnerOutput>) -> Result<(), String> {
        if self.phase != Phase::AwaitsUpToDate {
            return Err(violation!("unexpected UPTODATE in phase {:?}", self.phase));
        }
        assert!(self.epoch_durable && self.tree_ready, "serving before the sync is complete");
        self.phase = Phase::Serving;
        let ack = QuorumPacket::bare(packet::ACK, epoch_start(self.epoch));
        out.push(LearnerOutput::Send(ack));
        if let Some(config) = self.newleader_config.take() {
            let upto = self.committed.max(epoch_start(self.epoch));
            out.push(LearnerOutput::ActivateUpTo { config, upto });
        }
        out.push(LearnerOutput::Serve { epoch: self.epoch });
        Ok(())
    }

    // ---- broadcast -------------------------------------------------------------------------

    /// The log has made everything up to `zxid` durable.
    pub fn logged(&mut self, zxid: i64, out: &mut Vec<LearnerOutput>) {
        self.durable = self.durable.max(zxid);
        out.extend(self.acknowledge(self.durable).map(LearnerOutput::Send));
    }

    /// The ACKs of all that has been appended, for who sends them as soon as it is durable.
    pub fn acknowledge_appended(
        &mut self,
    ) -> impl DoubleEndedIterator<Item = QuorumPacket> + use<> {
        self.acknowledge(self.appended)
    }

    /// An ACK for each proposal of this epoch up to `upto` that has had none, as Java's leader
    /// wants it. They are contiguous by [`Self::is_next`].
    fn acknowledge(&mut self, upto: i64) -> impl DoubleEndedIterator<Item = QuorumPacket> + use<> {
        let acknowledges = matches!(self.phase, Phase::AwaitsUpToDate | Phase::Serving);
        let first = (self.ack_from + 1).max(epoch_start(self.epoch) + 1);
        let last = if acknowledges && !self.settings.observer { upto } else { self.ack_from };
        self.ack_from = self.ack_from.max(last);
        (first..=last).map(|zxid| QuorumPacket::bare(packet::ACK, zxid))
    }

    /// Passes a client's request on to the leader.
    pub fn forward(
        &self,
        session_id: i64,
        cxid: i32,
        op: i32,
        body: &[u8],
        ids: &[crate::wire::Id],
        out: &mut Vec<LearnerOutput>,
    ) {
        debug_assert!(op != code::PING);
        let request = crate::wire::quorum::ForwardedRequest { session_id, cxid, op, body };
        out.push(LearnerOutput::Send(QuorumPacket {
            kind: packet::REQUEST,
            zxid: -1,
            data: Some(request.to_bytes().into()),
            authinfo: Some(ids.to_vec()),
        }));
    }
}

#[cfg(test)]
mod reconfig_tests;
#[cfg(test)]
mod rejoin_tests;
#[cfg(test)]
mod validation_tests;
