//! The key on a leader or an observer master: which learners may join, and what they are sent.

use super::{KeyCore, KeyInput, KeyOutput, ServerView};
use crate::quorum::leader::LinkId;
use crate::session::key::reconcile;
use crate::wire::session_key::{KeyReport, Phase, SessionKey};
use crate::wire::support::Support;

/// How long a candidate tries to form a quorum without the servers that lack the key, ms.
const QUORUM_WAIT_MS: i64 = 1_000;
/// For how much of a drain a server without the key is refused, ms.
const REFUSAL_MS: i64 = 5_000;

pub(super) struct Learner {
    pub sid: i64,
    /// `None` if the learner runs a program without the key.
    pub report: Option<KeyReport>,
    /// The learner has been sent the history.
    pub has_history: bool,
    /// The learner has shown a key before ACKEPOCH.
    has_key: bool,
}

impl Learner {
    pub fn declines(&self) -> bool {
        self.report.as_ref().is_none_or(|report| report.declines)
    }

    /// A server that resumes no session, such as that of `rehearse`, neither gets the key nor turns
    /// it off.
    pub fn takes_part(&self) -> bool {
        self.report.as_ref().is_none_or(|report| *report != KeyReport::BYSTANDER)
    }

    /// Whether the learner is sent each version of the key.
    pub fn gets_key(&self) -> bool {
        self.has_history && self.report.is_some() && self.takes_part()
    }
}

impl KeyCore {
    /// Refuses a server without the key while clients have passwords that it would reject.
    pub(super) fn admit(
        &mut self,
        link: LinkId,
        sid: i64,
        support: Support,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        if !support.session_key && self.must_refuse(server) {
            if self.declined.insert(sid, self.now).is_none() {
                log::info!(
                    "Waiting for clients to get Java's session passwords: server {sid} does not \
                     support the session key, and can join after that"
                );
            }
            return out.extend([KeyOutput::Refuse { link }, KeyOutput::Then(KeyInput::Review)]);
        }
        if support.session_key {
            self.declined.remove(&sid);
        } else if !server.serves() {
            self.abandon(server, out);
        }
        let report = support.session_key.then(KeyReport::default);
        self.learners.insert(link, Learner { sid, report, has_history: false, has_key: false });
    }

    /// Service comes first: a candidate may need the refused server for its quorum.
    fn must_refuse(&mut self, server: &dyn ServerView) -> bool {
        self.count_drain_time(server);
        let now = self.now;
        match (self.phase(), server.serves()) {
            (Phase::Off, _) => false,
            (_, false) => now < *self.quorum_wait_began.get_or_insert(now) + QUORUM_WAIT_MS,
            (Phase::Draining, true) => self.drain_clock.elapsed < REFUSAL_MS,
            (_, true) => true,
        }
    }

    pub(super) fn on_learners_key(
        &mut self,
        link: LinkId,
        theirs: Option<SessionKey>,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.has_key = true;
        if let Some(theirs) = theirs.filter(|_| !server.serves())
            && let Some(key) = reconcile(self.key(), theirs)
        {
            self.adopt(key, server, out);
        }
    }

    pub(super) fn on_learners_report(
        &mut self,
        link: LinkId,
        report: Option<KeyReport>,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.report = report;
            self.review(server, out);
        }
    }

    /// Only a quorum of voters with keys is sure to have the latest version: others may have lost
    /// theirs.
    pub(super) fn confirm(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        let (verifier, learners) = (server.verifier(), self.learners.values());
        let has_key =
            |sid: i64| sid == self.my_id || learners.clone().any(|it| it.sid == sid && it.has_key);
        let mut voters = learners.clone().map(|it| it.sid).filter(|sid| verifier.is_voter(*sid));
        if let Some(key) = self.key().filter(|key| key.phase.issues_from_key())
            && !verifier.is_quorum(has_key)
            && let Some(sid) = voters.find(|sid| !has_key(*sid))
        {
            log::warn!(
                "Session key may be outdated: the quorum needs server {sid}, which lacks it. \
                 Clients reconnect once, and the open sessions are no longer protected. Restart \
                 the applications that need the protection"
            );
            self.adopt(key.in_doubt(), server, out);
        }
    }

    pub(super) fn send_first_key(&mut self, link: LinkId, out: &mut Vec<KeyOutput>) {
        self.learners.entry(link).and_modify(|learner| learner.has_history = true);
        if self.learners.get(&link).is_some_and(Learner::gets_key) {
            out.extend(self.key().map(|key| KeyOutput::send_key(link, key)));
        }
        self.next_check = Some(self.now);
    }
}
