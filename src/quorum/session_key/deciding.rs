//! How a leader or a standalone server takes the key to its next phase.

use super::{KeyCore, KeyInput, KeyOutput, ServerView};
use crate::auth::session_passwords::secret_from;
use crate::session::key::{Progress, next_phase};
use crate::wire::session_key::{KeyReport, Phase, SessionKey, SessionSet};

/// How often a drain is checked, ms.
const DRAIN_CHECK_MS: i64 = 100;

impl KeyCore {
    /// A new leader does not know how far an earlier drain has got, so it begins that drain again.
    pub(super) fn take_charge(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        self.begin_role();
        if let Some(key) = self.key().filter(|key| key.phase == Phase::Draining) {
            self.adopt(key.in_phase(Phase::Draining), server, out);
        }
        self.is_taking_charge = true;
        out.push(KeyOutput::Then(KeyInput::Review));
    }

    pub(super) fn decide(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        if server.serves()
            && let Some(key) = self.next_key(server)
        {
            self.adopt(key, server, out);
            return out.push(KeyOutput::Then(KeyInput::Decide));
        }
        let is_wanted = self.is_supported() && !self.declines;
        if std::mem::take(&mut self.is_taking_charge) && is_wanted && self.phase() == Phase::Off {
            log::info!("Session key is not in use until every member is connected and supports it");
        }
    }

    fn next_key(&mut self, server: &dyn ServerView) -> Option<SessionKey> {
        let seed = self.seed?;
        let report = self.report(server);
        let progress = self.progress(&report, server);
        let phase = next_phase(self.phase(), progress)?;
        let Some(mut key) = self.key().map(|key| key.in_phase(phase)) else {
            let (secret, exempt) = (secret_from(&seed, 1), SessionSet::default());
            return Some(SessionKey { secret, version: 1, phase: Phase::Off, exempt });
        };
        match phase {
            Phase::Starting => key.exempt = server.global_sessions()?.ids().collect(),
            Phase::On => key.exempt = key.exempt.union(&report.exempt),
            Phase::Off | Phase::Stopping | Phase::Draining => {}
        }
        // A secret may also leak while the key is off, so a start replaces it too.
        if matches!(phase, Phase::Off | Phase::Starting) {
            key.secret = secret_from(&seed, key.version);
        }
        Some(key)
    }

    fn progress(&mut self, report: &KeyReport, server: &dyn ServerView) -> Progress {
        let is_used = report.version == self.version();
        // To start the key, this server need not have saved it: an earlier phase rejects nothing.
        let is_ready = |sid: &i64| *sid == self.my_id || report.servers.contains(sid);
        Progress {
            is_declined: report.declines,
            is_stored_by_all: is_used && server.members().iter().all(is_ready),
            is_stored_by_quorum: is_used && server.is_quorum(&report.servers),
            is_drained: self.check_drain(server),
        }
    }

    /// Returns whether a drain is complete, and schedules its next check.
    fn check_drain(&mut self, server: &dyn ServerView) -> bool {
        let (Some(drain), Some(sessions)) = (&self.drain, server.global_sessions()) else {
            return false;
        };
        self.next_check = Some(self.now + DRAIN_CHECK_MS);
        drain.is_complete(|session| sessions.contains(session), self.now)
    }
}
