//! Disks that are replaced: by an older copy of their own, by an empty one, by another ensemble's.
//! While most voters keep theirs, nothing may be lost and nobody may complain. When a stranger
//! joins, or most disks are gone, a server may stay out, but not silently; those who serve agree;
//! and what was acknowledged and is on a disk stays on one.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;

use ironkeeper::pipeline::throttle::LOG_BACKLOG;
use ironkeeper::storage::epoch;
use ironkeeper::storage::mem_disk::{MemDisk, Unsynced};
use ironkeeper::tree::DataTree;
use ironkeeper::wire::epoch_of;

use super::checks::Header;
use super::clients::Client;
use super::knobs::Fault;
use super::rng::Rng;
use super::server::{Process, Server};
use super::trace::{self, trace};
use super::world::{Action, SECOND, Time, World};

/// Histories of these seeds have disks that are replaced.
pub const SEEDS: u64 = 1_000_000_000;

/// How long everybody may take to serve, or to say why not.
const PATIENCE: Time = 40 * SECOND;

/// Time enough to notice that one's tree is not the leader's, and to fetch that.
const SYNCHRONISATION: Time = 4 * SECOND;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Fewer than half of the voters get older disks, or empty ones.
    Few,
    /// While the others serve, one voter gets a disk of another ensemble.
    Stranger,
    /// Most voters get older disks, or empty ones.
    Most,
}

/// What must not be lost once quorums have forgotten something.
#[derive(Default)]
struct Owed {
    /// Records that some disk has.
    records: HashSet<Header>,
    /// What is served when those come who were away.
    nodes: Nodes,
    /// Where the replaced disks end, and the epoch that their servers know. What others have beyond
    /// that, up to that epoch, looks like what a dead leader could not commit, and is undone like
    /// that: without a word.
    ends: Vec<(i64, i64)>,
}

impl Owed {
    fn is_undone(&self, zxid: i64) -> bool {
        let is_tail = |&(end, epoch): &(i64, i64)| {
            zxid > end && epoch_of(zxid) >= epoch_of(end) && epoch_of(zxid) <= epoch
        };
        self.ends.iter().any(is_tail)
    }
}

/// Nodes that clients never delete, by path, with the transaction that made each.
type Nodes = BTreeSet<(String, i64)>;

impl World {
    /// A copy of each disk as it is at some time before `end`.
    pub fn copy_disks(&mut self, end: Time) -> Vec<MemDisk> {
        let at = self.rng.range(SECOND, end);
        self.run(at, |_| false);
        let copy = |server: &Server| {
            let copy = server.disk.copy();
            copy.crash(Unsynced::Kept);
            copy
        };
        self.servers.iter().map(copy).collect()
    }

    /// Quorums remember all that they have promised: the history goes on like any other.
    pub fn lose_few(&mut self, copies: &[MemDisk]) {
        self.rest();
        (self.busy, self.chaos) = (true, true);
        let few = self.rng.range(1, (self.knobs.voters as u64 - 1) / 2);
        for s in self.draw_voters(few) {
            self.crash(s, Unsynced::Kept);
            self.replace_by_older(s, copies);
        }
        self.after(self.knobs.fault_every, Action::Fault);
        self.run(self.now + self.knobs.chaos, |_| false);
        self.all_well();
    }

    /// Quorums may have forgotten what they had promised.
    pub fn lose_memory(&mut self, loss: Loss, copies: &[MemDisk]) {
        self.rest();
        self.check_no_alarm();
        self.checks.memory_lost = true;
        // Who may have next to nothing waiting for its log can be behind for ever: not for this
        // reason.
        let settings = self.servers.iter_mut().map(|server| &mut server.settings);
        settings.for_each(|settings| settings.log_backlog = LOG_BACKLOG);
        let before = self.checks.acked_records().count();
        let (mut owed, mut late) = match loss {
            Loss::Stranger => self.meet_a_stranger(),
            _ => self.lose_most(copies),
        };
        let had: Vec<(usize, Nodes, i64)> = (0..self.servers.len())
            .filter(|s| self.servers[*s].process.is_none())
            .map(|s| (s, self.servers[s].tree_on_disk()))
            .map(|(s, tree)| (s, lasting(&tree), tree.last_zxid()))
            .collect();
        self.busy = true;
        if loss == Loss::Most && self.waits_without_intact_quorum() {
            late.drain(..).for_each(|s| self.start(s));
            self.recover_if_needed();
        }
        if !late.is_empty() {
            self.serves_again();
            // Who comes when others serve changes nothing for them.
            owed.nodes = self.lasting_nodes();
        }
        for s in late {
            let delay = self.rng.range(0, SECOND);
            self.run(self.now + delay, |_| false);
            self.start(s);
        }
        self.settle();
        owed.records.extend(self.checks.acked_records().skip(before));
        self.check_owed(&owed);
        let served = self.lasting_nodes();
        let acked: HashSet<i64> = owed.records.iter().map(zxid_of).collect();
        for (s, nodes, last) in had {
            // A disk also has what was never committed.
            let is_owed = |zxid: i64| acked.contains(&zxid) && !owed.is_undone(zxid);
            // A tree without the history behind it does not tell who was deleted and who never was.
            let may_be_deleted = |path| trace::was_replaced(s + 1) && self.has_changed(path, last);
            let lost = nodes
                .difference(&served)
                .find(|(path, zxid)| is_owed(*zxid) && !may_be_deleted(path));
            let is_kept = |path: &Path| path.to_string_lossy().contains("set-aside");
            let kept = self.servers[s].disk.files().iter().any(|(path, _)| is_kept(path));
            let silent = lost.is_some() && !kept && trace::alarms(s + 1).is_empty();
            assert!(!silent, "server {} gave up {lost:x?} without a word", s + 1);
        }
    }

    fn waits_without_intact_quorum(&mut self) -> bool {
        let since = self.now;
        !self.run(since + PATIENCE, |w| w.checks.acked_since(since))
            && trace::has_asked_for_operator()
    }

    /// Does what the log advises: runs `ironkeeper recover` on the voter that holds the most.
    fn recover_if_needed(&mut self) {
        if self.waits_without_intact_quorum() {
            let holds = |s: &usize| self.servers[*s].process.as_ref().map(state);
            let best = (0..self.knobs.voters).max_by_key(holds).expect("a voter");
            self.crash(best, Unsynced::Kept);
            self.servers[best].accept_loss();
            self.start(best);
            self.coverage.losses_accepted += 1;
        }
    }

    /// Everybody is up, nobody is busy, and all is on disk.
    fn rest(&mut self) {
        self.busy = false;
        let is_idle = |server: &Server| server.process.as_ref().is_some_and(Process::log_is_idle);
        let idle = |w: &World| w.agrees() && w.servers.iter().all(is_idle);
        assert!(self.run(self.now + PATIENCE, idle), "no rest before disks are replaced");
    }

    fn draw_voters(&mut self, count: u64) -> Vec<usize> {
        let mut voters: Vec<usize> = (0..self.knobs.voters).collect();
        while voters.len() > count as usize {
            let one = self.rng.below(voters.len() as u64) as usize;
            voters.remove(one);
        }
        voters
    }

    fn replace_by_older(&mut self, s: usize, copies: &[MemDisk]) {
        let older = self.rng.chance(600);
        trace!(self.now, "[{}] gets an {} disk", s + 1, if older { "older" } else { "empty" });
        self.servers[s].replace_disk(if older { copies[s].copy() } else { MemDisk::new() });
    }

    /// Gives what is owed, and who comes late: here the stranger.
    fn meet_a_stranger(&mut self) -> (Owed, Vec<usize>) {
        let (disk, mut records) = another_ensemble(&mut self.rng);
        trace::forget_alarms();
        let s = self.draw_voters(1)[0];
        self.crash(s, Unsynced::Kept);
        trace!(self.now, "[{}] gets another ensemble's disk", s + 1);
        self.servers[s].replace_disk(disk);
        records.extend(self.checks.acked_records());
        let records = self.on_disks(&records);
        (Owed { records, ..Owed::default() }, vec![s])
    }

    /// Everybody was down. The others come when those with replaced disks serve, or all at once.
    fn lose_most(&mut self, copies: &[MemDisk]) -> (Owed, Vec<usize>) {
        for s in 0..self.servers.len() {
            self.crash(s, Unsynced::Kept);
        }
        // Clients that have seen more than there is now would not be let in.
        self.conns.clear();
        self.clients.iter_mut().for_each(|client| *client = Client::new());
        let most = self.rng.range(self.knobs.voters as u64 / 2 + 1, self.knobs.voters as u64 - 1);
        let replaced = self.draw_voters(most);
        let mut owed = Owed::default();
        for &s in &replaced {
            self.replace_by_older(s, copies);
            let server = &self.servers[s];
            let end = server.tree_on_disk().last_zxid();
            let dir = server.layout().snap_dir();
            let epoch = epoch::read(&server.disk, &dir, epoch::CURRENT).expect("an epoch file");
            owed.ends.push((end, epoch.unwrap_or_default().max(epoch_of(end))));
        }
        let acked = self.checks.acked_records().filter(|r| !owed.is_undone(zxid_of(r)));
        owed.records = self.on_disks(&acked.collect());
        let (first, late): (Vec<usize>, Vec<usize>) = match self.rng.chance(500) {
            true => (0..self.servers.len()).partition(|s| replaced.contains(s)),
            false => ((0..self.servers.len()).collect(), Vec::new()),
        };
        for s in first {
            let delay = self.rng.range(0, SECOND / 5);
            self.after(delay, Action::Restart { s });
        }
        (owed, late)
    }

    /// Those of the records that some disk has.
    fn on_disks(&self, records: &HashSet<Header>) -> HashSet<Header> {
        let mut found = HashSet::new();
        for (_, bytes) in self.servers.iter().flat_map(|server| server.disk.files()) {
            let windows = bytes.windows(size_of::<Header>());
            found.extend(windows.filter_map(|window| records.get(window)).copied());
        }
        found
    }

    /// Nodes that no client deletes: those below `/k…`, of the leader.
    fn lasting_nodes(&self) -> Nodes {
        self.leading().map(|p| lasting(&p.db.read().tree)).unwrap_or_default()
    }

    /// Who leads and serves.
    fn leading(&self) -> Option<&Process> {
        let leads = |p: &&Process| p.serving && p.leads_since.is_some();
        self.servers.iter().filter_map(|server| server.process.as_ref()).find(leads)
    }

    /// Whether the leader has created or deleted a sibling of this node after `last`.
    fn has_changed(&self, path: &str, last: i64) -> bool {
        let parent = path.rsplit_once('/').expect("a node below one of the root's").0;
        self.leading().is_some_and(|process| {
            let tree = &process.db.read().tree;
            tree.lookup(parent).is_none_or(|id| tree.node(id).stat().pzxid > last)
        })
    }

    /// Until everybody serves the same, or has said why not.
    fn settle(&mut self) {
        let mut lookout = Lookout::default();
        self.run(self.now + SYNCHRONISATION, |w| lookout.look(w));
        // Whose disk is slow may never have all while so much is written.
        self.busy = false;
        let settled = |w: &World| {
            w.servers.iter().all(|server| {
                let serves = server.process.as_ref().is_some_and(|p| p.serving);
                serves || !trace::alarms(server.id as usize).is_empty()
            })
        };
        let done = self.run(self.now + PATIENCE, |w| lookout.look(w) || settled(w));
        assert!(done, "somebody neither serves nor says why");
        let done = self.run(self.now + PATIENCE, |w| lookout.look(w) || w.serving_agree());
        assert!(done, "those who serve do not agree");
        self.busy = true;
        self.serves_again();
        // An epoch may have been used up just now.
        let leads = |w: &World| w.serving().any(|(_, p)| p.leads_since.is_some());
        assert!(self.run(self.now + PATIENCE, leads), "nobody leads");
    }

    fn serving(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.servers
            .iter()
            .enumerate()
            .filter_map(|(s, server)| server.process.as_ref().filter(|p| p.serving).map(|p| (s, p)))
    }

    fn serving_agree(&self) -> bool {
        let states: BTreeSet<(i64, i64)> = self.serving().map(|(_, p)| state(p)).collect();
        let voters = self.serving().filter(|(s, _)| *s < self.knobs.voters).count();
        states.len() == 1 && voters > self.knobs.voters / 2
    }

    fn check_owed(&self, owed: &Owed) {
        let nodes = self.lasting_nodes();
        let lost: Vec<_> = owed.nodes.difference(&nodes).take(5).collect();
        assert!(lost.is_empty(), "no longer served since somebody joined: {lost:x?}");
        let found = self.on_disks(&owed.records);
        let lost: Vec<_> = owed.records.difference(&found).map(zxid_of).take(5).collect();
        assert!(lost.is_empty(), "acknowledged, and on no disk any more: {lost:x?}");
    }
}

fn state(process: &Process) -> (i64, i64) {
    let db = process.db.read();
    (db.tree.last_zxid(), db.tree.digest())
}

fn zxid_of(record: &Header) -> i64 {
    i64::from_be_bytes(record[12..].try_into().expect("eight bytes"))
}

fn lasting(tree: &DataTree) -> Nodes {
    let mut nodes = BTreeSet::new();
    for parent in tree.children(tree.root()).filter(|name| name.starts_with('k')) {
        let id = tree.lookup(&format!("/{parent}")).expect("a child of the root");
        for child in tree.children(id) {
            let path = format!("/{parent}/{child}");
            let node = tree.node(tree.lookup(&path).expect("a child"));
            nodes.insert((path, node.stat().czxid));
        }
    }
    nodes
}

/// A disk of an ensemble that has nothing to do with this one, and what was acknowledged there.
fn another_ensemble(rng: &mut Rng) -> (MemDisk, HashSet<Header>) {
    let mut world = World::new(rng.next() % SEEDS, |knobs| {
        (knobs.reconfig, knobs.voters, knobs.spares, knobs.observers) = (false, 3, 0, 0);
        (knobs.purge, knobs.local_sessions) = (false, false);
        // Nothing happens at the same time in both.
        knobs.later = 3_600_000;
        knobs.faults = vec![Fault::Kill];
    });
    world.run(SECOND + world.knobs.chaos, |_| false);
    world.all_well();
    world.rest();
    (world.servers[0].disk.copy(), world.checks.acked_records().collect())
}

/// Sees to it that nobody serves another tree than others do for longer than it takes to mend that.
#[derive(Default)]
struct Lookout {
    /// Digests by zxid that each server has shown since it began to serve.
    shown: BTreeMap<usize, BTreeMap<i64, i64>>,
    /// Since when two servers have differed.
    apart: BTreeMap<(usize, usize), Time>,
}

impl Lookout {
    /// Always false: there is more to see.
    fn look(&mut self, world: &World) -> bool {
        let serving: BTreeMap<usize, (i64, i64)> =
            world.serving().map(|(s, p)| (s, state(p))).collect();
        self.shown.retain(|s, _| serving.contains_key(s));
        self.apart.retain(|(a, b), _| serving.contains_key(a) && serving.contains_key(b));
        for (&s, &(zxid, digest)) in &serving {
            if self.shown.entry(s).or_default().insert(zxid, digest) == Some(digest) {
                continue;
            }
            for (&t, shown) in self.shown.iter().filter(|(t, _)| **t != s) {
                let pair = (s.min(t), s.max(t));
                match shown.get(&zxid) {
                    Some(other) if *other == digest => drop(self.apart.remove(&pair)),
                    Some(_) => drop(self.apart.entry(pair).or_insert(world.now)),
                    None => {}
                }
            }
        }
        for ((a, b), since) in &self.apart {
            let long = world.now - since > SYNCHRONISATION;
            assert!(!long, "servers {} and {} serve different trees", a + 1, b + 1);
        }
        false
    }
}
