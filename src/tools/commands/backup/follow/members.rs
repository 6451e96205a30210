//! Polls every member for its last zxid, so that a continuous backup reads from one that is
//! current. A member that is partitioned or lags would answer too, but without the latest writes.
//!
//! Each member has a thread, because one that does not respond must not delay the others.

use std::cmp::Reverse;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{mem, thread};

use super::problems::Problems;
use crate::admin::backup_status::BackupStatus;
use crate::base::backoff::Backoff;
use crate::tools::commands::backup::status;
use crate::tools::console::warnings::warn;
use crate::tools::remote::{Admin, Error, Kind, Remote, Result};
use crate::wire::identity::EnsembleId;

/// The time between two requests to a member. A write is saved within about twice this time.
pub(super) const INTERVAL: Duration = Duration::from_millis(500);
/// The longest pause after an error that an operator has to correct.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(30);
/// A member that has not responded for this long is not read from.
const MAX_SILENCE: Duration = Duration::from_secs(3);

/// The subject of the problem that a member has another ID.
const ENSEMBLE: &str = "ensemble";

const ONE_MEMBER: &str = "the backup stops while this one member is down. Name all members in \
    --server or --admin";
const CANNOT_STREAM: &str = "Java servers cannot stream their transaction log. Name a member that \
    runs IronKeeper, or schedule this command without --follow";

/// A member's latest response.
#[derive(Clone, Copy)]
struct Progress {
    last_zxid: i64,
    ensemble: Option<EnsembleId>,
    received: Instant,
}

#[derive(Clone, Copy, Default)]
struct Member {
    progress: Option<Progress>,
    /// When a download from it has last failed.
    failed: Option<Instant>,
}

struct State {
    status: BackupStatus,
    members: Vec<Member>,
}

pub(super) struct Members {
    pub admins: Vec<Admin>,
    remote: Remote,
    problems: Arc<Problems>,
    state: Mutex<State>,
}

impl Members {
    /// Reads the keystore, but contacts no member.
    pub fn new(remote: Remote, status: BackupStatus, problems: Arc<Problems>) -> Result<Self> {
        let admins = remote.named_admins()?;
        if admins.is_empty() {
            return Err(Error::usage("no server address is known. Pass --server"));
        }
        let state = Mutex::new(State { status, members: vec![Member::default(); admins.len()] });
        Ok(Self { admins, remote, problems, state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The threads run until the process exits.
    pub fn start_polling(self: &Arc<Self>) {
        for index in 0..self.admins.len() {
            let members = Arc::clone(self);
            thread::spawn(move || members.poll(index));
        }
    }

    /// What the members are told from now on.
    pub fn set_status(&self, status: BackupStatus) {
        self.state().status = status;
    }

    pub fn note_failure(&self, index: usize) {
        self.state().members[index].failed = Some(Instant::now());
    }

    /// The members to try for a backup of `ensemble` at `zxid`.
    pub fn ranking(&self, ensemble: Option<EnsembleId>, zxid: i64) -> Ranking {
        let ranking = rank(&self.state().members, ensemble, zxid, Instant::now());
        if let Some(index) = ranking.foreign {
            let error = Error::refused(format!(
                "Ensemble ID mismatch: {} belongs to another ensemble than the backup. Name only \
                 the members of one ensemble",
                self.admins[index].url
            ));
            self.problems.report(ENSEMBLE, error);
        } else {
            self.problems.resolve(ENSEMBLE, "No member reports another ensemble any more");
        }
        ranking
    }

    fn poll(&self, index: usize) {
        let admin = self.admins[index].with_own_deadline(self.remote.timeout());
        let subject = admin.url.to_string();
        let mut backoff = Backoff::new(INTERVAL, MAX_PAUSE);
        let mut is_alone = self.admins.len() == 1;
        loop {
            // After a failure, another server may listen at the address.
            let is_checked = self.state().members[index].progress.is_some();
            let checked = if is_checked { Ok(()) } else { self.remote.check_named(&admin) };
            let response = checked.and_then(|()| self.ask(&admin));
            self.state().members[index].progress = response.as_ref().ok().copied();
            let mut pause = INTERVAL;
            match response {
                Ok(progress) => {
                    if progress.ensemble.is_some() && mem::take(&mut is_alone) {
                        warn(ONE_MEMBER);
                    }
                    backoff = Backoff::new(INTERVAL, MAX_PAUSE);
                    self.problems.resolve(&subject, format_args!("{subject} is available again"));
                }
                Err(error) => {
                    // After an outage, the first writes must be saved as soon as any other.
                    if error.kind != Kind::Unreachable {
                        pause = backoff.pause();
                    }
                    self.problems.report(&subject, error);
                }
            }
            thread::sleep(pause);
        }
    }

    fn ask(&self, admin: &Admin) -> Result<Progress> {
        let status = self.state().status.clone();
        let response = status::send(admin, &status).map_err(|error| match error.kind {
            Kind::Unsupported => {
                Error::new(error.kind, format!("Cannot follow {}: {CANNOT_STREAM}", admin.url))
            }
            _ => error,
        })?;
        let invalid = || Error::failed(format!("AdminServer {} reports no last_zxid", admin.url));
        Ok(Progress {
            last_zxid: response.at("last_zxid").as_i64().ok_or_else(invalid)?,
            ensemble: response.at("ensemble_id").as_str().and_then(|id| id.parse().ok()),
            received: Instant::now(),
        })
    }
}

/// Indices of members.
pub(super) struct Ranking {
    /// The best comes first.
    pub candidates: Vec<usize>,
    /// The candidates, and those that only await their next poll. The most advanced comes first.
    pub responding: Vec<usize>,
    /// The latest poll of some member has found the ensemble's ID, however long ago that was.
    pub is_reported: bool,
    /// While no member reports the ensemble's ID, those that report none. A survivor that serves
    /// alone is among them, but so is any standalone server.
    pub without_id: Vec<usize>,
    /// One that is left out for its ensemble ID.
    foreign: Option<usize>,
}

fn rank(members: &[Member], ensemble: Option<EnsembleId>, zxid: i64, now: Instant) -> Ranking {
    let chosen = choose_ensemble(members, ensemble);
    let mut reported = members.iter().filter_map(|member| member.progress);
    let is_reported = reported.any(|progress| progress.ensemble == chosen);
    let mut foreign = None;
    let mut ranked = Vec::new();
    let mut responding = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let Some(progress) = member.progress else { continue };
        if progress.ensemble != chosen && (is_reported || progress.ensemble.is_some()) {
            foreign = Some(index);
            continue;
        }
        if now >= progress.received + MAX_SILENCE {
            continue;
        }
        if is_reported {
            responding.push(index);
        }
        // A member that has failed must respond again before another timeout is spent on it.
        if member.failed < Some(progress.received) {
            ranked.push((index, progress, member.failed.filter(|at| now < *at + MAX_PAUSE)));
        }
    }
    // A member with a stalled disk is current, but its downloads time out.
    ranked.sort_by_key(|(_, progress, failed)| {
        (progress.last_zxid <= zxid, *failed, Reverse(progress.last_zxid))
    });
    let indices = ranked.into_iter().map(|(index, ..)| index).collect();
    responding.sort_by_key(|index| Reverse(members[*index].progress.map(|it| it.last_zxid)));
    let (candidates, without_id) =
        if is_reported { (indices, Vec::new()) } else { (Vec::new(), indices) };
    Ranking { candidates, responding, is_reported, without_id, foreign }
}

/// Another ensemble counts as the successor of the backup's only if it has most of the addresses.
/// A single address may have been given to an unrelated host.
fn choose_ensemble(members: &[Member], recorded: Option<EnsembleId>) -> Option<EnsembleId> {
    let reported = || members.iter().filter_map(|member| Some(member.progress?.ensemble));
    let support = |id: Option<EnsembleId>| reported().filter(|other| *other == id).count();
    let Some(commonest) = reported().max_by_key(|id| support(*id)) else { return recorded };
    let has_replaced = support(recorded) == 0 && 2 * support(commonest) > members.len();
    if recorded.is_none() || has_replaced { commonest } else { recorded }
}

#[cfg(test)]
mod tests {
    use super::super::stall::{Answer, Decision, GAP_DELAY, GAP_DELAY_AFTER_ERROR, Stall};
    use super::*;
    use crate::base::random::Random;

    /// Runs rounds against members that always give one answer, or are down. Each request takes a
    /// random time. Returns each decision but `Wait` with its time, up to the first snapshot.
    fn simulate(answers: &[Option<Answer>], random: &mut Random) -> Vec<(Duration, Decision)> {
        let slowest = [2, 100, 500, 1500][random.below(4)];
        let mut latency = || Duration::from_millis(random.below(slowest) as u64);
        let start = Instant::now();
        let mut members = vec![Member::default(); answers.len()];
        let mut polls: Vec<_> = answers.iter().map(|_| start + latency()).collect();
        let mut stall = Stall::default();
        let mut decisions = Vec::new();
        let mut now = start;
        while now < start + 2 * GAP_DELAY_AFTER_ERROR {
            for (index, poll) in polls.iter_mut().enumerate() {
                while *poll <= now {
                    let last_zxid = index as i64;
                    let progress = Progress { last_zxid, ensemble: None, received: *poll };
                    members[index].progress = answers[index].map(|_| progress);
                    *poll += INTERVAL + latency();
                }
            }
            let next_round = now + INTERVAL;
            let ranking = rank(&members, None, 1, now);
            for &index in &ranking.candidates {
                now += latency();
                stall.record(index, answers[index].unwrap(), now);
                members[index].failed = Some(now);
            }
            let decision = stall.decide(&ranking, members.len(), now);
            if decision != Decision::Wait {
                decisions.push((now - start, decision));
            }
            if let Decision::Snapshot(_) = decision {
                break;
            }
            now = now.max(next_round);
        }
        decisions
    }

    #[test]
    fn while_a_member_serves_the_backup_continues_or_says_why_not() {
        const GAP: Option<Answer> = Some(Answer::Gap);
        const ERROR: Option<Answer> = Some(Answer::Error);
        // Two rounds of the slowest requests.
        const SLACK: Duration = Duration::from_secs(15);
        for seed in 0..500 {
            let random = &mut Random(seed);
            let answers: Vec<_> =
                (0..=random.below(5)).map(|_| [GAP, GAP, ERROR, None][random.below(4)]).collect();
            let decisions = simulate(&answers, random);
            let case = format!("seed {seed}: {answers:?}");
            let serving = answers.iter().flatten().count();
            assert_eq!(decisions.is_empty(), serving == 0, "{case}");
            let Some(&(time, last)) = decisions.last() else { continue };
            assert!((GAP_DELAY..GAP_DELAY + SLACK).contains(&decisions[0].0), "{case}");
            let Some(most_advanced) = answers.iter().rposition(|answer| *answer == GAP) else {
                assert_eq!(last, Decision::ReportError, "{case}");
                continue;
            };
            let may_avoid_gap = answers.contains(&ERROR) || 2 * serving <= answers.len();
            let delay = if may_avoid_gap { GAP_DELAY_AFTER_ERROR } else { GAP_DELAY };
            assert_eq!(last, Decision::Snapshot(most_advanced), "{case}");
            assert!((delay..delay + SLACK).contains(&time), "{case}: {time:?}");
        }
    }

    #[test]
    fn an_outage_of_all_members_does_not_count_towards_a_gap() {
        let mut stall = Stall::default();
        let start = Instant::now();
        stall.record(0, Answer::Error, start);
        stall.decide(&rank(&[Member::default()], None, 1, start), 3, start);
        let received = start + GAP_DELAY_AFTER_ERROR;
        let progress = Some(Progress { last_zxid: 0, ensemble: None, received });
        let ranking = rank(&[Member { progress, failed: None }], None, 1, received);
        stall.record(0, Answer::Gap, received);
        assert_eq!(stall.decide(&ranking, 3, received), Decision::Wait);
    }

    #[test]
    fn the_most_advanced_working_member_of_the_ensemble_comes_first() {
        let earlier = Instant::now();
        let received = earlier + INTERVAL;
        let ours: Option<EnsembleId> = Some("1f".parse().unwrap());
        let member = |last_zxid, ensemble, failed| Member {
            progress: Some(Progress { last_zxid, ensemble, received }),
            failed,
        };
        let members = [
            member(10, ours, None),
            member(13, ours, Some(earlier)),
            member(11, ours, None),
            member(99, None, None),
            member(12, ours, None),
            member(14, ours, Some(received + INTERVAL)),
            Member::default(),
        ];
        let order = |members: &[Member], now| rank(members, ours, 10, now).candidates;
        assert_eq!(order(&members, received), [4, 2, 1, 0]);
        assert_eq!(order(&members, received + MAX_SILENCE), [0; 0]);

        let other = member(99, Some("2e".parse().unwrap()), None);
        let silent = Member::default();
        assert_eq!(order(&[other, silent, silent], received), [0; 0]);
        assert_eq!(order(&[other, other, silent], received), [0, 1]);
        assert_eq!(order(&[other, other, members[0]], received), [2]);

        let without_id = |members: &[Member]| rank(members, ours, 10, received).without_id;
        assert_eq!(order(&[members[3], silent, silent], received), [0; 0]);
        assert_eq!(without_id(&[members[3], other, silent]), [0]);
        assert_eq!(without_id(&[members[3], members[0], silent]), [0; 0]);
    }
}
