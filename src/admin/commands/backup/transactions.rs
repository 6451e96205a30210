//! The `transactions` command, from which `ironkeeper backup` continues a backup: the committed
//! transactions after a zxid, in the log format, and the digest that they lead to.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{iter, thread};

use super::clearance::{Clearances, Reader, Refusal};
use crate::admin::access;
use crate::admin::facts::AdminContext;
use crate::admin::http::{Content, Response};
use crate::admin::words::NOT_SERVING;
use crate::replica::driver::Input;
use crate::storage::log_range::LogRange;
use crate::storage::log_reader::{Bookmark, HEADER, RawTxn, log_files};
use crate::storage::{Layout, RealDisk, SnapshotFile, StorageError, committed, snap_store};
use crate::tree::{FrozenTree, node_digest};
use crate::wire::{Acl, Id, parse_zxid};

/// How long the log of a follower may lag behind the commits that it has applied.
const LOG_LAG: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The value of the header `gap` if the logs have had a znode that the caller may not copy.
pub(crate) const GAP_DENIED: &str = "denied";

/// Bounds the size of the header `ranges`.
const MAX_RANGES: usize = 1_000;

/// Enough for several backups that follow one member, each of which also reads from the others.
const MAX_BOOKMARKS: usize = 16;

/// What is remembered between requests.
#[derive(Default)]
pub(super) struct LogReads {
    bookmarks: Bookmarks,
    clearances: Clearances,
}

/// Where the latest responses have ended in the logs. A backup that asks twice per second would
/// otherwise make the server scan the whole newest log each time.
#[derive(Default)]
struct Bookmarks(Mutex<Vec<Bookmark>>);

impl Bookmarks {
    fn all(&self) -> MutexGuard<'_, Vec<Bookmark>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, bookmark: Bookmark) {
        let mut all = self.all();
        all.retain(|other| *other != bookmark);
        all.insert(0, bookmark);
        all.truncate(MAX_BOOKMARKS);
    }
}

/// An HTTP status and its message.
type Failure = (u16, String);

/// Without `after`, or if the logs have a gap after it, the body is a log without records. Logs
/// that the caller may not copy count as a gap, so that its backup goes on from a new snapshot.
/// `after=oldest` selects all that the logs hold since their last gap, and lists every range of
/// committed transactions in the header `ranges`. `limit` ends the body at an earlier zxid.
pub(super) fn transactions(
    context: &AdminContext,
    LogReads { bookmarks, clearances }: &LogReads,
    ids: &[Id],
    after: Option<&str>,
    limit: Option<&str>,
) -> Result<Response, Failure> {
    let wants_all = after == Some("oldest");
    let after = zxid_parameter("after", after.filter(|_| !wants_all))?;
    let limit = zxid_parameter("upto", limit)?.unwrap_or(i64::MAX);
    let (upto, digest, time) = committed_state(context).ok_or((503, NOT_SERVING.to_owned()))?;
    let mut response = describe_state(context, (upto, digest, time));
    if after.is_none()
        && !wants_all
        && let Some((czxid, ctime)) = oldest_znode(context)?
    {
        response.headers.push(("oldest_czxid", format!("{czxid:#x}")));
        response.headers.push(("oldest_ctime", ctime.to_string()));
    }
    let config = &context.config;
    let layout = Layout::of(config);
    let mut range = (after.unwrap_or(upto), upto.min(limit));
    let known = bookmarks.all().clone();
    let needs_clearance = !access::bypasses_acls(context, ids);
    let measured = if wants_all {
        measure_all(&layout, &mut range, needs_clearance).map(|(size, ranges)| {
            response.headers.push(("ranges", format_ranges(&ranges)));
            size
        })
    } else {
        measure(&layout, range, &known).map(|(size, end)| {
            if let Some(end) = end {
                bookmarks.add(end);
            }
            size
        })
    };
    let may_copy = &|acl: &[Acl]| access::may_copy(context, acl, ids);
    let reader = Reader { ids, may_copy, layout: &layout, bookmarks: &known };
    let permitted = measured.map_err(Refusal::Storage).and_then(|size| {
        if size > 0 && needs_clearance {
            clearances.permit(&reader, range)?;
        }
        Ok(size)
    });
    let size = match permitted {
        Ok(size) => size,
        Err(refusal) => {
            response.headers.push(("gap", gap_header(&refusal, wants_all)?.to_owned()));
            log::warn!("Cannot continue a backup after zxid {:#x}: {refusal}", range.0);
            range.0 = upto;
            0
        }
    };
    let pipe =
        send(layout, range, known).map_err(|error| (500, format!("Cannot send logs: {error}")))?;
    response.content = Content::File(pipe, HEADER.len() as u64 + size);
    Ok(response)
}

/// The value of the header `gap` for a refusal, unless that fails the whole request.
fn gap_header(refusal: &Refusal, wants_all: bool) -> Result<&'static str, Failure> {
    match refusal {
        Refusal::PrivateZnode | Refusal::NoSnapshot if wants_all => Err((403, refusal.to_string())),
        Refusal::PrivateZnode => Ok(GAP_DENIED),
        Refusal::Storage(StorageError::Io { source, .. })
            if source.kind() != io::ErrorKind::NotFound =>
        {
            Err((500, format!("Cannot read the transaction log: {source}")))
        }
        Refusal::NoSnapshot | Refusal::Storage(_) => Ok("true"),
    }
}

/// A response with the headers that describe a [`committed_state`] and the ensemble.
fn describe_state(context: &AdminContext, (zxid, digest, time): (i64, i64, i64)) -> Response {
    let mut response = Response::text(200, "application/octet-stream", "");
    response.headers.push(("last_zxid", format!("{zxid:#x}")));
    response.headers.push(("digest", digest.to_string()));
    response.headers.push(("time", time.to_string()));
    let ensemble =
        context.status.inspect(|status| Some((status.ensemble_id()?, status.voters_checksum())));
    if let Some((id, voters)) = ensemble.flatten() {
        response.headers.push(("ensemble_id", id.to_string()));
        response.headers.push(("voters", voters.to_string()));
    }
    response
}

fn format_ranges(ranges: &[(i64, i64)]) -> String {
    let newest = ranges.iter().skip(ranges.len().saturating_sub(MAX_RANGES));
    Vec::from_iter(newest.map(|(after, upto)| format!("{after:#x}-{upto:#x}"))).join(",")
}

fn zxid_parameter(name: &str, text: Option<&str>) -> Result<Option<i64>, Failure> {
    let invalid = || (400, format!("Invalid parameter {name}: expected a hexadecimal zxid"));
    text.map(|text| parse_zxid(text).ok_or_else(invalid)).transpose()
}

/// The zxid and digest of the tree and the time, if the tree holds only committed transactions.
fn committed_state(context: &AdminContext) -> Option<(i64, i64, i64)> {
    let (zxid, digest, time) = context.status.request(|reply| {
        Input::Query(Box::new(move |replica, cx| {
            let tree = &cx.db.tree;
            let digest = tree.known_digest().map(|known| known.digest).ok_or_else(|| tree.freeze());
            reply(replica.has_committed_tree().then(|| (tree.last_zxid(), digest, cx.now.wall)));
        }))
    })??;
    Some((zxid, digest.unwrap_or_else(|tree| compute_digest(&tree)), time))
}

/// The czxid and ctime by which a backup recognizes its data under another ensemble ID.
fn oldest_znode(context: &AdminContext) -> Result<Option<(i64, i64)>, Failure> {
    let tree = context
        .status
        .request(|reply| Input::Query(Box::new(move |_, cx| reply(cx.db.tree.freeze()))))
        .ok_or((503, NOT_SERVING.to_owned()))?;
    let mut walk = tree.walk();
    let creations =
        iter::from_fn(|| walk.next_node().map(|znode| (znode.stat.czxid, znode.stat.ctime)));
    Ok(creations.filter(|(czxid, _)| *czxid > 0).min())
}

/// For a server with `digest.enabled=false`.
fn compute_digest(tree: &FrozenTree) -> i64 {
    let mut walk = tree.walk();
    let mut sum = 0_i64;
    while let Some(node) = walk.next_node() {
        let path = String::from_utf8_lossy(node.path);
        sum = sum.wrapping_add(node_digest(&path, node.data, &node.stat));
    }
    sum
}

/// Extends the range back to the oldest file or the last gap. Returns the size of its records, and
/// all ranges of committed transactions, of which this one is the last. With `needs_clearance`,
/// each begins at a snapshot, since only that shows the ACLs that applied to it.
fn measure_all(
    layout: &Layout,
    range: &mut (i64, i64),
    needs_clearance: bool,
) -> Result<(u64, Vec<(i64, i64)>), StorageError> {
    let files = snap_store::snapshots(&RealDisk, &layout.snap_dir())?;
    let snapshots: Vec<i64> = files.iter().map(|file| file.zxid).collect();
    // If `next` starts an epoch, only a snapshot shows what came before it.
    let upto = range.1;
    let start = |last: i64, next: i64| {
        let between = snapshots.iter().copied().filter(|zxid| last < *zxid && *zxid < next);
        let logged_after = between.max().unwrap_or(next - 1);
        if !needs_clearance {
            return logged_after.min(upto);
        }
        let is_start = |file: &&SnapshotFile| {
            file.zxid >= logged_after && snap_store::is_whole(&RealDisk, file)
        };
        files.iter().rfind(is_start).map_or(upto, |file| file.zxid.min(upto))
    };
    let logs = log_files(&RealDisk, &layout.log_dir())?;
    range.0 = start(-1, logs.first().map_or(upto + 1, |(first, _)| *first));
    let mut ranges = Vec::new();
    loop {
        match measure(layout, *range, &[]) {
            Err(StorageError::Gap { last, next, .. }) if start(last, next) > range.0 => {
                if last > range.0 {
                    let committed = committed::up_to(last, &snapshots, Some(upto));
                    ranges.push((range.0, committed.max(range.0)));
                }
                range.0 = start(last, next);
            }
            measured => {
                ranges.push(*range);
                return Ok((measured?.0, ranges));
            }
        }
    }
}

/// Verifies that the logs hold the whole range. Returns the size of its records, and their end.
fn measure(
    layout: &Layout,
    range: (i64, i64),
    bookmarks: &[Bookmark],
) -> Result<(u64, Option<Bookmark>), StorageError> {
    let started = Instant::now();
    loop {
        let mut size = 0;
        let read = for_each(layout, range, bookmarks, |txn| {
            size += txn.record_len();
            Ok(())
        });
        let may_be_in_progress = match read {
            Err(StorageError::Gap { last, next, .. }) => {
                next > range.1 && is_log_tail(layout, last)
            }
            // A read that overlaps a write may see any part of it.
            Err(StorageError::Corrupt { .. }) => true,
            _ => false,
        };
        if !may_be_in_progress || started.elapsed() >= LOG_LAG {
            return read.map(|end| (size, end));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Whether the transactions after `zxid` may still be on their way to the log.
fn is_log_tail(layout: &Layout, zxid: i64) -> bool {
    let snapshots = snap_store::snapshots(&RealDisk, &layout.snap_dir());
    snapshots.is_ok_and(|files| files.iter().all(|file| file.zxid <= zxid))
}

/// Returns a pipe that yields the log. After an error it ends early, and so does the response.
fn send(layout: Layout, range: (i64, i64), bookmarks: Vec<Bookmark>) -> io::Result<File> {
    let (reader, writer) = io::pipe()?;
    thread::Builder::new().name("transactions".into()).spawn(move || {
        let mut out = BufWriter::with_capacity(64 << 10, writer);
        _ = out.write_all(&HEADER);
        match for_each(&layout, range, &bookmarks, |txn| txn.write_record(&mut out)) {
            Ok(_) => {}
            // The client has read all that it needs.
            Err(StorageError::Io { source, .. }) if source.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => {
                log::warn!("Failed to send transactions for a backup: {}", error.finding())
            }
        }
    })?;
    Ok(OwnedFd::from(reader).into())
}

/// Returns where the reading has ended.
fn for_each(
    layout: &Layout,
    (after, upto): (i64, i64),
    bookmarks: &[Bookmark],
    mut visit: impl FnMut(RawTxn<'_>) -> io::Result<()>,
) -> Result<Option<Bookmark>, StorageError> {
    if after >= upto {
        return Ok(None);
    }
    let mut range = LogRange::after(&RealDisk, layout, (after, upto), bookmarks)?;
    while range.advance(&RealDisk)? {
        visit(range.record()).map_err(|e| StorageError::io("sending", &layout.log_dir())(e))?;
    }
    Ok(range.bookmark())
}
