//! The session key's state machine. It shares the key among the servers, and takes it through the
//! phases of `session/key.rs`. Only a leader or a standalone server decides. Each learner stores
//! its master's key, and reports that; an observer master relays in both directions.
//!
//! `events.rs` has the inputs and outputs, and `replica/sessions/key.rs` executes the outputs.

mod deciding;
mod events;
mod learner;
mod master;

use std::collections::BTreeMap;

pub(crate) use self::events::{KeyInput, KeyOutput, MasterLink, ServerView};
use self::learner::Uplink;
use self::master::Learner;
use super::leader::LinkId;
use crate::auth::session_passwords::Passwords;
use crate::session::key::Drain;
use crate::storage::state::session_key::Stored;
use crate::wire::session_key::{KeyReport, Phase, Secret, SessionKey, SessionSet};

/// How long a server that declines the key and is no member keeps it off after it has left, ms.
const DECLINE_MEMORY_MS: i64 = 60_000;
/// How long a server waits before it repeats a save that has failed, ms.
const SAVE_RETRY_MS: i64 = 10_000;

/// What a server needs to use the session key.
pub struct BootKey {
    pub stored: Option<SessionKey>,
    /// Random, and never stored or sent. The secrets that this server chooses follow from it.
    pub seed: Secret,
    /// `sessionKey.enabled` is false, so the ensemble must not use the key.
    pub declines: bool,
}

impl BootKey {
    pub(crate) fn log_state(&self, has_open_sessions: bool) {
        if let Some(key) = &self.stored {
            log::info!("Session key is {}", key.phase.name());
        }
        if self.declines {
            log::info!("Session key is disabled by sessionKey.enabled=false");
        } else if self.stored.is_none() && has_open_sessions {
            log::warn!(
                "Session key not found: it is lost, or was never stored here. The open sessions \
                 continue, but unprotected unless a quorum of members has the key"
            );
        } else if self.stored.is_none() {
            log::info!("Session key not found: this server will choose or receive one");
        }
    }
}

/// For how long clients have been able to resume their sessions in this drain, ms. It continues
/// under a new leader, but does not count the time without one.
#[derive(Default)]
struct DrainClock {
    elapsed: i64,
    /// `None` if no time has been counted in this role.
    counted_until: Option<i64>,
}

/// The state of the key on one server. It outlives roles. Times are monotonic ms.
#[derive(Default)]
pub(crate) struct KeyCore {
    my_id: i64,
    /// This server resumes no session, so it takes no part.
    is_bystander: bool,
    /// Without a seed, the replica knows no key, like Java's.
    seed: Option<Secret>,
    declines: bool,
    /// The key in use. Each change is also a [`KeyOutput::Use`].
    passwords: Passwords,
    /// The time of the latest input.
    now: i64,
    /// May have closed links, until the next report.
    learners: BTreeMap<LinkId, Learner>,
    /// When each server that declines the key was last connected or refused.
    declined: BTreeMap<i64, i64>,
    /// When this candidate first refused a server without the key.
    quorum_wait_began: Option<i64>,
    /// Set from [`KeyInput::TakeCharge`] until no further phase is due.
    is_taking_charge: bool,
    uplink: Option<Uplink>,
    drain: Option<Drain>,
    drain_clock: DrainClock,
    next_check: Option<i64>,
    unfinished_saves: usize,
    /// The result of the latest save that has one.
    last_save: Option<Stored>,
    /// When a failed save is repeated.
    next_save: Option<i64>,
}

impl KeyCore {
    pub fn new(my_id: i64, resumes_sessions: bool, boot: Option<BootKey>) -> Self {
        let without_key = Self { my_id, is_bystander: !resumes_sessions, ..Self::default() };
        let Some(BootKey { stored, seed, declines }) = boot else { return without_key };
        let passwords = Passwords { key: stored, ..Passwords::default() };
        Self { seed: Some(seed), declines, passwords, ..without_key }
    }

    pub fn is_supported(&self) -> bool {
        self.seed.is_some()
    }

    pub fn passwords(&self) -> &Passwords {
        &self.passwords
    }

    /// When [`KeyInput::Review`] is due.
    pub fn next_deadline(&self) -> Option<i64> {
        self.next_check.into_iter().chain(self.next_save).min()
    }

    /// The health alert while the latest save has failed.
    pub fn alert(&self, data_dir: &str) -> Option<String> {
        let consequence = match self.last_save? {
            Stored::Current => return None,
            Stored::Nothing => "A restart may leave the open sessions unprotected",
            Stored::Outdated => "That can keep the key from going off, and Java from joining",
        };
        Some(format!(
            "Session key not saved: this server cannot write {data_dir}/version-2/sessionKey. \
             {consequence}. Fix the cause, which the log gives after 'Failed to save the session \
             key'. The server retries every {} s",
            SAVE_RETRY_MS / 1_000
        ))
    }

    pub fn step(
        &mut self,
        input: KeyInput,
        now: i64,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        self.now = now;
        match input {
            KeyInput::Review => self.review(server, out),
            KeyInput::Decide => self.decide(server, out),
            KeyInput::TakeCharge => self.take_charge(server, out),
            KeyInput::Decline => self.decline(server, out),
            KeyInput::Abandon => self.abandon(server, out),
            KeyInput::Resumed { session } => {
                self.drain.iter_mut().for_each(|drain| drain.resumed(session, now));
            }
            KeyInput::Stored(stored) => {
                self.last_save = Some(stored);
                self.next_save = (stored != Stored::Current).then_some(now + SAVE_RETRY_MS);
            }
            KeyInput::SaveFinished => {
                self.unfinished_saves -= 1;
                self.review(server, out);
            }
            KeyInput::LearnerArrived { link, sid, support } => {
                self.admit(link, sid, support, server, out);
            }
            KeyInput::LearnersKey { link, key } => self.on_learners_key(link, key, server, out),
            KeyInput::LearnersReport { link, report } => {
                self.on_learners_report(link, report, server, out);
            }
            KeyInput::EpochAccepted => self.confirm(server, out),
            KeyInput::HistorySent { link } => self.send_first_key(link, out),
            KeyInput::MasterSupportsKey { is_foreign } => self.show_key(is_foreign, server, out),
            KeyInput::MastersKey(key) => self.on_masters_key(key, server, out),
            KeyInput::NewLeader => self.on_new_leader(server, out),
        }
    }

    /// The key to write, if there is one. The caller must treat it as a [`KeyOutput::Save`].
    pub fn begin_save(&mut self) -> Option<SessionKey> {
        self.next_save = None;
        let key = self.key()?.clone();
        self.unfinished_saves += 1;
        Some(key)
    }

    fn key(&self) -> Option<&SessionKey> {
        self.passwords.key.as_ref()
    }

    fn phase(&self) -> Phase {
        self.passwords.phase()
    }

    fn version(&self) -> i64 {
        self.key().map_or(0, |key| key.version)
    }

    fn review(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        self.next_check = None;
        self.count_drain_time(server);
        if self.next_save.is_some_and(|at| at <= self.now) {
            out.extend(self.begin_save().map(KeyOutput::Save));
        }
        match server.master() {
            Some(_) => self.report_to_master(server, out),
            None => self.decide(server, out),
        }
    }

    fn decline(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        self.declines = true;
        let phase = self.phase().name();
        log::info!("Session key is {phase}, and is disabled until this server restarts");
        self.review(server, out);
    }

    fn abandon(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        if let Some(key) = self.key().filter(|key| key.phase != Phase::Off) {
            self.adopt(key.in_phase(Phase::Off), server, out);
        }
    }

    fn begin_role(&mut self) {
        self.quorum_wait_began = None;
        self.drain_clock.counted_until = None;
    }

    /// The report about this server and its learners.
    fn report(&mut self, server: &dyn ServerView) -> KeyReport {
        if self.is_bystander {
            return KeyReport::BYSTANDER;
        }
        let (links, now) = (server.learner_links(), self.now);
        self.learners.retain(|link, _| links.contains(link));
        let learners = || self.learners.values().filter(|it| it.takes_part());
        // Once the key is off, a member keeps it off by its absence.
        let members = if self.phase() == Phase::Off { server.members() } else { Vec::new() };
        self.declined.retain(|sid, at| now < *at + DECLINE_MEMORY_MS && !members.contains(sid));
        self.declined.extend(learners().filter(|it| it.declines()).map(|it| (it.sid, now)));
        // A server that would restart with an earlier version does not count as having stored the
        // key. Otherwise its clients could get Java's password, which it would then reject.
        let is_saved = self.unfinished_saves == 0 && self.last_save != Some(Stored::Outdated);
        let mut sum = KeyReport {
            version: self.version(),
            servers: Vec::from_iter(is_saved.then_some(self.my_id)),
            declines: self.declines || !self.declined.is_empty(),
            exempt: self.passwords.exempt_here.clone(),
            subjects: vec![self.my_id],
        };
        for report in learners().filter(|it| it.has_history).flat_map(|it| &it.report) {
            sum.version = sum.version.min(report.version);
            sum.servers.extend(&report.servers);
            sum.exempt = sum.exempt.union(&report.exempt);
            sum.subjects.extend(&report.subjects);
        }
        sum
    }

    /// Takes a version of the key, saves it, and sends it to the learners.
    fn adopt(&mut self, key: SessionKey, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        if self.key() == Some(&key) {
            return;
        }
        let (before, phase) = (self.phase(), key.phase);
        if self.key().is_some_and(|own| own.secret != key.secret) {
            log::info!("Session key has a new secret");
        }
        if phase != before {
            log::info!("Session key is {}", phase.name());
        }
        let receivers = self.learners.iter().filter(|(_, learner)| learner.gets_key());
        out.extend(receivers.map(|(link, _)| KeyOutput::send_key(*link, &key)));
        // Without a drain, these clients would keep the key's passwords, and later count as exempt.
        if before.issues_from_key() && phase == Phase::Off {
            out.push(KeyOutput::DisconnectCoveredSessions);
        }
        // A new leader continues a drain with the next version. A later one may be another drain.
        if before != Phase::Draining || self.version().saturating_add(1) != key.version {
            self.drain_clock = DrainClock::default();
        }
        let exempt_here = match phase {
            Phase::Starting => server.local_sessions().into_iter().collect(),
            _ => SessionSet::default(),
        };
        self.passwords = Passwords { key: Some(key), exempt_here };
        out.push(KeyOutput::Use(self.passwords.clone()));
        out.extend(self.begin_save().map(KeyOutput::Save));
        self.drain = None;
        match phase {
            Phase::Stopping => out.push(KeyOutput::UpgradeLocalSessions),
            Phase::Draining => self.begin_drain(server, out),
            Phase::Off | Phase::Starting | Phase::On => {}
        }
    }

    fn begin_drain(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        self.count_drain_time(server);
        out.push(KeyOutput::DisconnectCoveredSessions);
        if let Some(sessions) = server.global_sessions() {
            let waiting = sessions.ids().filter(|id| self.passwords.key_for(*id).is_some());
            self.drain = Some(Drain::new(waiting.collect(), server.longest_timeout(), self.now));
        }
    }

    /// A learner counts only up to its master's last packet, since that master may have failed.
    fn count_drain_time(&mut self, server: &dyn ServerView) {
        if self.phase() != Phase::Draining || !server.serves() {
            return;
        }
        let until = server.master().map_or(Some(self.now), |master| master.heard_at);
        let clock = &mut self.drain_clock;
        clock.elapsed += until.zip(clock.counted_until).map_or(0, |(until, from)| until - from);
        clock.counted_until = until;
    }
}
