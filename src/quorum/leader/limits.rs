//! What a leader bounds: how many learners it brings up to date at a time, how many
//! transactions an epoch can have, and how far others may be ahead of its own log.
//! Java: `Leader.propose`.

use super::{LeaderCore, LeaderOutput, LinkId, SyncKind, learners};
use crate::wire::{QuorumPacket, counter_of};

/// The last counter that an epoch uses. Java, too, leaves the very last one alone.
pub const LAST_COUNTER: u32 = 0xffff_fffe;

/// A warning every so many transactions, once this much of an epoch is used up.
const WARN_FROM: u32 = 0xc000_0000;
const WARN_EVERY: u32 = 0x0100_0000;

/// How this server's own log keeps up with those of the quorum.
#[derive(Debug, Default)]
pub(super) struct OwnLog {
    /// So much waits for it that nothing more is to be committed before it has it.
    behind: bool,
    /// The transaction that a quorum has logged and this server has not, and since when that is
    /// known, ms.
    awaited: Option<(i64, i64)>,
}

impl LeaderCore {
    /// Whether too much waits for this server's own log. Then nothing is committed ahead of it: who
    /// has got no answer sends no more.
    pub fn set_behind(&mut self, behind: bool) {
        self.own_log.behind = behind;
    }

    /// Up to where this server's own log lets it commit.
    pub(super) fn committable(&self) -> i64 {
        if self.own_log.behind { self.logged } else { i64::MAX }
    }

    /// Whether all have waited for this server's log alone, and for the same transaction, for a
    /// tick. Those who have logged it can do without.
    pub(super) fn holds_up_the_quorum(&mut self, now: i64) -> bool {
        let first = self.outstanding.front().map(|o| o.zxid);
        let awaited = first.filter(|first| {
            self.committable() < *first && self.is_established() && self.acked_by_quorum() >= *first
        });
        match (awaited, self.own_log.awaited) {
            (Some(zxid), Some((before, since))) if zxid == before => {
                now - since >= self.settings.tick_ms
            }
            _ => {
                self.own_log.awaited = awaited.map(|zxid| (zxid, now));
                false
            }
        }
    }

    /// Whether a learner that is to be synchronised may be so now. If not, it is forgotten: close
    /// its link. Followers always may: the quorum may need them.
    pub fn begin_sync(
        &mut self,
        link: LinkId,
        kind: SyncKind,
        out: &mut Vec<LeaderOutput>,
    ) -> Result<(), String> {
        // The quorum may need an observer that a pending reconfiguration promotes.
        let limits = match self.learners.get(&link).is_some_and(|l| self.is_voter(l.sid)) {
            true => learners::SyncLimits { snapshots: usize::MAX, diffs: usize::MAX },
            false => self.settings.sync_limits,
        };
        let begun = learners::begin_sync(&mut self.learners, link, kind, limits);
        if begun.is_err() {
            self.disconnected(link, out);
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

    /// Whether the epoch has no transaction left. This server then leads until what is proposed is
    /// committed, and hands over to the next epoch.
    pub fn is_used_up(&self) -> bool {
        counter_of(self.last_proposed) >= self.settings.last_counter
    }

    /// Whether there can be another transaction.
    pub fn may_propose(&self) -> bool {
        self.is_established() && !self.is_used_up()
    }

    /// Transactions left in this epoch.
    pub fn zxids_left(&self) -> u32 {
        self.settings.last_counter.saturating_sub(counter_of(self.last_proposed))
    }

    pub(super) fn warn_of_end(&self) {
        if self.is_worth_a_warning() {
            let left = self.zxids_left();
            log::warn!(
                "Approaching zxid rollover: {left} transactions remain in this epoch before a \
                 leader change. To choose its time, run 'ironkeeper leader transfer'"
            );
        }
    }

    fn is_worth_a_warning(&self) -> bool {
        let used = counter_of(self.last_proposed);
        used >= WARN_FROM && used.is_multiple_of(WARN_EVERY)
    }

    /// Steps down when the epoch is used up and everything in it is committed.
    pub(super) fn end_used_up_epoch(&mut self, out: &mut Vec<LeaderOutput>) {
        if self.is_used_up() && self.outstanding.is_empty() {
            let reason = "zxid lower 32 bits have rolled over, forcing re-election, \
                          and therefore new epoch start";
            self.step_down(reason.into(), out);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::QuorumConfig;
    use crate::quorum::leader::{Configs, LeaderSettings, Stage, StateSummary, SyncLimits};
    use crate::quorum::learners::Forwarding;
    use crate::quorum::verifier::QuorumVerifier;
    use crate::wire::epoch_start;
    use crate::wire::quorum::packet;

    /// A leader of one, established in epoch 1.
    fn leader() -> LeaderCore {
        let settings = LeaderSettings {
            my_id: 1,
            tick_ms: 2000,
            init_limit: 10,
            sync_limit: 5,
            reconfig_enabled: false,
            sync_limits: SyncLimits { snapshots: 1, diffs: 2 },
            last_counter: LAST_COUNTER,
        };
        let text = "server.1=127.0.0.1:2:3:participant;4\nversion=0";
        let config = Arc::new(QuorumConfig::parse(text, false).unwrap());
        let configs = Configs { committed: Arc::clone(&config), last_seen: config };
        let mine = StateSummary { current_epoch: 0, last_zxid: 0 };
        let mut core = LeaderCore::new(settings, configs, 0, mine, 0, &mut Vec::new());
        core.accepted_epoch_durable(0, &mut Vec::new());
        core.current_epoch_durable(0, &mut Vec::new());
        assert!(core.is_established());
        core
    }

    #[test]
    fn zookeeper_1277_an_epoch_ends_when_its_last_transaction_is_committed() {
        let mut core = leader();
        let last = epoch_start(1) + i64::from(LAST_COUNTER);
        core.last_proposed = last - 2;
        core.last_committed = last - 2;
        core.logged = last - 2;
        let (mut out, bytes) = (Vec::new(), || Arc::from(&b"txn"[..]));
        core.propose(last - 1, bytes(), &mut out);
        assert!(!core.is_used_up());
        core.propose(last, bytes(), &mut out);
        assert!(core.is_used_up());
        let steps_down =
            |out: &[LeaderOutput]| out.iter().any(|o| matches!(o, LeaderOutput::StepDown { .. }));
        core.logged(last - 1, &mut out);
        assert!(!steps_down(&out), "the last transaction is not committed yet");
        core.logged(last, &mut out);
        let [.., LeaderOutput::Commit { zxid }, LeaderOutput::StepDown { .. }] = &out[..] else {
            panic!("{out:?}")
        };
        assert_eq!(*zxid, last);
    }

    /// Both followers answer pings. Server 3 acknowledges nothing, and `syncLimit` is 10 s.
    #[test]
    fn the_ack_timeout_is_postponed_while_no_quorum_has_the_proposal() {
        let three = "server.1=h1:2:3\nserver.2=h2:2:3\nserver.3=h3:2:3\nversion=0";
        let config = Arc::new(QuorumConfig::parse(three, false).unwrap());
        for (is_ours, quorum_at, expected) in
            [(true, Some(0), 11), (true, Some(15), 25), (true, None, 41), (false, None, 11)]
        {
            let mut core = leader();
            core.verifier = QuorumVerifier::new(Arc::clone(&config));
            for link in [2, 3] {
                core.connected(link, 0);
                let learner = core.learners.get_mut(&link).unwrap();
                learner.sid = link as i64;
                learner.stage = Stage::Active;
                learner.undoes = is_ours;
            }
            core.forwarding = Forwarding::of(&core.learners);
            let zxid = epoch_start(1) + 1;
            let mut out = Vec::new();
            core.propose(zxid, Arc::from(&b"txn"[..]), &mut out);
            core.logged(zxid, &mut out);
            let dropped_at = (0..60).find(|second| {
                let now = second * 1_000;
                core.learners.values_mut().for_each(|learner| learner.heard = now);
                if quorum_at == Some(*second) {
                    core.packet(2, QuorumPacket::bare(packet::ACK, zxid), now, &mut out);
                }
                core.tick(now, &mut out);
                !core.learners.contains_key(&3)
            });
            assert_eq!(dropped_at, Some(expected), "{is_ours} {quorum_at:?}");
        }
    }

    /// Two followers acknowledge all that this server, whose disk hangs, has not logged.
    #[test]
    fn a_leader_that_is_behind_waits_for_its_log_for_a_tick_and_hands_over() {
        let three = "server.1=h1:2:3\nserver.2=h2:2:3\nserver.3=h3:2:3\nversion=0";
        let config = Arc::new(QuorumConfig::parse(three, false).unwrap());
        for log_hangs in [true, false] {
            let mut core = leader();
            core.verifier = QuorumVerifier::new(Arc::clone(&config));
            for link in [2, 3] {
                core.connected(link, 0);
                let learner = core.learners.get_mut(&link).unwrap();
                (learner.sid, learner.stage) = (link as i64, Stage::Active);
            }
            core.forwarding = Forwarding::of(&core.learners);
            let first = epoch_start(1) + 1;
            let commits = |core: &mut LeaderCore, zxid, now| {
                let mut out = Vec::new();
                core.propose(zxid, Arc::from(&b"txn"[..]), &mut out);
                for link in [2, 3] {
                    core.packet(link, QuorumPacket::bare(packet::ACK, zxid), now, &mut out);
                }
                out.contains(&LeaderOutput::Commit { zxid })
            };
            assert!(commits(&mut core, first, 0), "its own log is not needed");
            core.set_behind(true);
            assert!(!commits(&mut core, first + 1, 0));
            let mut out = Vec::new();
            core.tick(1_000, &mut out);
            core.tick(2_000, &mut out);
            if !log_hangs {
                core.logged(first + 1, &mut out);
                assert!(out.contains(&LeaderOutput::Commit { zxid: first + 1 }));
                assert!(!commits(&mut core, first + 2, 2_000));
            }
            core.tick(3_000, &mut out);
            let hands_over = out.iter().any(|o| matches!(o, LeaderOutput::StepDown { .. }));
            assert_eq!(hands_over, log_hangs);
        }
    }

    #[test]
    fn the_end_of_an_epoch_is_told_of_from_its_last_quarter_on() {
        let mut core = leader();
        let mut at = |counter: u32| {
            core.last_proposed = epoch_start(1) + i64::from(counter);
            (core.zxids_left(), core.is_worth_a_warning())
        };
        assert_eq!(at(0), (0xffff_fffe, false));
        assert_eq!(at(0xbf00_0000), (0x40ff_fffe, false), "three quarters are not used yet");
        assert_eq!(at(0xc000_0000), (0x3fff_fffe, true));
        assert_eq!(at(0xc000_0001), (0x3fff_fffd, false));
        assert_eq!(at(0xff00_0000), (0x00ff_fffe, true));
        assert_eq!(at(LAST_COUNTER - 1), (1, false));
        assert_eq!(at(LAST_COUNTER), (0, false));
        assert_eq!(at(u32::MAX), (0, false));
    }

    #[test]
    fn observers_wait_their_turn_and_followers_do_not() {
        use SyncKind::{Snapshot, Transactions};
        let mut core = leader();
        let mut out = Vec::new();
        let mut begin = |core: &mut LeaderCore, link, observer, kind| {
            core.connected(link, 0);
            let learner = core.learners.get_mut(&link).unwrap();
            (learner.observer, learner.stage) = (observer, Stage::Syncing);
            core.begin_sync(link, kind, &mut out).is_ok()
        };
        assert!(begin(&mut core, 1, true, Snapshot));
        assert!(!begin(&mut core, 2, true, Snapshot));
        assert!(begin(&mut core, 3, false, Snapshot));
        assert!(begin(&mut core, 4, true, Transactions));
        assert!(begin(&mut core, 5, false, Transactions));
        assert!(!begin(&mut core, 6, true, Transactions), "the follower counts, too");
        // Synchronised: the next one may.
        core.learners.get_mut(&4).unwrap().stage = Stage::Active;
        assert!(begin(&mut core, 7, true, Transactions));
        assert!(out.is_empty(), "{out:?}");
        assert!(core.learners.keys().copied().eq([1, 3, 4, 5, 7]));
    }
}
