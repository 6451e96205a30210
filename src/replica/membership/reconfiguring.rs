//! What a proposed or committed configuration changes for this server: its role, its leader, its
//! addresses and its peers. Java: `QuorumPeer.processReconfig`.

use std::sync::Arc;

use crate::config::{Address, Hostnames, PeerAddress, PeerRole, QuorumConfig};
use crate::pipeline::commit::Work;
use crate::quorum::election;
use crate::quorum::stored_membership::{self, Choice, Configured, StoredMembership};
use crate::replica::{Cx, LogMark, LogOrder, Membership, Output, Outputs, Replica, Role};
use crate::storage::{LogCommand, MemberOrder};
use crate::tree::DataTree;
use crate::wire::election::{Notification, ServerState};
use crate::wire::{epoch_of, epoch_start};

/// How long an election may fail before an unlogged proposal is withdrawn, ms. It takes a few
/// hundred milliseconds if a quorum is reachable.
const WITHDRAW_AFTER_MS: i64 = 5_000;

impl Replica {
    pub(in crate::replica) fn reconfig_enabled(&self) -> bool {
        self.settings.quorum.as_ref().is_some_and(|quorum| quorum.election.reconfig_enabled)
    }

    /// Parses a configuration from a peer.
    fn read_config(&self, text: &str) -> Result<Arc<QuorumConfig>, String> {
        let multi_address = self.settings.prep.multi_address;
        match QuorumConfig::parse(text, multi_address) {
            Ok(config) => Ok(Arc::new(config)),
            Err(e) => Err(format!("{e} in {text:?}")),
        }
    }

    /// Whether a vote comes from a copy of this ensemble, or from the original of this copy.
    pub(in crate::replica) fn is_foreign(
        &self,
        from: i64,
        vote: &Notification,
        cx: Cx<'_>,
    ) -> bool {
        let own = Configured {
            my_id: self.settings.my_id,
            committed: &self.membership.committed,
            proposed: None,
            is_initial: self.membership.has_initial_lines && self.reconfig_enabled(),
        };
        let text = vote.config.as_ref().filter(|_| own.is_initial);
        let Some(Ok(theirs)) = text.map(|text| QuorumConfig::parse(text, true)) else {
            return false;
        };
        // A reconfiguration may replace every server.
        let next = Configured { committed: &self.membership.last_seen, ..own };
        let has_data = cx.db.tree.last_zxid() > 0;
        [own, next]
            .into_iter()
            .all(|own| stored_membership::is_foreign(own, has_data, from, &theirs))
    }

    /// Records the latest reconfiguration that a restart could adopt from this tree or from the
    /// member state. Call for each tree that is loaded or received.
    pub(in crate::replica) fn record_stored_reconfigs(&mut self, tree: &DataTree) {
        let proposed = self.recovery.state().proposed.as_str();
        let texts = [tree.previous_config(), tree.config(), Some(proposed)].into_iter().flatten();
        let configs = texts.filter_map(|text| QuorumConfig::parse(text, true).ok());
        if let Some(version) = configs.map(|config| config.version).max().filter(|it| *it > 0) {
            self.recovery.may_have_logged_reconfig(version);
        }
    }

    /// Before the first vote, catches up with reconfigurations that the configuration files lack.
    pub(in crate::replica) fn adopt_stored_membership(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        self.record_stored_reconfigs(&cx.db.tree);
        if !self.reconfig_enabled() {
            return;
        }
        let configured = Arc::clone(&self.membership.committed);
        self.recovery.remember_files(&configured);
        let files = Configured {
            my_id: self.settings.my_id,
            committed: &configured,
            proposed: Some(&self.membership.last_seen),
            is_initial: self.membership.has_initial_lines,
        };
        let choice = stored_membership::choose(files, self.recovery.state(), &cx.db.tree);
        let choice = choice.expect("the startup checks have made the same choice");
        let lines = match &choice {
            Choice::Stored(_) => None,
            // The files may have the data's last membership as their proposal.
            Choice::Configured if configured.version != 0 => Some(&*self.membership.last_seen),
            Choice::Configured | Choice::Edited(_) => Some(&*configured),
            Choice::Relocated(config) | Choice::Removed(config) => Some(config),
        };
        if let Some(lines) = lines {
            self.recovery.starts_without_stored_membership(lines, &cx.db.tree);
        }
        match choice {
            Choice::Configured if configured.version == 0 => {
                self.recovery.started_with(&configured);
            }
            Choice::Configured => {}
            // An observer's lines undo no reconfiguration.
            Choice::Edited(_) if self.peer_role() == PeerRole::Observer => {}
            Choice::Edited(_) => self.recovery.membership_edited(),
            Choice::Stored(StoredMembership { committed, pending }) => {
                self.membership.overrides_files = !self.membership.has_initial_lines;
                if let Some(config) = committed {
                    self.activate(Arc::new(config), None, cx, out);
                }
                if let Some(config) = pending {
                    self.see_config(Arc::new(config), cx, out);
                }
            }
            Choice::Relocated(config) | Choice::Removed(config) => {
                self.membership.committed = Arc::new(config);
                self.membership.last_seen = Arc::clone(&self.membership.committed);
                self.announce_members(cx, out);
            }
        }
    }

    /// The alert for a server that uses the membership in its data instead of its server lines.
    pub(crate) fn membership_override(&self) -> Option<String> {
        self.membership.overrides_files.then(|| {
            let voters = self.membership.verifier().voters();
            let ids = Vec::from_iter(voters.iter().map(i64::to_string)).join(", ");
            format!(
                "Outdated membership: this server uses the voters from its data ({ids}) instead of \
                 its server lines. Start those voters. To enforce the lines instead, stop all \
                 members, and start them once with reconfigEnabled=false"
            )
        })
    }

    /// Saves a proposed configuration before any later transaction is acknowledged. It may be older
    /// than the previous proposal, if that was never committed.
    pub(in crate::replica) fn see_config(
        &mut self,
        config: Arc<QuorumConfig>,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let known = self.membership.last_seen.version;
        if !self.reconfig_enabled() || config.version == known {
            return;
        }
        log::info!("Configuration proposed: {}", one_line(&config));
        let order = match config.version > self.membership.committed.version {
            true => MemberOrder::Propose(Arc::clone(&config)),
            false => MemberOrder::Withdraw,
        };
        self.membership.last_seen = config;
        self.save_config(order, out);
        self.announce_members(cx, out);
    }

    /// Withdraws a proposed configuration that this server has saved but not logged, if no leader
    /// is elected under it. The longest log may be that of a joiner which the other voters do not
    /// know, and Java then retries forever.
    ///
    /// This is safe because this server has not acknowledged the proposal. If it is committed, a
    /// quorum of the current voters has logged it, and one of them is elected. A sole voter
    /// withdraws nothing: it keeps waiting for the joiner, which may have writes that it has lost.
    pub(in crate::replica) fn withdraw_unlogged(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        if self.withdrawal_at().is_some_and(|at| at <= cx.now.mono) {
            let Membership { committed, last_seen, .. } = &mut self.membership;
            log::warn!("Withdrawing the proposed configuration: no leader was elected under it");
            *last_seen = Arc::clone(committed);
            self.save_config(MemberOrder::Withdraw, out);
            self.announce_members(cx, out);
        }
    }

    /// When [`Replica::withdraw_unlogged`] is due. It needs its own deadline: a peer that keeps
    /// beginning rounds postpones that of the election indefinitely.
    pub(in crate::replica) fn withdrawal_at(&self) -> Option<i64> {
        let Role::Looking(looking) = &self.role else { return None };
        let Membership { committed, last_seen, .. } = &self.membership;
        let is_unlogged = last_seen.version > committed.version.max(self.log.last_zxid());
        let has_peers = || committed.participants().any(|voter| voter.id != self.settings.my_id);
        (is_unlogged && has_peers() && !self.recovery.is_recovering())
            .then_some(looking.since + WITHDRAW_AFTER_MS + 1)
    }

    /// Learns of a pending reconfiguration that a peer has logged and this server has missed. With
    /// a voter unavailable, the only complete log may be a joiner's, and this server could not vote
    /// for a joiner that it does not know. This server may even have the transaction without
    /// knowing the proposal: a snapshot can be durable before the log and the configuration file
    /// are.
    pub(in crate::replica) fn adopt_proposal(&mut self, text: &str, cx: Cx<'_>, out: &mut Outputs) {
        if let (Ok(config), Role::Looking(looking)) = (self.read_config(text), &mut self.role)
            && config.version > self.membership.last_seen.version
            && may_be_pending(config.version, self.epochs.current(), self.log.last_zxid())
        {
            // The election gets its full time before the proposal is withdrawn again.
            looking.since = cx.now.mono;
            self.see_config(config, cx, out);
        }
    }

    /// As [`Replica::see_config`], for a configuration from the leader.
    pub(in crate::replica) fn see_config_text(
        &mut self,
        text: &str,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        match self.read_config(text) {
            Ok(config) => {
                if !self.reconfig_enabled() {
                    self.role.following().leaders_lines = Some(Arc::clone(&config));
                }
                self.see_config(config, cx, out);
            }
            Err(e) => log::error!("Invalid configuration proposed by the leader: {e}"),
        }
    }

    /// Activates a configuration that the leader has committed. If the role or the leader changes,
    /// this server steps down once the committed transactions are applied.
    pub(in crate::replica) fn activate_text(
        &mut self,
        text: &str,
        designated_leader: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        match self.read_config(text) {
            Err(e) => {
                self.step_down(&format!("invalid configuration committed by the leader: {e}"), out)
            }
            Ok(config) => {
                self.as_observer_master(cx, out, |core, o| {
                    core.activated(Arc::clone(&config), designated_leader, o);
                });
                if self.activate(config, Some(designated_leader), cx, out) {
                    self.leave("changes proposed in reconfig", out);
                }
            }
        }
    }

    /// Activates a configuration that this leader has committed. If it designates another leader,
    /// the followers disconnect and this server then steps down. A leader whose address changes and
    /// that has no successor leads again at the new address. (Java fails to find a successor.)
    pub(in crate::replica) fn lead_under(
        &mut self,
        config: Arc<QuorumConfig>,
        designated_leader: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let my_id = self.settings.my_id;
        let old = quorum_addresses(self.membership.committed(), my_id);
        let moves = designated_leader == my_id
            && old.is_some()
            && !quorum_addresses(&config, my_id).same_as(&old);
        self.activate(config, Some(designated_leader).filter(|_| !moves), cx, out);
        if moves {
            self.leave("changes proposed in reconfig", out);
        }
    }

    /// Activates NEWLEADER's configuration after a sync, unless its version is later than `upto`:
    /// votes would otherwise spread an uncommitted configuration. (Java does not check.) A version
    /// from a later epoch than `upto` is activated nevertheless. It dates from before a restore,
    /// and the leader activated it when it was established.
    pub(in crate::replica) fn activate_upto(
        &mut self,
        text: &str,
        upto: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        match self.read_config(text) {
            Err(e) => log::error!("Invalid configuration in NEWLEADER: {e}"),
            Ok(config) if config.version > upto && epoch_of(config.version) <= epoch_of(upto) => {}
            Ok(config) => {
                if self.activate(config, None, cx, out) {
                    self.step_down("changes proposed in reconfig", out);
                }
            }
        }
    }

    /// Activates the last configuration that the leader has committed in `epoch`, as its SNAP or
    /// DIFF shows: NEWLEADER names only the last proposed one. Earlier configurations arrive with
    /// votes, and one in the data may belong to a restored backup. Returns whether this server is
    /// still following.
    pub(in crate::replica) fn activate_synced(
        &mut self,
        epoch: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> bool {
        let following = self.role.following();
        let unapplied = following.core.as_ref().and_then(|core| core.unapplied_config());
        if let Some(text) = unapplied.or(following.synced_config.take())
            && let Ok(config) = self.read_config(&text)
            && (epoch_start(epoch)..=self.log.last_zxid()).contains(&config.version)
            && self.activate(config, None, cx, out)
        {
            self.step_down("changes proposed in reconfig", out);
            return false;
        }
        true
    }

    /// Activates a committed configuration; `appointed` is its designated leader. Returns whether
    /// this server's role or leader changes. Java: `processReconfig`.
    pub(in crate::replica) fn activate(
        &mut self,
        config: Arc<QuorumConfig>,
        appointed: Option<i64>,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> bool {
        let my_id = self.settings.my_id;
        if !self.reconfig_enabled() || config.version <= self.membership.committed.version {
            return false;
        }
        log::info!("Configuration committed: {}", one_line(&config));
        let old = std::mem::replace(&mut self.membership.committed, Arc::clone(&config));
        if config.version > self.membership.last_seen.version {
            self.membership.last_seen = Arc::clone(&config);
        }
        let client = own_client_address(&config, my_id).cloned();
        let goes_on =
            matches!(self.role, Role::Following(_)) && !self.leader_changes(&old, appointed);
        // Without a quorum, the files stay as the operator wrote them. The member state has a copy.
        let has_quorum = !self.role.is_vacant();
        // A former leader has saved the configuration already, but must still remove the file of
        // the proposal.
        if goes_on
            || self.membership.is_saved()
            || has_quorum && config.servers.contains_key(&my_id)
        {
            self.save_committed(out);
        }
        self.show_config(cx);
        self.remember_voters();
        self.announce_members(cx, out);
        if config.has_members_of(&old) {
            return false;
        }
        // The host closes the plaintext port if the line has only one for TLS.
        let has_tls_port = config.servers.get(&my_id).is_some_and(|it| it.secure_client.is_some());
        if (client.is_some() || has_tls_port) && !client.same_as(&self.membership.client_address) {
            self.membership.client_address.clone_from(&client);
            out.commands.extend(client.map(Output::ListenForClients));
        }
        let role_changes = config.role_of(my_id) != self.peer_role();
        let changes = role_changes || self.leader_changes(&old, appointed);
        self.membership.appointed = appointed.filter(|_| changes);
        changes
    }

    /// Saves the committed configuration, if necessary. A removed server cannot start with it, so
    /// it saves it only once the members have: when its leader continues, or after a sync with
    /// another.
    pub(in crate::replica) fn save_committed(&mut self, out: &mut Outputs) {
        let config = Arc::clone(&self.membership.committed);
        if !self.membership.is_saved() {
            self.save_as_committed(&config, out);
        }
        if config.version == self.membership.last_seen.version {
            self.save_config(MemberOrder::Withdraw, out);
        }
    }

    /// Saves the configuration that this member has adopted while it had no quorum.
    pub(in crate::replica) fn save_adopted(&mut self, out: &mut Outputs) {
        let is_member = self.membership.committed.servers.contains_key(&self.settings.my_id);
        if is_member && !self.membership.is_saved() {
            self.save_committed(out);
        }
    }

    /// Saves a configuration as committed, ordered before any packet that announces it.
    pub(in crate::replica) fn save_as_committed(
        &mut self,
        config: &Arc<QuorumConfig>,
        out: &mut Outputs,
    ) {
        let erase_client_address = own_client_address(config, self.settings.my_id).is_some();
        let config = Arc::clone(config);
        self.membership.saved_version = config.version;
        self.log.mark_next_flush(LogMark::Config(config.version));
        self.save_config(MemberOrder::Activate { config, erase_client_address }, out);
    }

    /// Writes the committed configuration to its znode, since it may have arrived without a
    /// transaction. Java: `initConfigInZKDatabase`.
    pub(in crate::replica) fn show_config(&mut self, cx: Cx<'_>) {
        let config = Arc::clone(&self.membership.committed);
        self.commits.push(Work::Config { config, time: cx.now.wall });
    }

    /// Whether the new configuration replaces or moves the current leader.
    fn leader_changes(&self, old: &QuorumConfig, appointed: Option<i64>) -> bool {
        let leader = match &self.role {
            Role::Leading(_) => self.settings.my_id,
            Role::Following(following) => following.leader,
            Role::Standalone(_) | Role::Draining(_) | Role::Looking(_) => return false,
        };
        match appointed {
            Some(appointed) => appointed != leader,
            None => {
                let new = quorum_addresses(&self.membership.committed, leader);
                new.is_none() || !new.same_as(&quorum_addresses(old, leader))
            }
        }
    }

    pub(in crate::replica) fn on_oracle(&mut self, answer: bool, cx: Cx<'_>, out: &mut Outputs) {
        let answer = Some(answer);
        self.membership.oracle = answer;
        self.step_election(election::Event::Oracle { answer }, cx, out);
        if let Role::Leading(leading) = &mut self.role {
            leading.core.set_oracle(answer, cx.now.mono, &mut leading.out);
        }
    }

    /// This server's current role.
    fn peer_role(&self) -> PeerRole {
        match &self.role {
            Role::Following(following) if following.observer => PeerRole::Observer,
            Role::Following(_) | Role::Leading(_) => PeerRole::Participant,
            _ => self.membership.committed.role_of(self.settings.my_id),
        }
    }

    fn save_config(&mut self, order: MemberOrder, out: &mut Outputs) {
        out.log.push(LogOrder::Do(LogCommand::Members(order)));
    }

    /// Updates the election and the peer connections.
    fn announce_members(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let Membership { committed, last_seen, .. } = &self.membership;
        let (committed, last_seen) = (Arc::clone(committed), Arc::clone(last_seen));
        self.recovery.copy_configs(&committed, &last_seen);
        if let Some(tracker) = &mut self.identity {
            tracker.set_members(&self.membership, out);
        }
        let role = committed.role_of(self.settings.my_id);
        out.commands.push(Output::SetMembers { committed, last_seen });
        let (verifier, candidacy) = (self.membership.verifier(), self.own_candidacy(cx));
        self.with_election(cx, out, |election, now, outputs| {
            // Whether this server abstains depends on the membership.
            election.set_candidacy(candidacy);
            election.step(election::Event::Reconfigured { verifier, role }, now, outputs);
        });
    }

    /// Takes the role that a reconfiguration or a transfer designated, or else starts an election.
    pub(in crate::replica) fn take_next_role(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        assert!(matches!(self.role, Role::Draining(_)), "a new role without draining the log");
        let Some(leader) = self.membership.appointed.take() else {
            return self.look_soon(cx, out);
        };
        let state = match self.membership.committed.role_of(self.settings.my_id) {
            _ if leader == self.settings.my_id => ServerState::Leading,
            PeerRole::Participant => ServerState::Following,
            PeerRole::Observer => ServerState::Observing,
        };
        log::info!("Leader designated: server {leader}. This server is now {state:?}");
        self.show_config(cx);
        let event = election::Event::Appointed {
            state,
            leader,
            current_epoch: self.epochs.current(),
            last_logged_zxid: self.log.last_zxid(),
        };
        self.step_election(event, cx, out);
        self.take_role(state, leader, cx, out);
    }
}

/// Whether the reconfiguration `version` can still be pending for a server with this history: its
/// log has that transaction in its last epoch, or it has joined no later epoch. A later epoch that
/// has a transaction, or whose history lacks the reconfiguration, has decided it.
fn may_be_pending(version: i64, current_epoch: i64, last_logged: i64) -> bool {
    let is_logged = epoch_of(version) == epoch_of(last_logged) && version <= last_logged;
    is_logged || epoch_of(version) >= current_epoch.max(epoch_of(last_logged))
}

/// The client address in a server's `server.N` line, unless it came from the static file.
fn own_client_address(config: &QuorumConfig, id: i64) -> Option<&Address> {
    config.servers.get(&id)?.listed_client()
}

/// A voter's quorum addresses.
fn quorum_addresses(config: &QuorumConfig, id: i64) -> Option<Vec<Address>> {
    let spec = config.participants().find(|server| server.id == id)?;
    Some(spec.addresses.iter().map(PeerAddress::quorum).collect())
}

/// Formats a configuration for the log.
fn one_line(config: &QuorumConfig) -> String {
    config.to_string().replace('\n', " ")
}
