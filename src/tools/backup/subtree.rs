//! `ironkeeper restore --path`: reads the live subtree, plans the writes that differ from the
//! source, and pipelines them through one session, which keeps their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::time::Duration;
use std::{iter, thread};

use super::error::{Error, Result};
use super::plan::{Exception, Live, Plan, Policy, Tally, Write};
use super::source::{Loaded, Source};
use super::store::load_options;
use crate::admin::Json;
use crate::client::multi::{self, Op};
use crate::client::{self, Reply, Ticket};
use crate::tools::remote::pipeline::{self, decode, is_disconnection, multi_failure};
use crate::tools::remote::{self, Kind, Progress, Remote, Report, Session, printable, progress};
use crate::tree::{DataTree, EphemeralKind, NodeId, Values, ttl_of};
use crate::wire::proto::{
    AclResponse, CreateRequest, CreateTtlRequest, GetDataResponse, MultiHeader, PathRequest,
    ReadRequest, SetAclRequest, SetDataRequest,
};
use crate::wire::{Acl, CreateMode, ErrorCode, Record, code};

/// The steps by which all sequence counters together may be advanced.
const MAX_ADVANCE: u64 = 10_000_000;
/// The size of a multi that advances a counter, and of one of its steps without the two paths.
const MULTI_BYTES: usize = 64 << 10;
const STEP_BYTES: usize = 64;
/// The child that such a multi creates and deletes. No client can read it.
const PLACEHOLDER: &str = "ironkeeper-restore";
/// How often to plan again after a lost connection or a concurrent change.
const ATTEMPTS: usize = 5;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The number of writes of each kind.
#[derive(Debug, Default)]
struct Counts {
    created: usize,
    data: usize,
    acls: usize,
    steps: usize,
}

impl Counts {
    fn add(&mut self, write: Write) {
        match write {
            Write::Create { .. } | Write::CreateMarked => self.created += 1,
            Write::SetData { .. } => self.data += 1,
            Write::SetAcl { .. } => self.acls += 1,
            Write::Advance(steps) => self.steps += steps as usize,
        }
    }
}

/// The znodes whose request has failed, by error code.
type Failures = BTreeMap<i32, Tally>;

pub(super) fn run(remote: &Remote, source: &Source, path: &str, policy: Policy) -> Result<Report> {
    let loaded = source.load(load_options(&Values::Around(path.into())))?;
    let dry_run = policy.is_dry_run;
    let tree = &loaded.tree;
    let top = tree.lookup(path).filter(|id| tree.node(*id).kind() != EphemeralKind::Normal);
    let top = top.ok_or_else(|| Error::NoSuchPath(path.into(), tree.last_zxid()))?;
    let (mut counts, mut zxid_before, mut attempt) = (Counts::default(), None, 0);
    let mut session = remote.session()?;
    loop {
        attempt += 1;
        let writer = Writer { client: &session, tree };
        let (mut plan, mut failures) = (Plan::new(tree, top, policy), Failures::new());
        let zxid = writer.read_live(&mut plan, &mut failures);
        if failures.is_empty() {
            check_limit(&plan)?;
            zxid_before.get_or_insert(zxid);
            announce_overwrites(&plan, zxid);
            match dry_run {
                true => plan.writes().for_each(|(_, write)| counts.add(write)),
                false => writer.write(&plan, &mut counts, &mut failures),
            }
        }
        if failures.is_empty() {
            let outcome = Outcome { loaded: &loaded, path, counts, plan, zxid_before, dry_run };
            return outcome.report();
        }
        if attempt == ATTEMPTS || !failures.keys().all(|code| is_transient(*code)) {
            return Err(failure(&failures, &counts));
        }
        progress("Retrying after a lost connection or a concurrent change");
        thread::sleep(RETRY_INTERVAL);
        session = remote.session().map_err(|error| {
            progress(error);
            failure(&failures, &counts)
        })?;
    }
}

/// Comes before the writes, so that an interrupted restore can be undone too.
fn announce_overwrites(plan: &Plan<'_>, zxid: i64) {
    if plan.overwritten.count > 0 {
        let znodes = describe(&plan.overwritten);
        progress(format_args!("Existing znodes to overwrite, as of zxid {zxid:#x}: {znodes}"));
    }
}

fn check_limit(plan: &Plan<'_>) -> Result<()> {
    let steps = || {
        plan.writes().filter_map(|(id, write)| match write {
            Write::Advance(steps) => Some((u64::from(steps), id)),
            _ => None,
        })
    };
    let total = steps().map(|(steps, _)| steps).sum();
    steps().max().filter(|_| total > MAX_ADVANCE).map_or(Ok(()), |(_, id)| {
        Err(Error::CounterLimit { path: plan.tree.path_of(id), total, limit: MAX_ADVANCE })
    })
}

fn is_transient(code: i32) -> bool {
    let races = [ErrorCode::NoNode, ErrorCode::NodeExists, ErrorCode::BadVersion];
    is_disconnection(code) || races.iter().any(|race| race.code() == code)
}

fn failure(failures: &Failures, counts: &Counts) -> Error {
    let Counts { created, data, acls, .. } = counts;
    let mut text = format!("Restore incomplete after {} writes:", created + data + acls);
    for (code, tally) in failures {
        _ = write!(text, "\n  {}: {}", client::error::text(*code), describe(tally));
    }
    let has = |error: ErrorCode| failures.contains_key(&error.code());
    let (kind, remedy) = if has(ErrorCode::NoAuth) {
        (Kind::NotAuthorized, "Authenticate as a superuser")
    } else if failures.keys().any(|code| is_disconnection(*code)) {
        (Kind::Unreachable, "Check the ensemble, and that jute.maxbuffer allows these znodes")
    } else if has(ErrorCode::Unimplemented) {
        (Kind::Failed, "Set extendedTypesEnabled=true for TTL znodes")
    } else {
        (Kind::Failed, "Remove the cause, such as a quota or a client that changes the subtree")
    };
    Error::Remote(remote::Error::new(kind, format!("{text}\n{remedy}, and run the command again")))
}

fn describe(Tally { count, paths }: &Tally) -> String {
    let more = if *count > paths.len() { ", ..." } else { "" };
    format!("{count} ({}{more})", printable(&paths.join(", ")))
}

/// Sends the requests for the znodes of a source tree.
struct Writer<'a> {
    client: &'a Session,
    tree: &'a DataTree,
}

impl Writer<'_> {
    /// Visits the subtree level by level, and reads the znodes whose parent exists. Returns the
    /// ensemble's zxid.
    fn read_live(&self, plan: &mut Plan<'_>, failures: &mut Failures) -> i64 {
        let root = PathRequest { path: "/".into() };
        let synced = self.client.reply(self.client.submit(code::SYNC, |out| root.write(out)));
        let (mut level, mut absent) = (vec![self.tree.root()], VecDeque::new());
        let (mut count, mut reading) = (0, Progress::start());
        while !level.is_empty() && failures.is_empty() {
            let items = std::mem::take(&mut level).into_iter().map(|id| (id, plan.is_ancestor(id)));
            let items: Vec<_> = items.collect();
            let submit = |(id, is_ancestor)| self.submit_reads(id, is_ancestor);
            pipeline::run(items.into_iter(), submit, |(id, _), tickets| {
                match self.finish_reads(tickets) {
                    Ok(live) => level.extend(plan.visit(id, Some(&live))),
                    Err(code) if code == ErrorCode::NoNode.code() => absent.push_back(id),
                    Err(code) => failures.entry(code).or_default().add(|| self.tree.path_of(id)),
                }
                count += 1;
                reading.update(format_args!("Compared {count} znodes"));
                !failures.keys().any(|code| is_disconnection(*code))
            });
        }
        while let Some(id) = absent.pop_front() {
            absent.extend(plan.visit(id, None));
        }
        synced.zxid
    }

    /// Only the stat of an ancestor matters, and its data need not be readable.
    fn submit_reads(&self, id: NodeId, is_ancestor: bool) -> ((Ticket, Option<Ticket>), usize) {
        let read = ReadRequest { path: self.tree.path_of(id), watch: false };
        if is_ancestor {
            return ((self.client.submit(code::EXISTS, |out| read.write(out)), None), 0);
        }
        let data = self.client.submit(code::GET_DATA, |out| read.write(out));
        let acl =
            self.client.submit(code::GET_ACL, |out| PathRequest { path: read.path }.write(out));
        ((data, Some(acl)), self.tree.node(id).data_len())
    }

    fn finish_reads(&self, tickets: (Ticket, Option<Ticket>)) -> std::result::Result<Live, i32> {
        let (first, Some(second)) = tickets else {
            return Ok(Live {
                data: None,
                acl: Vec::new(),
                stat: decode(&self.client.reply(tickets.0))?,
            });
        };
        let GetDataResponse { data, stat } = decode(&self.client.reply(first))?;
        let AclResponse { acl, .. } = decode(&self.client.reply(second))?;
        Ok(Live { data, acl, stat })
    }

    fn write(&self, plan: &Plan<'_>, counts: &mut Counts, failures: &mut Failures) {
        let writes = || plan.writes().flat_map(|(id, write)| self.split(id, write));
        let (total, mut done, mut writing) = (writes().count(), 0, Progress::start());
        let submit = |(id, write)| self.submit_write(id, write);
        let mut writes = writes().peekable();
        let must_plan_again =
            |code: &i32| is_disconnection(*code) || *code == ErrorCode::NodeExists.code();
        while writes.peek().is_some() && !failures.keys().any(must_plan_again) {
            let mut created = BTreeSet::new();
            let batch = iter::from_fn(|| writes.next_if(|it| self.joins_batch(&mut created, *it)));
            pipeline::run(batch, submit, |(id, write), ticket| {
                let code = self.finish_write(id, write, ticket);
                match code {
                    0 => counts.add(write),
                    _ => failures.entry(code).or_default().add(|| self.tree.path_of(id)),
                }
                done += 1;
                writing.update(format_args!("Sent {done} of {total} writes"));
                !is_disconnection(code)
            });
        }
    }

    fn submit_write(&self, id: NodeId, write: Write) -> (Ticket, usize) {
        let (op, body) = self.request(id, write);
        (self.client.submit(op, |out| out.extend_from_slice(&body)), body.len())
    }

    /// Returns the error code. A caller who may not mark a znode creates it without the mark, and
    /// then repeats the advances that were sent before it existed.
    fn finish_write(&self, id: NodeId, write: Write, ticket: Ticket) -> i32 {
        let code = error_of(write, &self.client.reply(ticket));
        let again = match write {
            Write::CreateMarked if code == ErrorCode::NoAuth.code() => {
                Write::Create { has_data: true }
            }
            Write::Advance(_) if code == ErrorCode::NoNode.code() => write,
            _ => return code,
        };
        error_of(again, &self.client.reply(self.submit_write(id, again).0))
    }

    /// Children and data wait until their znode's creation has succeeded: a client may have taken
    /// the path since it was read. `created` collects the znodes that the batch creates.
    fn joins_batch(&self, created: &mut BTreeSet<NodeId>, (id, write): (NodeId, Write)) -> bool {
        match write {
            Write::Create { .. } | Write::CreateMarked => {
                created.insert(id);
                self.tree.node(id).parent().is_none_or(|parent| !created.contains(&parent))
            }
            Write::SetData { .. } => !created.contains(&id),
            Write::SetAcl { .. } | Write::Advance(_) => true,
        }
    }

    /// Splits an advance into multis of a bounded size.
    fn split(&self, id: NodeId, write: Write) -> impl Iterator<Item = (NodeId, Write)> + use<> {
        let (mut left, size) = match write {
            Write::Advance(steps) => {
                let step_bytes = STEP_BYTES + 2 * self.placeholder(id).len();
                (steps, (MULTI_BYTES / step_bytes).max(1) as u32)
            }
            _ => (1, 1),
        };
        iter::from_fn(move || {
            let steps = Some(left.min(size)).filter(|steps| *steps > 0)?;
            left -= steps;
            Some((id, if let Write::Advance(_) = write { Write::Advance(steps) } else { write }))
        })
    }

    fn placeholder(&self, parent: NodeId) -> String {
        format!("{}/{PLACEHOLDER}", self.tree.path_of(parent).trim_end_matches('/'))
    }

    /// The op code and body of a write.
    fn request(&self, id: NodeId, write: Write) -> (i32, Vec<u8>) {
        let (node, path) = (self.tree.node(id), self.tree.path_of(id));
        let (data, acl) =
            (|| node.data().map(Box::from), Some(self.tree.acl(node.acl_id()).to_vec()));
        match write {
            Write::Create { has_data } => {
                let data = data().filter(|_| has_data);
                if node.kind() == EphemeralKind::Ttl {
                    let flags = CreateMode::PersistentWithTtl as i32;
                    let ttl = ttl_of(node.persisted().ephemeral_owner);
                    return (
                        code::CREATE_TTL,
                        CreateTtlRequest { path, data, acl, flags, ttl }.to_bytes(),
                    );
                }
                let (op, mode) = match node.kind() {
                    EphemeralKind::Container => (code::CREATE_CONTAINER, CreateMode::Container),
                    _ => (code::CREATE, CreateMode::Persistent),
                };
                (op, CreateRequest { path, data, acl, flags: mode as i32 }.to_bytes())
            }
            Write::CreateMarked => {
                let mut body = Vec::new();
                for part in [Write::Create { has_data: false }, Write::SetData { version: 0 }] {
                    let (op, request) = self.request(id, part);
                    MultiHeader { op, done: false, err: -1 }.write(&mut body);
                    body.extend(request);
                }
                multi::put(&[], &mut body);
                (code::MULTI, body)
            }
            Write::SetData { version } => {
                (code::SET_DATA, SetDataRequest { path, data: data(), version }.to_bytes())
            }
            Write::SetAcl { version } => {
                (code::SET_ACL, SetAclRequest { path, acl, version }.to_bytes())
            }
            Write::Advance(steps) => {
                let (path, acl) = (self.placeholder(id), Some(Acl::open_unsafe()));
                let flags = CreateMode::Persistent as i32;
                let create =
                    Op::Create(CreateRequest { path: path.clone(), data: None, acl, flags });
                let step = [create, Op::Delete { path, version: -1 }];
                let ops: Vec<Op> = iter::repeat_n(step, steps as usize).flatten().collect();
                let mut body = Vec::new();
                multi::put(&ops, &mut body);
                (code::MULTI, body)
            }
        }
    }
}

/// A multi reports its error in the result of the operation that has failed.
fn error_of(write: Write, reply: &Reply) -> i32 {
    match write {
        Write::Advance(_) | Write::CreateMarked => multi_failure(reply).map_or(0, |(_, code)| code),
        _ => reply.err,
    }
}

/// A restore whose writes have all succeeded, or a dry run.
struct Outcome<'a> {
    loaded: &'a Loaded,
    path: &'a str,
    counts: Counts,
    plan: Plan<'a>,
    /// The ensemble's zxid before the first write.
    zxid_before: Option<i64>,
    dry_run: bool,
}

impl Outcome<'_> {
    fn report(self) -> Result<Report> {
        let Self { loaded, path, counts, plan, zxid_before, dry_run } = self;
        let Counts { created, data, acls, steps } = counts;
        let verb = if dry_run { "Dry run: would restore" } else { "Restored" };
        let mut text = format!(
            "{verb} {path} as of {}\nZnodes created: {created}, data set: {data}, \
             ACLs set: {acls}, sequence counter steps: {steps}\n{}",
            loaded.describe(),
            loaded.describe_source()
        );
        if created + data + acls > 0 {
            text += "Not preserved: the zxids, times and versions of the written znodes\n";
        }
        let zxid_before = format!("{:#x}", zxid_before.unwrap_or(0));
        if data + acls > 0 && !dry_run {
            _ = writeln!(text, "The previous data and ACLs are those of zxid {zxid_before}");
        }
        let mut exceptions = Vec::new();
        for (exception, tally) in &plan.exceptions {
            let (key, label) = names(*exception);
            _ = writeln!(text, "{label}: {}", describe(tally));
            let paths = Json::list(tally.paths.iter().map(String::as_str));
            exceptions.push((key, Json::object([("count", tally.count.into()), ("paths", paths)])));
        }
        if plan.exceptions.contains_key(&Exception::Conflict) && !dry_run {
            let remedy = "Restore incomplete: delete the conflicting znodes, and run it again";
            return Err(remote::Error::failed(text + remedy).into());
        }
        let fields = [
            ("dry_run", dry_run.into()),
            ("path", path.into()),
            ("created", created.into()),
            ("data_set", data.into()),
            ("acls_set", acls.into()),
            ("counter_steps", steps.into()),
            ("zxid_before", zxid_before.into()),
            ("exceptions", Json::object(exceptions)),
        ];
        Ok(Report::new(text, Json::object(loaded.json_fields().into_iter().chain(fields))))
    }
}

/// The key in JSON and the label in text.
fn names(exception: Exception) -> (&'static str, &'static str) {
    match exception {
        Exception::Ephemeral => ("ephemeral", "Ephemeral znodes, not restored"),
        Exception::Ttl => ("ttl", "TTL znodes, whose lifetime starts again"),
        Exception::Counter => ("counter", "Sequence counters, lower than before"),
        Exception::Kept => ("kept", "Existing znodes that differ, unchanged"),
        Exception::HiddenAcl => {
            ("hidden_acl", "ACLs that cannot be compared without ADMIN permission")
        }
        Exception::Conflict => {
            ("conflict", "Conflicts with an ephemeral or a new sequential znode, not restored")
        }
    }
}
