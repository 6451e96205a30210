//! Those who learn from this server – from a leader, or from a follower that is an observer
//! master – and what is alike for both: who they are, how far they have come, what they say, how
//! many of them are brought up to date at a time. Pure.
//! Java: `LearnerMaster`, `LearnerHandler`, `LearnerSyncThrottler`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::observation::violation;
use super::sync_plan::LearnerLog;
use crate::wire::quorum::{
    ForwardedRequest, LeaderInfo, LearnerInfo, PROTOCOL_VERSION, QuorumPacket, SessionTouch,
    packet, read_touches,
};
use crate::wire::support::Support;
use crate::wire::{Record, counter_of, epoch_start};

/// A learner's connection; never used again while the process lives.
pub type LinkId = u64;

/// How far a learner has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Connected; its FOLLOWERINFO or OBSERVERINFO is awaited.
    Connected,
    /// Its info is here; the new epoch is not decided or not durable yet.
    AwaitsEpoch,
    /// LEADERINFO is sent, ACKEPOCH awaited.
    AcksEpoch,
    /// ACKEPOCH is here. A leader awaits a quorum of them, an observer master that it has the
    /// learner's last logged zxid, `peer`, itself.
    AwaitsSync { peer: i64 },
    /// What the logs on disk have for it is being looked for.
    AwaitsHistory { peer: i64 },
    /// The sync packets and NEWLEADER are queued; its ACK is awaited.
    Syncing,
    /// It acknowledged NEWLEADER; a quorum of such is awaited.
    Synced,
    /// UPTODATE is sent.
    Active,
}

/// How long a learner may be silent, ms.
#[derive(Debug, Clone, Copy)]
pub(super) struct SilenceLimits {
    /// In discovery and synchronization.
    pub step: i64,
    /// While an IronKeeper learner installs a sync, which takes more fsyncs than in Java.
    pub install: i64,
    /// Once it is synced.
    pub sync: i64,
}

/// How much longer than it was sent a history may take to be installed.
const INSTALL_FACTOR: i64 = 10;

#[derive(Debug)]
pub(super) struct Learner {
    pub sid: i64,
    pub observer: bool,
    /// See [`Support::undo`].
    pub undoes: bool,
    /// The last transaction in its log, if it has told.
    pub last_zxid: Option<i64>,
    pub stage: Stage,
    /// Last packet from it, ms.
    pub heard: i64,
    /// When it last answered a ping or a proposal, which takes both directions of the link; ms.
    pub answered: i64,
    /// Everything up to this zxid is durable there.
    pub acked: i64,
    /// When it began to be sent what it lacks, ms.
    pub sync_began: i64,
    /// What was proposed up to here, when it became active, it need not acknowledge: that may have
    /// come with its history.
    pub joined_at: i64,
    /// Oldest proposal sent and not acknowledged: zxid and when it was noted, ms.
    pub unacked: Option<(i64, i64)>,
    /// When that proposal was last seen to lack a quorum, which postpones its ACK timeout; ms.
    pub awaited_at: i64,
    /// How it is or was synchronised.
    pub sync: Option<SyncKind>,
    /// The last confirmation round that it has answered.
    pub echoed_round: i64,
}

pub(super) type Learners = BTreeMap<LinkId, Learner>;

/// The links that get a broadcast. They are fixed when it is decided, since a learner whose sync
/// begins later gets the same transactions with that.
pub type Audience = Arc<[LinkId]>;

pub(super) fn links(learners: &Learners, wanted: impl Fn(&Learner) -> bool) -> Audience {
    learners.iter().filter(|(_, l)| wanted(l)).map(|(link, _)| *link).collect()
}

/// The learners that are [`Learner::forwarding`]. Renew it when one begins its sync or leaves.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Forwarding {
    pub followers: Audience,
    pub observers: Audience,
}

impl Forwarding {
    pub fn of(learners: &Learners) -> Self {
        Self {
            followers: links(learners, |l| l.forwarding() && !l.observer),
            observers: links(learners, |l| l.forwarding() && l.observer),
        }
    }
}

impl Learner {
    /// Somebody who has connected and said nothing yet.
    pub fn connected(now: i64) -> Self {
        Self {
            sid: i64::MIN,
            observer: false,
            undoes: false,
            last_zxid: None,
            stage: Stage::Connected,
            heard: now,
            answered: now,
            acked: 0,
            sync_began: now,
            joined_at: 0,
            unacked: None,
            awaited_at: now,
            sync: None,
            echoed_round: 0,
        }
    }

    /// Gets proposals and commits as they happen.
    pub fn forwarding(&self) -> bool {
        matches!(self.stage, Stage::Syncing | Stage::Synced | Stage::Active)
    }

    /// Whether it stands behind its leader. It need not be synchronised yet: the leader would only
    /// be elected again, and begin anew with it. But who may be silent for long may be cut off.
    pub fn follows(&self, now: i64, init: i64) -> bool {
        self.stage == Stage::Active || self.stage != Stage::Connected && now - self.heard <= init
    }

    /// All that a learner whose log ends at `last` lacks is on its way, and what happens from here
    /// on will be.
    pub fn begin_sync(&mut self, last: i64, now: i64) -> LearnerLog {
        self.stage = Stage::Syncing;
        (self.sync_began, self.heard) = (now, now);
        LearnerLog { last, undoes: self.undoes }
    }

    /// Ms for which it may say nothing; `None`: it has nothing to say. Who was sent a great deal
    /// has a great deal to install. (Java's is given up after initLimit, and begins anew.)
    fn may_be_silent_for(&self, limits: SilenceLimits) -> Option<i64> {
        let SilenceLimits { step, install, sync } = limits;
        let install = if self.undoes { install } else { step };
        match self.stage {
            Stage::Active => Some(sync),
            Stage::Synced => None,
            Stage::Syncing => Some(install.max(INSTALL_FACTOR * (self.heard - self.sync_began))),
            _ => Some(step),
        }
    }
}

/// Part of a packet has arrived: a slow link is not a silent one.
pub(super) fn received_bytes(learners: &mut Learners, link: LinkId, now: i64) {
    learners.entry(link).and_modify(|learner| learner.heard = now);
}

/// What a server has last heard from another one over their link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contact {
    pub sid: i64,
    /// It is up to date, or brings this server up to date.
    pub is_synced: bool,
    /// The last transaction that is durable there, and how many it has still to log; of followers.
    pub log: Option<(i64, i64)>,
    /// When that was, ms.
    pub heard: i64,
}

/// What a leader knows of a learner; `None` while it has not said who it is. `began`: the last
/// transaction before the leader's epoch; `last_proposed`: the last one in it.
pub(super) fn contact(l: &Learner, began: i64, last_proposed: i64) -> Option<Contact> {
    let log = || {
        let logged = l.acked.max(l.joined_at);
        // Whoever has acknowledged the epoch alone has what was there before it.
        let last = if counter_of(logged) == 0 { began } else { logged };
        (last, (last_proposed - logged).max(0))
    };
    let is_synced = l.stage == Stage::Active;
    let log = (is_synced && !l.observer).then(log);
    (l.stage != Stage::Connected).then_some(Contact { sid: l.sid, is_synced, log, heard: l.heard })
}

/// The observers among them that got UPTODATE.
pub(super) fn synced_observers(learners: &Learners) -> Vec<i64> {
    let synced = learners.values().filter(|l| l.observer && l.stage == Stage::Active);
    synced.map(|l| l.sid).collect()
}

/// How a learner is brought up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncKind {
    Snapshot,
    Transactions,
}

/// `leader.maxConcurrentSnapSyncs`, `leader.maxConcurrentDiffSyncs`.
#[derive(Debug, Clone, Copy)]
pub struct SyncLimits {
    pub snapshots: usize,
    pub diffs: usize,
}

impl Default for SyncLimits {
    fn default() -> Self {
        Self { snapshots: 10, diffs: 100 }
    }
}

/// What a synchronised learner says.
pub(super) enum LearnerMessage<'a> {
    Ack,
    /// Sessions that its clients kept alive: id, time-out in ms.
    Touch(Vec<(i64, i32)>),
    Revalidate(SessionTouch),
    Request(ForwardedRequest<'a>),
}

impl<'a> LearnerMessage<'a> {
    pub fn read(packet: &'a QuorumPacket) -> Result<Self, String> {
        let bad = |e| violation!("malformed {}: {e}", packet::name(packet.kind));
        match packet.kind {
            packet::ACK => Ok(Self::Ack),
            packet::PING => {
                let touched = read_touches(packet.payload()).map_err(bad)?;
                Ok(Self::Touch(touched.into_iter().map(|t| (t.session_id, t.timeout)).collect()))
            }
            packet::REVALIDATE => packet.decode().map(Self::Revalidate).map_err(bad),
            packet::REQUEST => {
                ForwardedRequest::read(packet.payload()).map(Self::Request).map_err(bad)
            }
            other => Err(violation!("unexpected {} packet", packet::name(other))),
        }
    }
}

/// A learner says who it is. Refused if it is too old, or if its configuration is later than
/// `config_version`. Gives the older links of the same server, which may be half-open: close them.
pub(super) fn introduce(
    learners: &mut Learners,
    link: LinkId,
    info: &QuorumPacket,
    config_version: i64,
) -> Result<Vec<LinkId>, String> {
    let who: LearnerInfo = info.decode().map_err(|e| violation!("malformed LearnerInfo: {e}"))?;
    if who.protocol_version < PROTOCOL_VERSION {
        return Err(format!("unsupported protocol {:#x} (before 3.4)", who.protocol_version));
    }
    if who.config_version > config_version {
        return Err(format!(
            "Follower is ahead of the leader (has a later activated configuration): follower \
             version {:x}, leader version {config_version:x}",
            who.config_version,
        ));
    }
    let same = learners.iter().filter(|(id, l)| **id != link && l.sid == who.sid);
    let older = same.map(|(id, _)| *id).collect();
    let learner = learners.get_mut(&link).ok_or("connection already closed")?;
    learner.sid = who.sid;
    learner.observer = info.kind == packet::OBSERVERINFO;
    learner.undoes = Support::of_learner(&who, info).undo;
    learner.last_zxid = who.last_zxid;
    learner.stage = Stage::AwaitsEpoch;
    Ok(older)
}

/// Whether a learner that is to be synchronised may be so now; an error says why not. It is to be
/// sent away then, and will try again. Followers always may: the quorum may need them.
pub(super) fn begin_sync(
    learners: &mut Learners,
    link: LinkId,
    kind: SyncKind,
    limits: SyncLimits,
) -> Result<(), String> {
    let running = syncing(learners, kind);
    let most = match kind {
        SyncKind::Snapshot => limits.snapshots,
        SyncKind::Transactions => limits.diffs,
    };
    let learner = learners.get_mut(&link).ok_or("connection already closed")?;
    if learner.observer && running >= most {
        return Err(format!("too many concurrent syncs: {running} in progress, limit {most}"));
    }
    learner.sync = Some(kind);
    Ok(())
}

/// How many learners are being synchronised so.
pub(super) fn syncing(learners: &Learners, kind: SyncKind) -> usize {
    let is_so = |l: &&Learner| l.stage == Stage::Syncing && l.sync == Some(kind);
    learners.values().filter(is_so).count()
}

/// Whether a packet is the acknowledgement of NEWLEADER, and how its sender was synchronised then.
pub(super) fn ends_sync(
    learners: &Learners,
    link: LinkId,
    packet: &QuorumPacket,
) -> Option<SyncKind> {
    if packet.kind != packet::ACK || counter_of(packet.zxid) != 0 {
        return None;
    }
    learners.get(&link).filter(|l| l.stage == Stage::Syncing)?.sync
}

/// Those from whom nothing was heard for too long, and why they are given up. Times in ms.
pub(super) fn silent(
    learners: &Learners,
    now: i64,
    limits: SilenceLimits,
) -> Vec<(LinkId, String)> {
    let is_over =
        |l: &Learner| l.may_be_silent_for(limits).is_some_and(|limit| now - l.heard > limit);
    let silent = learners.iter().filter(|(_, l)| is_over(l));
    let why = |l: &Learner| {
        format!("read timeout: no packet from server {} for {} ms", l.sid, now - l.heard)
    };
    silent.map(|(link, l)| (*link, why(l))).collect()
}

/// `history`: see [`LeaderInfo`].
pub(super) fn leader_info(epoch: i64, history: Option<(i64, i64)>) -> QuorumPacket {
    let (epoch_before, last_proposed) = history.unzip();
    let info = LeaderInfo { protocol_version: PROTOCOL_VERSION, epoch_before, last_proposed };
    QuorumPacket::new(packet::LEADERINFO, epoch_start(epoch), info.to_bytes())
}

/// `config`: the text of a configuration.
pub(super) fn newleader(epoch: i64, config: Arc<[u8]>) -> QuorumPacket {
    QuorumPacket::new(packet::NEWLEADER, epoch_start(epoch), config)
}

pub(super) fn uptodate() -> QuorumPacket {
    QuorumPacket::bare(packet::UPTODATE, -1)
}
