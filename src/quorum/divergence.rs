//! What a learner does whose data are not its leader's: a backup was restored on some servers, a
//! disk belongs to another ensemble, a majority has lost its disks. Nobody can know from the data
//! alone who is right, so the majority is, and what the others have is kept for people to look at.
//!
//! A member gives up its history only on proof of divergence, and only for a leader that a quorum
//! has established without it.
//! Pure: time is an argument, in milliseconds.

use std::collections::BTreeMap;

use super::election::Shunned;

/// A server that leads, and in which epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub leader: i64,
    pub epoch: i64,
}

/// How long others may find a leader among themselves before the one that differs is retried.
const LOOK_ELSEWHERE_MS: i64 = 2_000;
/// Between two lines that say that this server stays out.
const REMIND_MS: i64 = 60_000;

/// What to do about a tree that differs from the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Load the own files anew, for memory may have gone wrong; and look for another leader, for
    /// the leader's data may be those that are wrong: then others find the same.
    LookElsewhere,
    /// The majority is with the leader: take over what it has, and keep what is here.
    TakeOver,
    /// It has been taken over, and digests differ all the same: they cannot be compared.
    GoOn,
}

/// When to say what is so for long: first after a while, for it may have an ordinary reason, then
/// once a minute.
#[derive(Debug, Clone, Copy)]
pub struct Reminder {
    since: i64,
    said: Option<i64>,
}

impl Reminder {
    pub fn new(now: i64) -> Self {
        Self { since: now, said: None }
    }

    /// It is still so. Whether to say it.
    pub fn is_due(&mut self, now: i64, patience: i64) -> bool {
        let due = now - self.since >= patience && self.said.is_none_or(|at| now - at >= REMIND_MS);
        if due {
            self.said = Some(now);
        }
        due
    }
}

/// A leadership that does not know what is here.
#[derive(Debug)]
struct Stranger {
    to: Leadership,
    since: i64,
    /// Until when this server elects nobody: it may be a stranger, and the next election may come
    /// before that is certain.
    waits: i64,
    stays_out: bool,
    reminder: Reminder,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Divergence {
    /// The remedy found last, and under whom; until data have been found to agree.
    tried: Option<(Remedy, Leadership)>,
    /// What a leader has is to take the place of what is here.
    takes_over: bool,
    /// A snapshot was requested to resolve an inconclusive digest mismatch.
    resyncs: bool,
    /// Leaders whose data differ, and whose data a quorum may not have.
    shunned: BTreeMap<i64, Shunned>,
    stranger: Option<Stranger>,
    /// The first epoch of a leadership that had forgotten one whose transactions are here.
    forgetful: Option<i64>,
}

impl Divergence {
    /// Of a server that starts. `has_hole`: what its files replay to is not what they were written
    /// from.
    pub fn at_start(has_hole: bool) -> Self {
        Self { takes_over: has_hole, ..Self::default() }
    }

    /// The tree here is not the one that the leader has. `has_quorum`: whether a quorum without
    /// this server has that.
    pub fn differs(&mut self, under: Leadership, has_quorum: bool, now: i64) -> Remedy {
        let remedy = match self.tried {
            Some((Remedy::TakeOver | Remedy::GoOn, last)) if last == under => Remedy::GoOn,
            _ if has_quorum => Remedy::TakeOver,
            _ => Remedy::LookElsewhere,
        };
        if remedy == Remedy::LookElsewhere {
            self.shunned.insert(under.leader, Shunned { epoch: under.epoch, until: 0 });
            let until = (now + LOOK_ELSEWHERE_MS) as u64;
            self.shunned.values_mut().for_each(|shunned| shunned.until = until);
        }
        self.takes_over = remedy == Remedy::TakeOver;
        self.tried = Some((remedy, under));
        remedy
    }

    /// Whether a mismatch with this leader was found before, so that the tree has been reloaded.
    pub(crate) fn has_differed_from(&self, leader: i64) -> bool {
        self.shunned.contains_key(&leader)
    }

    /// Handles a digest mismatch that proves nothing. Returns whether to request a snapshot, which
    /// is done once per leadership.
    pub(crate) fn may_differ(&mut self, under: Leadership) -> bool {
        self.resyncs = self.tried != Some((Remedy::TakeOver, under));
        if !self.resyncs {
            self.tried = Some((Remedy::GoOn, under));
        }
        self.resyncs
    }

    /// The leader's snapshot replaces the tree.
    pub(crate) fn snapshot_installed(&mut self, under: Leadership) {
        if std::mem::take(&mut self.resyncs) || self.takes_over {
            self.taken_over(under);
        }
    }

    /// The tree here is the one that the leader has.
    pub fn agrees(&mut self) {
        self.tried = None;
        self.shunned.clear();
    }

    /// Whether what is here is given up for what a leader has.
    pub fn takes_over(&self) -> bool {
        self.takes_over
    }

    /// What a leader has is in place.
    pub fn taken_over(&mut self, under: Leadership) {
        self.takes_over = false;
        self.shunned.clear();
        self.tried = Some((Remedy::TakeOver, under));
    }

    /// Digests cannot be compared under this leadership.
    pub fn cannot_compare(&self, under: Leadership) -> bool {
        self.tried == Some((Remedy::GoOn, under))
    }

    /// Whom not to vote for in an election that begins now.
    pub fn shunned(&self, now: i64) -> BTreeMap<i64, Shunned> {
        let shunned = self.shunned.iter().filter(|(_, shunned)| shunned.until > now as u64);
        shunned.map(|(sid, shunned)| (*sid, *shunned)).collect()
    }

    /// What this server stands with in an election that begins: its epoch and the last transaction
    /// in its log, unless that is not to count. Who stays out elects nobody, as if it had lost its
    /// log.
    pub fn candidacy(&mut self, epoch: i64, last_zxid: i64, now: i64) -> (i64, i64) {
        match self {
            _ if self.stays_out() || self.takes_over => (0, -1),
            Self { stranger: Some(stranger), .. } if now < stranger.waits => (0, -1),
            _ => (epoch, last_zxid),
        }
    }

    /// A leadership does not know of an epoch whose transactions are here. If that is still so
    /// after `patience`, this server stays out: one that is cut off may believe for so long that it
    /// leads.
    pub fn unknown_to(&mut self, under: Leadership, now: i64, patience: i64) {
        match &mut self.stranger {
            Some(stranger) if stranger.to == under => {
                stranger.stays_out |= now - stranger.since >= patience;
            }
            Some(stranger) => (stranger.to, stranger.since) = (under, now),
            None => self.stranger = Some(Stranger::new(under, now)),
        }
        if let Some(stranger) = &mut self.stranger {
            stranger.waits = now + patience;
        }
    }

    /// No quorum that elected this leadership remembered an epoch whose transactions are here.
    pub fn forgotten_by(&mut self, under: Leadership) {
        self.forgetful = Some(under.epoch);
    }

    /// Whether this leadership is one that has forgotten what is here.
    pub fn is_forgotten_by(&self, under: Leadership) -> bool {
        self.forgetful == Some(under.epoch)
    }

    /// A leader comes that followed or led `epoch_before`. If that is of those who had forgotten,
    /// its data are others than those here, though the epochs look alike by now.
    pub fn comes_after(&mut self, epoch_before: i64, under: Leadership) -> bool {
        let descends = self.forgetful.take_if(|epoch| *epoch <= epoch_before).is_some();
        if descends {
            (self.takes_over, self.tried) = (true, Some((Remedy::TakeOver, under)));
        }
        descends
    }

    /// What is here was never in what a leadership has: this server stays out of it.
    pub fn stay_out_of(&mut self, under: Leadership, now: i64) {
        self.stranger = Some(Stranger { stays_out: true, ..Stranger::new(under, now) });
    }

    /// This server serves under a leadership.
    pub fn known(&mut self) {
        (self.stranger, self.forgetful) = (None, None);
    }

    /// Who stays out elects nobody: what it has, a majority has forgotten.
    pub fn stays_out(&self) -> bool {
        self.stranger.as_ref().is_some_and(|stranger| stranger.stays_out)
    }

    /// Whether this server stays out of just this leadership.
    pub fn stays_out_of(&self, under: Leadership) -> bool {
        self.stranger.as_ref().is_some_and(|s| s.stays_out && s.to == under)
    }

    /// Whether it is time to say that this server stays out.
    pub fn must_say_so(&mut self, now: i64) -> bool {
        let stranger = self.stranger.as_mut().filter(|stranger| stranger.stays_out);
        stranger.is_some_and(|stranger| stranger.reminder.is_due(now, 0))
    }
}

impl Stranger {
    fn new(to: Leadership, now: i64) -> Self {
        Self { to, since: now, waits: now, stays_out: false, reminder: Reminder::new(now) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNDER: Leadership = Leadership { leader: 3, epoch: 7 };
    const NEXT: Leadership = Leadership { leader: 3, epoch: 8 };

    #[test]
    fn remedies_come_one_after_the_other_and_end() {
        let mut divergence = Divergence::default();
        assert_eq!(divergence.differs(UNDER, false, 0), Remedy::LookElsewhere);
        assert_eq!(divergence.candidacy(6, 9, 0), (6, 9));
        let shunned = Shunned { epoch: 7, until: 2_000 };
        assert_eq!(divergence.shunned(1_999), BTreeMap::from([(3, shunned)]));
        assert!(divergence.shunned(2_000).is_empty());
        assert_eq!(divergence.differs(NEXT, true, 2_500), Remedy::TakeOver);
        assert!(divergence.takes_over());
        assert_eq!(divergence.candidacy(6, 9, 0), (0, -1));
        divergence.taken_over(NEXT);
        assert!(!divergence.takes_over());
        assert_eq!(divergence.differs(NEXT, false, 3_000), Remedy::GoOn);
        assert!(divergence.cannot_compare(NEXT));
        assert_eq!(divergence.differs(NEXT, false, 3_000), Remedy::GoOn);
        assert!(!divergence.cannot_compare(UNDER));
    }

    /// Three of five have something that the two have not who would lead first.
    #[test]
    fn a_leader_without_a_quorum_never_replaces_the_history() {
        let mut divergence = Divergence::default();
        let other = Leadership { leader: 4, epoch: 7 };
        assert_eq!(divergence.differs(UNDER, false, 0), Remedy::LookElsewhere);
        assert_eq!(divergence.differs(other, false, 500), Remedy::LookElsewhere);
        let untils: Vec<u64> = divergence.shunned(500).values().map(|s| s.until).collect();
        assert_eq!(untils, [2_500, 2_500]);
        assert_eq!(divergence.differs(NEXT, false, 2_600), Remedy::LookElsewhere);
    }

    #[test]
    fn who_was_forgotten_is_not_deceived_by_later_epochs() {
        let mut divergence = Divergence::default();
        divergence.forgotten_by(UNDER);
        assert!(!divergence.comes_after(6, NEXT), "that leadership was never established");
        assert!(divergence.comes_after(7, NEXT) && divergence.takes_over());
    }

    #[test]
    fn data_that_agree_end_the_matter() {
        let mut divergence = Divergence::default();
        divergence.differs(UNDER, false, 0);
        divergence.agrees();
        assert_eq!(divergence.differs(UNDER, false, 9), Remedy::LookElsewhere);
    }

    #[test]
    fn a_quorum_without_this_server_is_right_at_once() {
        assert_eq!(Divergence::default().differs(UNDER, true, 0), Remedy::TakeOver);
    }

    #[test]
    fn a_member_with_a_gap_abstains_in_every_election() {
        let mut divergence = Divergence::at_start(true);
        assert!(divergence.takes_over());
        assert_eq!([0, 60_000].map(|now| divergence.candidacy(6, 9, now)), [(0, -1); 2]);
    }

    #[test]
    fn an_inconclusive_mismatch_costs_one_snapshot_per_leadership() {
        let mut divergence = Divergence::default();
        assert!(divergence.may_differ(UNDER) && !divergence.takes_over());
        divergence.snapshot_installed(UNDER);
        assert!(!divergence.may_differ(UNDER) && divergence.cannot_compare(UNDER));
        assert!(divergence.may_differ(NEXT));
    }

    #[test]
    fn who_may_be_a_stranger_elects_nobody_for_a_while() {
        let mut divergence = Divergence::default();
        divergence.unknown_to(UNDER, 50, 100);
        assert_eq!(divergence.candidacy(12, 9, 149), (0, -1));
        assert_eq!(divergence.candidacy(12, 9, 150), (12, 9), "the others may need this server");
    }

    #[test]
    fn who_is_unknown_for_long_stays_out_and_says_so_once_a_minute() {
        let mut divergence = Divergence::default();
        let mut meets = |under, now| {
            divergence.unknown_to(under, now, 100);
            (divergence.stays_out(), divergence.must_say_so(now))
        };
        assert_eq!(meets(UNDER, 0), (false, false));
        assert_eq!(meets(UNDER, 99), (false, false));
        assert_eq!(meets(NEXT, 150), (false, false), "another leadership has its own time");
        assert_eq!(meets(NEXT, 250), (true, true));
        assert_eq!(meets(NEXT, 60_249), (true, false));
        assert_eq!(meets(NEXT, 60_250), (true, true));
        assert!(divergence.stays_out_of(NEXT) && !divergence.stays_out_of(UNDER));
        divergence.unknown_to(UNDER, 60_300, 100);
        assert!(
            divergence.stays_out(),
            "the next leadership is asked, but this server elects none"
        );
        divergence.known();
        assert!(!divergence.stays_out());
    }
}
