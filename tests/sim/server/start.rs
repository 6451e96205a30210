//! Starts a simulated server. Its data is loaded by the code of a real start, `initial_data::load`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ironkeeper::internals::config::{Config, PeerRole, QuorumConfig};
use ironkeeper::internals::peer::mesh::Members;
use ironkeeper::internals::replica::driver::Driver;
use ironkeeper::internals::replica::{Boot, BootKey, QuorumSettings, Replica, ReplicaSettings};
use ironkeeper::internals::server::boot::{self, StorageSettings};
use ironkeeper::internals::server::initial_data;
use ironkeeper::internals::storage::layout::RUN_MARKER;
use ironkeeper::internals::storage::recovery::RecoveryStats;
use ironkeeper::internals::storage::{LogWorker, SnapshotPolicy};
use ironkeeper::internals::tree::{DataTree, Db, Seed, Watches};
use ironkeeper::internals::wire::session_key::Secret;

use super::{Process, Server};
use crate::hosts;
use crate::knobs::Knobs;
use crate::long_batches::Published;
use crate::reconfig::Start;
use crate::trace::{self, trace};
use crate::world::{Action, MS, Time, World};

impl Server {
    /// Every process ends as in a crash, so the run marker stays.
    fn load_data(&self, config: &Config, random: u64) -> (DataTree, Boot, RecoveryStats) {
        let key = BootKey { stored: None, seed: Secret([random as u8; 32]), declines: false };
        let session_key = (!self.lacks_session_key).then_some(key);
        let process =
            boot::Process { is_member: config.distributed, instance: random, session_key };
        let loaded = initial_data::load(config, &self.storage, process)
            .unwrap_or_else(|e| panic!("server {} cannot start again: {e}", self.id));
        self.disk.poke(&self.storage.layout.data_dir.join(RUN_MARKER), 0, &[]);
        loaded
    }

    fn settings_at_start(
        &self,
        s: usize,
        quorum: Option<QuorumSettings>,
        knobs: &Knobs,
    ) -> ReplicaSettings {
        let mut settings = ReplicaSettings {
            quorum,
            failover_timeout_ms: knobs.failover_of(s),
            initial_membership: knobs.initial_membership,
            ..self.settings.clone()
        };
        knobs.limit_memory(s, &mut settings);
        settings
    }
}

impl World {
    /// Starts a server from what its disk has.
    pub fn start(&mut self, s: usize) {
        if self.servers[s].process.is_some() {
            return;
        }
        trace::turn(self.now, s + 1);
        trace!(self.now, "[{}] starts", s + 1);
        let random = self.rng.next();
        let now = self.now;
        let Start { quorum, files } = self.read_config(s);
        let config = self.config_at_start(s);
        let server = &mut self.servers[s];
        server.silent = false;
        let (tree, boot, stats) = server.load_data(&config, random);
        let last = boot.last_logged;
        self.checks.recovered(s, last, boot.current_epoch, &tree);
        self.coverage.restarts += u64::from(server.inc > 0);
        self.coverage.started_recovering += u64::from(boot.member_state.is_recovering());
        if !boot.member_state.is_recovering() {
            self.checks.canary.starts_intact(s);
        }
        server.inc += 1;
        self.bounds.iter_mut().for_each(|bounds| bounds.server_restarted(s));
        let mut policy = SnapshotPolicy::new(server.snap_count, 0, random);
        policy.logged(stats.txns, stats.txn_bytes);
        let StorageSettings { disk, layout, log, snapshot, .. } = server.storage.clone();
        let settings = server.settings_at_start(s, quorum.clone(), &self.knobs);
        let mut node = Replica::new(settings, Arc::default(), policy, boot);
        node.detect_renaming(&tree, |pairs| pairs.iter().any(hosts::is_alias));
        let mut worker = LogWorker::new(disk, layout, log, snapshot, last);
        worker.simulate_overlap(server.disk.clone());
        files.into_iter().for_each(|files| worker.keep_members(files));
        let db = Arc::new(Db::new(tree, Watches::new(Seed(1, 2))));
        server.process = Some(Process {
            inc: server.inc,
            started: now,
            driver: None,
            db: Arc::clone(&db),
            inbox: VecDeque::new(),
            wake_at: Time::MAX,
            wake_token: 0,
            busy_until: 0,
            published: Published::default(),
            worker,
            orders: VecDeque::new(),
            unsaved_id: None,
            log_busy: false,
            snapshot: None,
            serving: false,
            listening: None,
            quorum_port: 0,
            members: Members { own: Vec::new(), peers: BTreeMap::new() },
            identities: None,
            instance: random,
            proposed: None,
            links: BTreeMap::new(),
            next_learner_link: 1 << 32,
            in_step: false,
            leads_since: None,
        });
        quorum.iter().for_each(|quorum| self.start_as_member(s, quorum));
        self.reset_stale_wires(s);
        self.reset_stale_pairs(s);
        let driver = Driver::start(node, db, &mut self.batch(s));
        self.sleep(s, driver);
    }

    /// A server whose membership never changes has no configuration file.
    fn config_at_start(&self, s: usize) -> Config {
        let config = match self.knobs.has_operator || self.knobs.reconfig {
            true => self.load_config(s),
            false => Config {
                distributed: true,
                server_id: Some(self.servers[s].id),
                quorum: QuorumConfig::clone(&self.servers[s].quorum_settings().config),
                ..Config::defaults()
            },
        };
        Config { initial_membership: self.knobs.initial_membership, ..config }
    }

    fn start_as_member(&mut self, s: usize, quorum: &QuorumSettings) {
        let Server { id, inc, .. } = self.servers[s];
        if quorum.config.role_of(id) == PeerRole::Observer {
            self.checks.observer_starts(s);
        }
        let last_seen = quorum.last_seen.as_ref().unwrap_or(&quorum.config);
        self.set_members(s, &quorum.config, last_seen);
        let p = self.servers[s].process(inc).expect("a new process");
        p.proposed = Some(last_seen.version).filter(|version| *version > quorum.config.version);
        if self.knobs.has_operator {
            self.after(MS, Action::DialPeers { s, inc });
        }
    }
}
