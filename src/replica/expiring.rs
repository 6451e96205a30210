//! How a leader continues the clocks of the sessions that it inherits (`session/clocks.rs`).
//!
//! It restarts each one, and corrects that when a server reports the clock. It keeps unclaimed
//! clocks: a held connection cannot skip an epoch, so they are valid in the next one.

use super::{Cx, Outputs, Replica, Role};
use crate::pipeline::commit::Origin;
use crate::session::Sessions;
use crate::session::lease::GRACE_MS;
use crate::wire::data_report::Support;
use crate::wire::session_report::{self, Claim, SessionClock};

/// How long observers outside the configuration have to claim their sessions, ms.
const CLAIM_MS: i64 = 1_000;
/// So much of an interruption counts, so that sessions expire on a server that is always slow; ms.
const COUNTED_MS: i64 = 200;

impl Replica {
    /// Call when the leader is established.
    pub(super) fn inherit_sessions(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let (relies_on_reports, now) = (self.relies_on_reports(), cx.now.mono);
        let leading = self.role.leading();
        self.connections.clocks.confirm_since(now);
        let (epoch, before) = (leading.core.epoch(), Some(leading.epoch_before));
        let own = self.connections.enter_epoch(epoch, before, true, cx);
        let (Some(failover), Some(sequencer)) = (&self.failover, &mut leading.authority) else {
            return;
        };
        self.connections.keep_clocks(epoch, true);
        let config = self.membership.committed();
        let (grace_ms, expiry) = (failover.expiry_grace(config), &mut leading.expiry);
        let timeouts = cx.db.tree.sessions();
        timeouts.keys().for_each(|session| sequencer.sessions.extend(*session, now + grace_ms));
        if !relies_on_reports {
            return;
        }
        (expiry.unclaimed, expiry.due_until) = (timeouts.keys().copied().collect(), Some(now));
        expiry.trusts_claims = failover.least_support(config, Support::V2) == Support::V2;
        expiry.members = config.servers.keys().copied().collect();
        let extensions =
            timeouts.iter().map(|(id, ms)| (*id, grace_ms - GRACE_MS.max((*ms).into())));
        expiry.extensions = extensions.filter(|(_, ms)| *ms > 0).collect();
        own.into_iter().for_each(|clock| self.on_clock(clock, cx, out));
        // Proposing a session move may have ended the role.
        let Role::Leading(leading) = &self.role else { return };
        for session in leading.expiry.unclaimed.iter().filter(|_| leading.expiry.trusts_claims) {
            let deadline = now + grace_ms.max(timeouts[session].into());
            self.connections.clocks.adopt(*session, deadline, now);
        }
    }

    /// Takes a reported clock. It can shorten only a session that was not heard in this epoch.
    pub(super) fn on_clock(&mut self, clock: SessionClock, cx: Cx<'_>, out: &mut Outputs) {
        // An earlier clock of the same report may have ended the role.
        let Role::Leading(leading) = &mut self.role else { return };
        let Some(sequencer) = &mut leading.authority else { return };
        let (session, now) = (clock.session, cx.now.mono);
        let mut deadline = now + i64::from(clock.remaining_ms);
        let is_heard = clock.claim == Claim::Connected;
        if !is_heard && leading.expiry.is_inherited(session) {
            let mut copy = Some(deadline);
            if clock.claim == Claim::Outdated {
                let earliest = leading.expiry.earliest.entry(session).or_insert(deadline);
                *earliest = deadline.max(*earliest);
                if sequencer.sessions.deadline(session) < Some(deadline) {
                    sequencer.sessions.set_deadline(session, deadline);
                }
                copy =
                    self.connections.clocks.remaining(session, now).map(|ms| now + i64::from(ms));
            }
            if copy.is_some() && copy.as_ref() < leading.expiry.earliest.get(&session) {
                return self.replace_clock(session, cx, out);
            } else if clock.claim == Claim::Outdated {
                return;
            }
        }
        let Some(was_detached) = leading.expiry.remove(session) else {
            return sequencer.sessions.extend(session, deadline);
        };
        if (is_heard || !was_detached) && self.connections.get(session).is_none() {
            self.connections.clocks.remove(session);
        }
        if !is_heard {
            deadline = self.connections.clocks.adopt(session, deadline, now);
            leading.expiry.detached.insert(session);
            leading.expiry.must_share |= !was_detached;
        }
        if sequencer.sessions.set_deadline(session, deadline) && is_heard && was_detached {
            // The claim is too late. A move removes all copies of the clock, and the connection.
            self.record_move(session, Origin::Nobody, cx, out);
        }
    }

    /// Some copy of this clock would expire the session too early. A move removes all copies.
    fn replace_clock(&mut self, session: i64, cx: Cx<'_>, out: &mut Outputs) {
        self.connections.clocks.remove(session);
        self.record_move(session, Origin::Nobody, cx, out);
        if let Role::Leading(leading) = &mut self.role {
            leading.expiry.detached.insert(session);
        }
    }

    /// Call when a move is committed. That of [`Self::replace_clock`] leaves no connection, so the
    /// leader keeps the clock.
    pub(super) fn keep_detached_clock(&mut self, session: i64, now: i64) {
        if let Role::Leading(leading) = &mut self.role
            && leading.expiry.detached.contains(&session)
            && let Some(sequencer) = &leading.authority
            && let Some(deadline) = sequencer.sessions.deadline(session)
        {
            self.connections.clocks.adopt(session, deadline, now);
            leading.expiry.must_share = true;
        }
    }

    /// Takes the sessions in a learner's PING, each with its timeout in ms.
    pub(super) fn on_touches(&mut self, sessions: &[(i64, i32)], cx: Cx<'_>, out: &mut Outputs) {
        for &(session, remaining_ms) in sessions {
            self.on_clock(SessionClock { session, remaining_ms, claim: Claim::Connected }, cx, out);
        }
        self.role.touch_all(sessions, cx.now.mono);
    }

    /// No client could be heard while this process was paused.
    pub(super) fn on_pause(&mut self, ms: i64) {
        self.role.sessions_mut().into_iter().for_each(|sessions| sessions.postpone(ms));
        if let Role::Leading(leading) = &mut self.role
            && leading.authority.is_some()
        {
            leading.expiry.postponed += ms;
        }
    }

    /// Postpones the sessions by the time without a quorum up to `until`, if it is long enough.
    pub(super) fn discount_interruption(&mut self, until: i64, now: i64) {
        if let Some(gap) = self.connections.clocks.interruption(until)
            && self.relies_on_reports()
            && let Role::Leading(leading) = &mut self.role
            && let Some(sequencer) = &mut leading.authority
            && let uncounted @ 1.. = gap - COUNTED_MS - leading.expiry.postponed
        {
            leading.expiry.postponed += uncounted;
            let tables = sequencer.sessions.tables_mut().into_iter().flatten();
            tables.for_each(|table| table.discount(uncounted, now));
        }
    }

    /// Advances the time up to which a leader expires sessions. Runs on each tick in every role,
    /// after the lease is renewed.
    pub(super) fn advance_expiry(&mut self, now: i64, out: &mut Outputs) {
        let lease = self.lease().filter(|_| self.relies_on_reports());
        lease.into_iter().for_each(|lease| self.discount_interruption(lease, now));
        let Role::Leading(leading) = &mut self.role else { return };
        if leading.authority.is_none() {
            return;
        }
        let (clocks, expiry) = (&mut self.connections.clocks, &mut leading.expiry);
        let confirmed_at = lease.unwrap_or(now);
        if clocks.interruption(confirmed_at).is_some() {
            expiry.postponed = 0;
            clocks.confirm_since(confirmed_at);
        }
        clocks.confirm_until(confirmed_at);
        clocks.set_delivered_before(now);
        // After the lease, a silent learner may be serving its clients under another leader.
        expiry.due_until = lease.map(|lease| expiry.horizon.at(lease));
        self.share_clocks(now, out);
    }

    /// Copies the clocks of detached sessions to the followers, so that they outlive this process.
    fn share_clocks(&mut self, now: i64, out: &mut Outputs) {
        let (leading, Some(failover)) = (self.role.leading(), &self.failover) else { return };
        let (clocks, expiry) = (&mut self.connections.clocks, &mut leading.expiry);
        let config = self.membership.committed();
        if failover.least_support(config, Support::V2) < Support::V2
            && std::mem::take(&mut expiry.trusts_claims)
        {
            expiry.unclaimed.iter().for_each(|session| clocks.remove(*session));
        }
        let has_reported = |sid| sid == &self.settings.my_id || expiry.reporters.contains_key(sid);
        if expiry.trusts_claims
            && !expiry.unclaimed.is_empty()
            && clocks.uptime(now) >= CLAIM_MS
            && expiry.members.iter().all(has_reported)
        {
            // No member is a legacy server after all.
            for (session, extension) in std::mem::take(&mut expiry.extensions) {
                if expiry.unclaimed.contains(&session)
                    && let Some(remaining) = clocks.remaining(session, now)
                    && let Some(sequencer) = &mut leading.authority
                {
                    let earliest = expiry.earliest.get(&session).copied().unwrap_or(i64::MIN);
                    let deadline = earliest.max(now + i64::from(remaining) - extension);
                    sequencer.sessions.set_deadline(session, clocks.adopt(session, deadline, now));
                }
            }
            expiry.detached.append(&mut expiry.unclaimed);
            expiry.must_share = true;
        }
        if !std::mem::take(&mut expiry.must_share) {
            return;
        }
        let detached = expiry.detached.iter().filter_map(|&session| {
            let remaining_ms = clocks.remaining(session, now)?;
            Some(SessionClock { session, remaining_ms, claim: Claim::Detached })
        });
        let mut followers = leading.core.synced_voters();
        followers.retain(|(sid, link)| expiry.reporters.get(sid) == Some(link));
        for packet in session_report::packets(&detached.collect::<Vec<_>>()) {
            followers.iter().for_each(|(_, link)| out.send(*link, &packet));
        }
    }
}
