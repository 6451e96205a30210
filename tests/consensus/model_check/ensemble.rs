//! Three servers, and everything that may happen to them next.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use ironkeeper::auth::{AuthConfig, AuthSchemes};
use ironkeeper::base::metrics::ServerMetrics;
use ironkeeper::config::{Config, QuorumConfig};
use ironkeeper::pipeline::{ConnId, IoEvent};
use ironkeeper::quorum::election;
use ironkeeper::quorum::leader::LinkId;
use ironkeeper::replica::{
    Command, Cx, Event, LinkCommand, LinkEvent, LogOrder, NodeSettings, Now, ObserverSettings,
    Outputs, QuorumSettings, Replica,
};
use ironkeeper::server::boot::{self, StorageSettings};
use ironkeeper::storage::mem_disk::{MemDisk, Unsynced};
use ironkeeper::storage::{
    Layout, LogEvent, LogOptions, LogWorker, RecoveryOptions, SnapshotOptions, SnapshotPolicy,
    snapshot,
};
use ironkeeper::tree::{Db, Seed, TreeOptions, Watches};
use ironkeeper::wire::election::Notification;
use ironkeeper::wire::proto::ConnectRequest;
use ironkeeper::wire::quorum::packet;
use ironkeeper::wire::{QuorumPacket, Reader, Record};

use super::checks::Checks;

pub const SERVERS: usize = 3;
const MEMBERS: &str = "server.1=10.0.0.1:2888:3888:participant\n\
                       server.2=10.0.0.2:2888:3888:participant\n\
                       server.3=10.0.0.3:2888:3888:participant\nversion=0";
const WALL_START: i64 = 1_700_000_000_000;
const TICK_MS: i64 = 2_000;
/// How long a learner tries to reach its leader.
const PATIENCE_MS: i64 = 2_000;

/// Where the search begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// All three serve.
    Broadcast,
    /// The leader has fallen with a transaction that one of the others has, too. They have elected
    /// the next one.
    Synchronisation,
    /// As the first, with logs that report what they have not written yet.
    AcknowledgesTooEarly,
}

/// A thing that may happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// The next message on the election link between two servers arrives.
    Vote {
        from: usize,
        to: usize,
    },
    /// The next packets on a link arrive at this end.
    Packets {
        wire: WireId,
        at_leader: bool,
    },
    /// A learner reaches its leader.
    Connect {
        learner: usize,
    },
    /// A server's disk does the next thing that somebody waits for.
    Disk(usize),
    /// A client of this server writes.
    Write(usize),
    /// The power goes.
    Crash(usize),
    Restart(usize),
    Cut(WireId),
    /// Nothing else happens until the next time-out.
    Time,
}

/// A link is named by its learner: server, incarnation, and number there.
pub type WireId = (usize, u64, LinkId);

enum Item {
    Packets(Vec<u8>),
    Snapshot { zxid: i64, bytes: Vec<u8> },
    End,
}

struct Wire {
    /// Server and incarnation.
    leader: (usize, u64),
    /// The link's number there.
    link: LinkId,
    /// What is under way to the learner, and to the leader.
    flows: [VecDeque<Item>; 2],
    /// Whether these two have not closed it.
    open: [bool; 2],
}

enum Gossip {
    Vote(Notification),
    Gone,
}

struct Process {
    node: Replica,
    db: Arc<Db>,
    out: Outputs,
    worker: LogWorker,
    orders: VecDeque<LogOrder>,
    listens: bool,
    /// A link to a leader that is to be made until then.
    wants: Option<(LinkId, usize, i64)>,
    /// What its own orders have given at once.
    inbox: VecDeque<Event>,
    serves: bool,
    leads: bool,
    next_link: LinkId,
}

struct Server {
    storage: StorageSettings,
    disk: MemDisk,
    process: Option<Process>,
    inc: u64,
    /// All that has ever happened to it, in its order.
    history: u64,
}

pub struct Ensemble {
    now: i64,
    servers: Vec<Server>,
    wires: BTreeMap<WireId, Wire>,
    gossip: BTreeMap<(usize, usize), VecDeque<Gossip>>,
    clients: u64,
    writes: u8,
    crashes: u8,
    cuts: u8,
    lies: bool,
    checks: Checks,
}

/// What takes long to make, and is the same for all.
struct Shared {
    config: Arc<QuorumConfig>,
    auth: Arc<AuthSchemes>,
    metrics: Arc<ServerMetrics>,
}

static SHARED: LazyLock<Shared> = LazyLock::new(|| Shared {
    config: Arc::new(QuorumConfig::parse(MEMBERS, false).expect("members")),
    auth: Arc::new(AuthSchemes::new(&AuthConfig::default()).expect("auth")),
    metrics: Arc::default(),
});

fn settings(s: usize) -> NodeSettings {
    let id = s as i64 + 1;
    let base = boot::node_settings(&Config::defaults(), Arc::clone(&SHARED.auth), 1);
    NodeSettings {
        my_id: id,
        tick_ms: TICK_MS,
        init_limit: 10,
        sync_limit: 5,
        commit_log_count: 100,
        quorum: Some(QuorumSettings {
            config: Arc::clone(&SHARED.config),
            last_seen: None,
            client_address: None,
            election: election::Settings::new(id),
        }),
        container_check_ms: 1 << 40,
        observers: ObserverSettings { election_delay_ms: 0, ..base.observers },
        ..base
    }
}

impl Server {
    fn new() -> Self {
        let disk = MemDisk::new();
        let tree = TreeOptions::default();
        let storage = StorageSettings {
            disk: disk.shared(),
            layout: Layout::new("/data", None),
            log: LogOptions { preallocate: 0, force_sync: true, size_limit: 0 },
            snapshot: SnapshotOptions::default(),
            recovery: RecoveryOptions { tree, committed_log: 100, ..RecoveryOptions::default() },
        };
        Self { storage, disk, process: None, inc: 0, history: 0 }
    }
}

fn after(history: u64, what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    (history, what).hash(&mut hasher);
    hasher.finish()
}

impl Ensemble {
    pub fn new(scenario: Scenario) -> Self {
        let mut ensemble = Self {
            now: 0,
            servers: (0..SERVERS).map(|_| Server::new()).collect(),
            wires: BTreeMap::new(),
            gossip: BTreeMap::new(),
            clients: 0,
            writes: 0,
            crashes: 0,
            cuts: 0,
            lies: scenario == Scenario::AcknowledgesTooEarly,
            checks: Checks::default(),
        };
        (0..SERVERS).for_each(|s| ensemble.take(Step::Restart(s)));
        ensemble.settle();
        if scenario == Scenario::Synchronisation {
            ensemble.lose_the_leader();
        }
        (ensemble.writes, ensemble.crashes, ensemble.cuts) = (2, 1, 1);
        ensemble
    }

    /// Lets things happen, always the first that may, until nothing is left to do.
    fn settle(&mut self) {
        while let Some(step) = self.steps().first() {
            self.take(*step);
        }
    }

    fn lose_the_leader(&mut self) {
        let leads = |s: &usize| self.servers[*s].process.as_ref().is_some_and(|p| p.leads);
        let leader = (0..SERVERS).find(leads).expect("a leader");
        self.take(Step::Write(leader));
        let ahead = *self.wires.keys().next().expect("a learner");
        self.take(Step::Packets { wire: ahead, at_leader: false });
        self.take(Step::Disk(ahead.0));
        self.take(Step::Crash(leader));
        let is_elected = |ensemble: &Self| {
            ensemble.servers.iter().filter_map(|s| s.process.as_ref()).any(|p| p.listens)
        };
        while !is_elected(self) {
            let step = self.steps()[0];
            self.take(step);
        }
    }

    /// What may happen now.
    pub fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let pending = self.gossip.iter().filter(|(_, items)| !items.is_empty());
        steps.extend(pending.map(|(&(from, to), _)| Step::Vote { from, to }));
        for (&wire, w) in &self.wires {
            let ends = [((wire.0, wire.1), false), (w.leader, true)];
            let arrives = |end: &((usize, u64), bool)| {
                let to = usize::from(end.1);
                self.lives(end.0) && w.open[to] && !w.flows[to].is_empty()
            };
            let ends = ends.into_iter().filter(arrives);
            steps.extend(ends.map(|(_, at_leader)| Step::Packets { wire, at_leader }));
        }
        for (s, server) in self.servers.iter().enumerate() {
            let Some(p) = &server.process else { continue };
            if !p.orders.is_empty() {
                steps.push(Step::Disk(s));
            }
            if p.wants.is_some_and(|(_, leader, _)| self.listens(leader)) {
                steps.push(Step::Connect { learner: s });
            }
        }
        let all_serve = self.live().all(|p| p.serves);
        if steps.is_empty() && !all_serve {
            steps.push(Step::Time);
        }
        for (s, server) in self.servers.iter().enumerate() {
            match &server.process {
                None => steps.push(Step::Restart(s)),
                Some(p) if p.leads && p.serves && self.writes > 0 => steps.push(Step::Write(s)),
                Some(_) => {}
            }
            if server.process.is_some() && self.crashes > 0 {
                steps.push(Step::Crash(s));
            }
        }
        if self.cuts > 0 {
            let whole = |(wire, w): &(&WireId, &Wire)| {
                w.open == [true; 2] && self.lives((wire.0, wire.1)) && self.lives(w.leader)
            };
            steps.extend(self.wires.iter().filter(whole).map(|(wire, _)| Step::Cut(*wire)));
        }
        steps
    }

    fn live(&self) -> impl Iterator<Item = &Process> {
        self.servers.iter().filter_map(|server| server.process.as_ref())
    }

    /// Whether this incarnation of a server does.
    fn lives(&self, (s, inc): (usize, u64)) -> bool {
        self.servers[s].process.is_some() && self.servers[s].inc == inc
    }

    fn listens(&self, s: usize) -> bool {
        self.servers[s].process.as_ref().is_some_and(|p| p.listens)
    }

    /// To whom a step happens.
    fn concerned(&self, step: Step) -> Vec<usize> {
        match step {
            Step::Vote { to, .. } => vec![to],
            Step::Packets { wire, at_leader: true } => vec![self.wires[&wire].leader.0],
            Step::Packets { wire, .. } => vec![wire.0],
            Step::Connect { learner } => {
                let wants = self.servers[learner].process.as_ref().and_then(|p| p.wants);
                vec![learner, wants.expect("a link that is to be made").1]
            }
            Step::Disk(s) | Step::Write(s) => vec![s],
            Step::Cut(wire) => vec![wire.0, self.wires[&wire].leader.0],
            // Others learn of a crash by messages, but who starts tells all.
            Step::Crash(s) => vec![s],
            Step::Restart(_) | Step::Time => (0..SERVERS).collect(),
        }
    }

    /// Names the state that a step leads to.
    pub fn state_after(&self, step: Step) -> u64 {
        let concerned = self.concerned(step);
        let histories = self.servers.iter().enumerate().map(|(s, server)| {
            if concerned.contains(&s) { after(server.history, step) } else { server.history }
        });
        let histories: Vec<u64> = histories.collect();
        after(0, histories)
    }

    pub fn take(&mut self, step: Step) {
        for s in self.concerned(step) {
            self.servers[s].history = after(self.servers[s].history, step);
        }
        match step {
            Step::Vote { from, to } => self.vote(from, to),
            Step::Packets { wire, at_leader } => self.packets(wire, at_leader),
            Step::Connect { learner } => self.connect(learner),
            Step::Disk(s) => self.disk(s),
            Step::Write(s) => {
                self.writes = self.writes.saturating_sub(1);
                self.write(s);
            }
            Step::Crash(s) => {
                self.crashes = self.crashes.saturating_sub(1);
                self.crash(s);
            }
            Step::Restart(s) => self.start(s),
            Step::Cut(wire) => {
                self.cuts -= 1;
                if let Some(w) = self.wires.remove(&wire) {
                    let closed = || LinkEvent::Closed { reason: "cut".into() };
                    self.event(wire.0, Event::Link { link: wire.2, event: closed() });
                    self.event(w.leader.0, Event::Link { link: w.link, event: closed() });
                }
            }
            Step::Time => self.pass_time(),
        }
        self.checks.check();
    }

    // ---- what happens ----------------------------------------------------------------------

    fn start(&mut self, s: usize) {
        let server = &mut self.servers[s];
        let (tree, boot, _) = boot::recover(&server.storage, true).expect("a server that starts");
        let last = boot.last_logged;
        self.checks.started(s, last);
        server.inc += 1;
        let StorageSettings { disk, layout, log, snapshot, .. } = server.storage.clone();
        let policy = SnapshotPolicy::new(1 << 40, 0, 0);
        let metrics = Arc::clone(&SHARED.metrics);
        server.process = Some(Process {
            node: Replica::new(settings(s), metrics, policy, boot),
            db: Arc::new(Db::new(tree, Watches::new(Seed::default()))),
            out: Outputs::new(1),
            worker: LogWorker::new(disk, layout, log, snapshot, last),
            orders: VecDeque::new(),
            listens: false,
            wants: None,
            inbox: VecDeque::new(),
            serves: false,
            leads: false,
            next_link: server.inc << 32,
        });
        self.act(s, |node, cx, out| node.start(cx, out));
        for other in (0..SERVERS).filter(|other| *other != s) {
            if self.servers[other].process.is_some() {
                // A new link takes the place of the old one.
                self.gossip.insert((s, other), VecDeque::new());
                self.gossip.insert((other, s), VecDeque::new());
                self.event(s, Event::PeerConnected { sid: other as i64 + 1 });
                self.event(other, Event::PeerConnected { sid: s as i64 + 1 });
            }
        }
    }

    fn crash(&mut self, s: usize) {
        self.servers[s].process = None;
        self.servers[s].disk.crash(Unsynced::Lost);
        for other in (0..SERVERS).filter(|other| *other != s) {
            self.gossip.insert((other, s), VecDeque::new());
            self.gossip.entry((s, other)).or_default().push_back(Gossip::Gone);
        }
        for (wire, w) in &mut self.wires {
            if wire.0 == s {
                w.flows[1].push_back(Item::End);
            } else if w.leader.0 == s {
                w.flows[0].push_back(Item::End);
            }
        }
    }

    fn pass_time(&mut self) {
        let due = |p: &Process| p.node.next_deadline().min(p.wants.map_or(i64::MAX, |w| w.2));
        let due = self.live().map(due).min().unwrap_or_default();
        self.now = self.now.max(due) + 1;
        for s in 0..SERVERS {
            let Some(p) = &mut self.servers[s].process else { continue };
            if let Some((link, ..)) = p.wants.take_if(|(.., until)| *until <= self.now) {
                let reason = "nobody listens".into();
                self.event(s, Event::LeaderUnreachable { link, reason });
            }
            self.event(s, Event::Tick);
        }
    }

    /// A client's handshake: the transaction is its session.
    fn write(&mut self, s: usize) {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout: 1 << 30,
            session_id: 0,
            passwd: None,
            read_only: None,
        };
        let addr = std::net::IpAddr::from([127, 0, 0, 1]);
        self.clients += 1;
        let conn = ConnId(self.clients);
        self.event(s, Event::Io(vec![IoEvent::Connect { conn, addr, request }]));
    }

    fn vote(&mut self, from: usize, to: usize) {
        let next = self.gossip.get_mut(&(from, to)).and_then(VecDeque::pop_front);
        let from = from as i64 + 1;
        self.event(
            to,
            match next.expect("a message") {
                Gossip::Vote(notification) => Event::Vote { from, notification },
                Gossip::Gone => Event::PeerDisconnected { sid: from },
            },
        );
    }

    fn connect(&mut self, learner: usize) {
        let inc = self.servers[learner].inc;
        let wants = self.servers[learner].process.as_mut().and_then(|p| p.wants.take());
        let (link, leader, _) = wants.expect("a link that is to be made");
        let p = self.servers[leader].process.as_mut().expect("a listener");
        p.next_link += 1;
        let theirs = p.next_link;
        let flows = [VecDeque::new(), VecDeque::new()];
        let there = (leader, self.servers[leader].inc);
        let wire = Wire { leader: there, link: theirs, flows, open: [true; 2] };
        self.wires.insert((learner, inc, link), wire);
        self.event(leader, Event::LearnerConnected { link: theirs });
        self.event(learner, Event::LeaderConnected { link });
    }

    fn packets(&mut self, wire: WireId, at_leader: bool) {
        let w = self.wires.get_mut(&wire).expect("a link");
        let (to, link) = if at_leader { (w.leader.0, w.link) } else { (wire.0, wire.2) };
        let event = match w.flows[usize::from(at_leader)].pop_front().expect("packets") {
            Item::Packets(bytes) => {
                let (mut reader, mut packets) = (Reader::new(&bytes), Vec::new());
                while !reader.is_empty() {
                    packets.push(QuorumPacket::read(&mut reader).expect("whole packets"));
                }
                LinkEvent::Packets(packets)
            }
            Item::Snapshot { zxid, bytes } => {
                let tree = snapshot::read_stream(&bytes[..], zxid, TreeOptions::default());
                LinkEvent::Snapshot { zxid, tree: Box::new(tree.expect("a snapshot")) }
            }
            Item::End => {
                self.wires.remove(&wire);
                LinkEvent::Closed { reason: "closed there".into() }
            }
        };
        self.event(to, Event::Link { link, event });
    }

    /// Carries out orders up to the first that is reported, and what is to be told then.
    fn disk(&mut self, s: usize) {
        let p = self.servers[s].process.as_mut().expect("a process");
        let mut done = None;
        let mut packets = Vec::new();
        while done.is_none() || matches!(p.orders.front(), Some(LogOrder::Send { .. })) {
            let Some(order) = p.orders.pop_front() else { break };
            match order {
                LogOrder::Do(command) => {
                    let mut reports = Vec::new();
                    self.checks.done(s, &command);
                    p.worker.execute(vec![command], &mut reports).expect("a disk that works");
                    done = reports.into_iter().find_map(|report| match report {
                        LogEvent::Durable(token) => Some(Event::LogDone { token }),
                        _ => None,
                    });
                }
                LogOrder::Send { link, bytes } => packets.push((link, bytes)),
                LogOrder::Reload => {
                    let recovered = boot::recover(&self.servers[s].storage, true);
                    let (tree, boot, _) = recovered.expect("what the disk has");
                    done = Some(Event::Reloaded { tree: Box::new(tree), recent: boot.recent });
                    break;
                }
            }
        }
        packets.into_iter().for_each(|(link, bytes)| self.send(s, link, Item::Packets(bytes)));
        if let Some(event) = done {
            self.event(s, event);
        }
    }

    // ---- the commit thread -----------------------------------------------------------------

    fn event(&mut self, s: usize, event: Event) {
        self.act(s, |node, cx, out| node.step(event, cx, out));
    }

    fn act(&mut self, s: usize, act: impl FnOnce(&mut Replica, Cx<'_>, &mut Outputs)) {
        let now = Now { mono: self.now, wall: WALL_START + self.now };
        let Some(p) = &mut self.servers[s].process else { return };
        let db = Arc::clone(&p.db);
        act(&mut p.node, Cx { db: &db.read(), now }, &mut p.out);
        p.node.end_batch(&mut p.out);
        self.deliver(s);
        while let Some(p) = self.servers[s].process.as_mut().filter(|p| p.node.has_ready()) {
            p.node.commit(&mut db.write(), now, &mut p.out);
            p.node.end_batch(&mut p.out);
            if p.serves {
                self.checks.serves(s, &db.read().tree);
            }
            self.deliver(s);
        }
        let process = self.servers[s].process.as_mut();
        if let Some(event) = process.and_then(|p| p.inbox.pop_front()) {
            self.event(s, event);
        }
    }

    fn deliver(&mut self, s: usize) {
        let Some(p) = &mut self.servers[s].process else { return };
        p.out.io.drain(|_, _| {});
        let orders = std::mem::take(&mut p.out.log);
        let links = std::mem::take(&mut p.out.links);
        let commands = std::mem::take(&mut p.out.commands);
        for order in &orders {
            if let LogOrder::Do(command) = order {
                self.checks.ordered(s, command);
            }
        }
        if self.lies {
            let is_send = |order: &LogOrder| matches!(order, LogOrder::Send { .. });
            let (early, orders): (Vec<_>, Vec<_>) = orders.into_iter().partition(is_send);
            p.orders.extend(orders);
            for order in early {
                let LogOrder::Send { link, bytes } = order else { continue };
                self.send(s, link, Item::Packets(bytes));
            }
        } else {
            p.orders.extend(orders);
        }
        for (link, commands) in links {
            commands.into_iter().for_each(|command| self.link(s, link, command));
        }
        commands.into_iter().for_each(|command| self.command(s, command));
    }

    fn post(&mut self, s: usize, event: Event) {
        let process = self.servers[s].process.as_mut();
        if let Some(p) = process {
            p.inbox.push_back(event);
        }
    }

    fn link(&mut self, s: usize, link: LinkId, command: LinkCommand) {
        match command {
            LinkCommand::Bytes(bytes) => self.send(s, link, Item::Packets(bytes)),
            LinkCommand::Transactions(txns) => {
                let committed = |(zxid, bytes)| {
                    let proposal = QuorumPacket::new(packet::PROPOSAL, zxid, bytes);
                    [proposal.to_bytes(), QuorumPacket::bare(packet::COMMIT, zxid).to_bytes()]
                };
                let bytes = txns.into_iter().flat_map(committed).flatten().collect();
                self.send(s, link, Item::Packets(bytes));
            }
            LinkCommand::Snapshot(tree) => {
                let mut bytes = Vec::new();
                snapshot::write_stream(&tree, &mut bytes).expect("into memory");
                self.send(s, link, Item::Snapshot { zxid: tree.last_zxid(), bytes });
            }
            // What is in memory is enough for so short a history.
            LinkCommand::SearchLog(_) => {
                let event = LinkEvent::LogSearched(None);
                self.post(s, Event::Link { link, event });
            }
            LinkCommand::LogRange { .. } => panic!("nothing was found on disk"),
            LinkCommand::Close => {
                let Some((w, end)) = self.wire_of(s, link) else { return };
                if std::mem::take(&mut w.open[end]) {
                    w.flows[1 - end].push_back(Item::End);
                    let event = LinkEvent::Closed { reason: "closed here".into() };
                    self.post(s, Event::Link { link, event });
                }
            }
        }
    }

    /// The link that a server knows by this number, and which end of it has the server.
    fn wire_of(&mut self, s: usize, link: LinkId) -> Option<(&mut Wire, usize)> {
        let inc = self.servers[s].inc;
        self.wires.iter_mut().find_map(|(wire, w)| {
            let ends = [*wire, (w.leader.0, w.leader.1, w.link)];
            let end = ends.into_iter().position(|end| end == (s, inc, link))?;
            Some((w, end))
        })
    }

    fn send(&mut self, s: usize, link: LinkId, item: Item) {
        if let Some((w, end)) = self.wire_of(s, link) {
            w.flows[1 - end].push_back(item);
        }
    }

    fn command(&mut self, s: usize, command: Command) {
        let inc = self.servers[s].inc;
        let Some(p) = &mut self.servers[s].process else { return };
        match command {
            Command::ListenForLearners(port) => p.listens = port.is_some(),
            Command::ConnectLeader { link, addresses } => {
                let number = addresses[0].host.rsplit('.').next().and_then(|n| n.parse().ok());
                let leader: usize = number.expect("a server's host");
                p.wants = Some((link, leader - 1, self.now + PATIENCE_MS));
            }
            Command::SendVote { to, notification } => {
                let to = to as usize - 1;
                if self.servers[to].process.is_some() {
                    let link = self.gossip.entry((s, to)).or_default();
                    link.push_back(Gossip::Vote(notification));
                }
            }
            Command::Report(report) => {
                p.serves = !report.mode.is_empty();
                let led = std::mem::replace(&mut p.leads, report.mode == "leader");
                if p.leads && !led {
                    let db = Arc::clone(&p.db);
                    self.checks.leads(s, inc, &db.read().tree);
                }
            }
            Command::TakeSnapshot(tree) => {
                let zxid = tree.last_zxid();
                self.post(s, Event::SnapshotDone { zxid });
            }
            _ => {}
        }
    }
}
