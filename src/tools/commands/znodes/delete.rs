//! `ironkeeper delete`.
//!
//! A subtree is walked twice: to check the permissions before the first deletion, and to delete.
//! A znode is deleted only as it was when the command connected, so the command ends even while
//! clients write. Three checks ensure that:
//!
//! - The walk does not choose a znode whose data has a later zxid.
//! - Each batch reads its stats again before every attempt. That finds a znode that was deleted and
//!   created again, also after an attempt whose reply was lost.
//! - The server rejects the batch if a znode has another version, or a child.
//!
//! A Java server that was seeded with another one's snapshot has znodes with later zxids than its
//! own. Those prove that its zxids went back, and that whatever is no younger than they are was
//! inherited too, even if the server passes its zxid while the command runs.

mod selection;

use std::collections::{BTreeMap, HashMap};
use std::mem;

use super::walk::{Scope, Visit, Walk, Znode};
use crate::admin::Json;
use crate::base::duration::parse_duration;
use crate::base::sys;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::client;
use crate::client::multi::Op;
use crate::tools::console::listing::Listing;
use crate::tools::console::output::{Progress, Report};
use crate::tools::operations::subtree::tree_client::{
    Absent, BATCH_OPERATIONS, Commit, Request, TreeClient, never_applied,
};
use crate::tools::operations::subtree::{acl, paths};
use crate::tools::remote::pipeline::multi_failure;
use crate::tools::remote::{self, DRY_RUN, Error, Result};
use crate::wire::proto::{AclResponse, Children2Response};
use crate::wire::{ErrorCode, Stat, code, perms};
pub(super) use selection::Filter;
use selection::{Chosen, Selection};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "delete",
    summary: "delete a znode or a subtree",
    forms: &["PATH [OPTIONS]"],
    examples: &[
        "ironkeeper delete /app/old --recursive",
        "ironkeeper delete /app/locks --recursive --empty --older-than 7d --dry-run",
    ],
    description: "\
Deletes a znode. One that does not exist is not an error. Refuses /, /zookeeper
and the znodes below /zookeeper. With --recursive, it stops at a znode that a
client writes or creates while the command runs.

With --empty or --older-than, it deletes only the znodes that match, including
PATH. Ephemeral znodes stay, as do those that a client changes meanwhile, and the
ancestors of every znode that stays. --dry-run then lists the chosen znodes.",
    options: &[
        Opt::flag("R", "recursive", "also delete the znodes below PATH"),
        Opt::flag("", "empty", "only znodes without data"),
        Opt::value("", "older-than", "DURATION", "only znodes not written for this long, as in 7d"),
        DRY_RUN,
    ],
    run: |arguments| remote::run_listing(arguments, delete),
    ..remote::COMMAND
};

/// What a delete adds to its path in a multi, at most.
const OPERATION_BYTES: usize = 32;

fn delete(arguments: &Arguments, listing: &mut Listing) -> Result<Report> {
    // "/$NAME" with an empty variable must not delete a whole chroot either.
    if arguments.operands == ["/"] {
        return Err(Error::refused("Refusing to delete /. Name one of its children"));
    }
    let path = &remote::path_operand(arguments)?;
    if paths::is_within(path, paths::SYSTEM) {
        return Err(Error::refused("Refusing to delete in /zookeeper, which the servers use"));
    }
    let filter = filter(arguments)?;
    let is_dry_run = arguments.has(DRY_RUN.long);
    let client = &mut TreeClient::open(arguments)?;
    if is_dry_run && filter.is_set() {
        listing.begin("znodes", "");
    }
    let (found, count) = if arguments.has("recursive") {
        let list = |path: &str| {
            listing.add(path, || path.into());
            !listing.is_closed()
        };
        let survey = survey(client, path, filter, &mut |_| Ok(false), list)?;
        let count =
            if is_dry_run { survey.chosen } else { survey.delete(client, &mut |_| Ok(false))? };
        (survey.found, count)
    } else {
        let count = delete_leaf(client, path, is_dry_run)?;
        (count, count)
    };
    let verb = if is_dry_run { "Would delete" } else { "Deleted" };
    let text = match found {
        0 => format!("{path} does not exist: nothing to do"),
        _ if filter.is_set() => format!("{verb} {count} of {found} znodes in {path}"),
        _ => format!("{verb} {path} (znodes: {count})"),
    };
    Ok(Report::new(text, Json::object([("deleted", count.into()), ("dry_run", is_dry_run.into())])))
}

fn filter(arguments: &Arguments) -> std::result::Result<Filter, UsageError> {
    let written_before = arguments.value("older-than").map(|text| {
        let invalid = UsageError::invalid("--older-than", &text, "expected a duration such as 7d");
        parse_duration(&text).map(|age| sys::wall_clock_ms() - age).ok_or(invalid)
    });
    let filter = Filter {
        only_empty: arguments.has("empty"),
        written_before: written_before.transpose()?,
        only_persistent: false,
    };
    if filter.is_set() && !arguments.has("recursive") {
        return Err(UsageError::Other("--empty and --older-than require --recursive".into()));
    }
    Ok(filter)
}

fn delete_leaf(client: &mut TreeClient, path: &str, is_dry_run: bool) -> Result<usize> {
    // The server would audit the deletion of a missing znode as an error. A dry run still checks
    // the permission.
    let is_missing = client.read_one::<Stat>(code::EXISTS, path)?.err() == Some(Absent::Missing);
    let outcome = if is_dry_run || is_missing {
        try_deletions(client, &[path], -1)?.remove(0)
    } else {
        client.session.delete(path, -1)
    };
    match outcome {
        Ok(()) => Ok(usize::from(!is_missing)),
        Err(error) if error.is(ErrorCode::NoNode) => Ok(0),
        Err(error) if error.is(ErrorCode::NotEmpty) => {
            Err(Error::refused(format!("{path} has children. Pass --recursive to delete them")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Lets the server check each deletion, in a multi that is never applied.
fn try_deletions(
    client: &mut TreeClient,
    paths: &[&str],
    version: i32,
) -> Result<Vec<client::Result<()>>> {
    let operations = |path: &str| [Op::Delete { path: path.into(), version }, never_applied()];
    let requests = Vec::from_iter(paths.iter().map(|path| Request::multi(path, &operations(path))));
    let outcome = |(reply, path): (_, &&str)| match multi_failure(&reply) {
        Some((0, code)) => Err(client::Error::new(code, path)),
        _ => Ok(()),
    };
    Ok(client.send_all(&requests)?.into_iter().zip(paths).map(outcome).collect())
}

/// Gets each path in the order of a walk, and returns whether that znode must stay.
pub(super) type Spares<'a> = &'a mut dyn FnMut(&str) -> Result<bool>;

/// One walk of the subtree.
struct Chooser<'a> {
    walk: Walk,
    filter: Filter,
    spares: Spares<'a>,
    selection: Selection,
    visited: usize,
    progress: Progress,
    /// The latest modification time of a znode whose zxid the ensemble has yet to reach.
    inherited_until: i64,
    /// The last modified of the znodes that seemed to have changed, and its time.
    last_change: Option<(i64, String)>,
}

impl<'a> Chooser<'a> {
    fn new(top: &str, filter: Filter, spares: Spares<'a>, inherited_until: i64) -> Self {
        Self {
            walk: Walk::new(top, Scope::Stats),
            filter,
            spares,
            selection: Selection::default(),
            visited: 0,
            progress: Progress::on_terminal(),
            inherited_until,
            last_change: None,
        }
    }

    /// Empty at the end. `step` names the walk in progress reports.
    fn next_batch(&mut self, client: &mut TreeClient, step: &str) -> Result<Vec<Chosen>> {
        while self.selection.chosen.len() < BATCH_OPERATIONS {
            let Znode { path, stat, .. } = match self.walk.next(client)? {
                Some(Visit::Readable(znode)) => *znode,
                Some(Visit::Denied(path)) if (self.spares)(&path)? => continue,
                Some(Visit::Denied(path)) => return Err(Absent::Denied.error(&path)),
                None => {
                    self.selection.finish();
                    break;
                }
            };
            if client.is_ahead(stat.mzxid) {
                self.inherited_until = self.inherited_until.max(stat.mtime);
            }
            let is_changed = client.is_recent(stat.mzxid) && stat.mtime > self.inherited_until;
            if is_changed {
                self.last_change = self.last_change.take().max(Some((stat.mtime, path.clone())));
            }
            // The walk reads a znode before any of its children is deleted.
            let is_in_use = self.filter.is_set() && client.is_recent(stat.pzxid);
            let is_admitted =
                !(self.spares)(&path)? && !is_changed && !is_in_use && self.filter.admits(&stat);
            self.selection.visit(path, stat, is_admitted);
            self.visited += 1;
            self.progress.update(format_args!("{step}: {} znodes visited", self.visited));
        }
        Ok(mem::take(&mut self.selection.chosen))
    }

    /// Only a complete walk has shown what is inherited.
    fn check_changes(&self) -> Result<()> {
        match &self.last_change {
            Some((time, path)) if *time > self.inherited_until => {
                tolerate_change(self.filter, path)
            }
            _ => Ok(()),
        }
    }
}

/// A cleanup runs beside the application, and leaves it what it uses. A deletion of everything
/// cannot succeed if anything stays.
fn tolerate_change(filter: Filter, path: &str) -> Result<()> {
    if filter.is_set() {
        Ok(())
    } else {
        Err(Error::failed(format!("a client has changed {path}. Stop it, and try again")))
    }
}

/// The result of the first walk.
pub(super) struct Survey<'a> {
    top: &'a str,
    filter: Filter,
    inherited_until: i64,
    found: usize,
    pub chosen: usize,
}

/// The first walk. `list` gets each chosen path, and returns whether to go on.
pub(super) fn survey<'a>(
    client: &mut TreeClient,
    top: &'a str,
    filter: Filter,
    spares: Spares<'_>,
    mut list: impl FnMut(&str) -> bool,
) -> Result<Survey<'a>> {
    let nothing_deleted = |error: Error| error.context("Deleted nothing");
    let mut chooser = Chooser::new(top, filter, spares, i64::MIN);
    let mut chosen = 0;
    loop {
        let batch = chooser.next_batch(client, "Checking").map_err(nothing_deleted)?;
        check_leaves_are_readable(client, &batch).map_err(nothing_deleted)?;
        check_permissions(client, &batch).map_err(nothing_deleted)?;
        chosen += batch.len();
        if batch.is_empty() || !batch.iter().all(|znode| list(client.shown(&znode.path))) {
            break;
        }
    }
    chooser.check_changes().map_err(nothing_deleted)?;
    let Chooser { visited: found, inherited_until, .. } = chooser;
    Ok(Survey { top, filter, inherited_until, found, chosen })
}

/// A walk reads only the stat of a leaf, which older servers return whatever its ACL is.
fn check_leaves_are_readable(client: &mut TreeClient, batch: &[Chosen]) -> Result<()> {
    let leaves = batch.iter().filter(|it| it.stat.num_children == 0).map(|it| it.path.as_str());
    let lists = client.read::<Children2Response>(code::GET_CHILDREN2, leaves.clone())?;
    let denied = leaves.zip(lists).find(|(_, list)| matches!(list, Err(Absent::Denied)));
    denied.map_or(Ok(()), |(path, _)| Err(Absent::Denied.error(path)))
}

/// The permission is in the parent's ACL. Since every try is a transaction, one is made for each
/// distinct ACL that does not allow anyone to delete, and for each that cannot be read.
fn check_permissions(client: &mut TreeClient, batch: &[Chosen]) -> Result<()> {
    let children = batch.iter().filter_map(|it| Some((paths::parent(&it.path)?, it.path.as_str())));
    let child_by_parent: BTreeMap<&str, &str> = children.collect();
    let acls = client.read::<AclResponse>(code::GET_ACL, child_by_parent.keys().copied())?;
    let mut child_by_acl = HashMap::new();
    let mut samples = Vec::new();
    for (child, live) in child_by_parent.into_values().zip(acls) {
        match live {
            Ok(live) if acl::of_anyone(&live.acl) & perms::DELETE != 0 => {}
            Ok(live) if !acl::is_masked(&live.acl) => _ = child_by_acl.insert(live.acl, child),
            _ => samples.push(child),
        }
    }
    samples.extend(child_by_acl.into_values());
    // The wrong version ends the multi before its invalid operation, which the server would log.
    for outcome in try_deletions(client, &samples, i32::MIN)? {
        match outcome {
            Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NoNode) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

impl Survey<'_> {
    /// The second walk. Returns the number of deleted znodes.
    pub fn delete(&self, client: &mut TreeClient, spares: Spares<'_>) -> Result<usize> {
        let Self { top, filter, inherited_until, chosen, .. } = *self;
        if chosen == 0 {
            return Ok(0);
        }
        let mut deleter = Deleter { filter, queue: Vec::new(), in_doubt: 0, deleted: 0 };
        let outcome = deleter.run(client, Chooser::new(top, filter, spares, inherited_until));
        let Deleter { deleted, in_doubt, .. } = deleter;
        let doubt =
            if in_doubt > 0 { format!(", and perhaps {in_doubt} more") } else { String::new() };
        let context = format!("Deleted only {deleted} of {chosen} znodes{doubt}");
        outcome.map(|()| deleted).map_err(|error| error.context(context))
    }
}

struct Deleter {
    filter: Filter,
    /// Children before their parents.
    queue: Vec<Chosen>,
    /// So many at the front of the queue were in a multi whose reply was lost.
    in_doubt: usize,
    deleted: usize,
}

impl Deleter {
    fn run(&mut self, client: &mut TreeClient, mut chooser: Chooser<'_>) -> Result<()> {
        loop {
            self.queue = chooser.next_batch(client, "Deleting")?;
            chooser.check_changes()?;
            if self.queue.is_empty() {
                return Ok(());
            }
            while !self.queue.is_empty() {
                self.attempt(client)?;
            }
        }
    }

    /// Sends one multi for the front of the queue.
    fn attempt(&mut self, client: &mut TreeClient) -> Result<()> {
        let sizes = self.queue.iter().map(|it| it.path.len() + OPERATION_BYTES);
        let len = self.revalidate(client, client.batch_len(sizes))?;
        let operations = self.queue[..len].iter().map(|Chosen { path, stat }| {
            (path.as_str(), Op::Delete { path: path.clone(), version: stat.version })
        });
        let earlier_doubt = self.in_doubt;
        self.in_doubt = earlier_doubt.max(len);
        match client.commit(operations.collect())? {
            Commit::Unknown => {}
            Commit::Applied => {
                self.queue.drain(..len);
                self.deleted += len;
                self.in_doubt -= len;
            }
            Commit::Failed(index, error) => {
                self.in_doubt = earlier_doubt;
                if error.is(ErrorCode::NoNode) {
                    self.remove_gone(index);
                } else if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NotEmpty) {
                    self.keep(index)?;
                } else {
                    return Err(error.into());
                }
            }
        }
        Ok(())
    }

    /// Removes those of the first `len` znodes that are no longer what was chosen. Returns how many
    /// of them remain.
    fn revalidate(&mut self, client: &mut TreeClient, len: usize) -> Result<usize> {
        let paths = self.queue[..len].iter().map(|it| it.path.as_str());
        let stats = client.read::<Stat>(code::EXISTS, paths)?;
        let unread = self.queue.split_off(len);
        // From the end, so that a removal moves only znodes that have been checked.
        for (index, live) in stats.iter().enumerate().rev() {
            match live {
                Ok(stat) if self.filter.still_admits(&self.queue[index].stat, stat) => {}
                Err(Absent::Missing) => self.remove_gone(index),
                _ => self.keep(index)?,
            }
        }
        let remaining = self.queue.len();
        self.queue.extend(unread);
        Ok(remaining)
    }

    fn remove_gone(&mut self, index: usize) {
        self.deleted += usize::from(index < self.in_doubt);
        self.remove(index);
    }

    /// Gives up a znode and its ancestors, which follow it. Those in later batches fail there.
    fn keep(&mut self, index: usize) -> Result<()> {
        let path = self.queue[index].path.clone();
        tolerate_change(self.filter, &path)?;
        for index in (index..self.queue.len()).rev() {
            if paths::is_within(&path, &self.queue[index].path) {
                self.remove(index);
            }
        }
        Ok(())
    }

    fn remove(&mut self, index: usize) {
        self.queue.remove(index);
        self.in_doubt -= usize::from(index < self.in_doubt);
    }
}
