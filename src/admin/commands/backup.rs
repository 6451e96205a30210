//! Backup and restore through the AdminServer's `snapshot` and `restore` commands. Java:
//! `SnapshotCommand`, `RestoreCommand`, `RateLimiter`.

mod clearance;
mod transactions;

use std::error::Error;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::command::transient_failure;
use super::{Call, Command, Method, failure, respond};
use crate::admin::access::{self, Denied};
use crate::admin::backup_status::BackupStatus;
use crate::admin::facts::AdminContext;
use crate::admin::http::{Body, Content, Request, Response};
use crate::admin::json::Json;
use crate::admin::protection::Need;
use crate::admin::status::SnapshotError;
use crate::base::memory_gauge::MemoryGauge;
use crate::base::metrics::ServerMetrics;
use crate::config::Config;
use crate::replica::Replica;
use crate::storage::{RealDisk, SnapshotFile, snap_store, snapshot};
use crate::wire::Id;
pub(crate) use transactions::GAP_DENIED;
use transactions::LogReads;

pub(super) const COMMANDS: &[Command] = &[
    Command::privileged(&["restore", "rest"], Method::Post, |call| {
        let (context, request, ids) = (call.context, call.request, &call.ids);
        let authorize = || access::check(context, request, ids, Need::AllPermissions);
        call.state.restore(context, call.body, &authorize)
    }),
    Command::for_backups(&["snapshot", "snap"], Method::Get, |call| {
        call.state.snapshot(call.context, call.request, &call.ids)
    }),
    Command::for_backups(&["transactions"], Method::Get, |call| {
        if !call.context.config.admin_snapshot_enabled {
            return call.failure(503, SNAPSHOT_DISABLED);
        }
        call.is_periodic = call.parameter("follow").is_some();
        let (after, limit) = (call.parameter("after"), call.parameter("upto"));
        transactions::transactions(call.context, &call.state.logs, &call.ids, after, limit)
            .unwrap_or_else(|(status, message)| call.failure(status, message))
    }),
    Command::for_backups(&["backup_status"], Method::Post, backup_status),
];

/// Records how current a backup is, and tells it how far this server is, so that it can choose a
/// member to read from.
fn backup_status(call: &mut Call<'_, '_, '_>) -> Response {
    let context = call.context;
    let status = match BackupStatus::parse(&call.request.parameters) {
        Ok(status) => status,
        Err(error) => return call.failure(400, error),
    };
    call.is_periodic = true;
    context.history().backups.record(status, context.status.now());
    let Some(ensemble_id) = context.status.inspect(Replica::ensemble_id) else {
        return call.failure(503, "The server is too busy to report its state");
    };
    let last_zxid = context.db.read().tree.last_zxid();
    call.success([
        ("last_zxid", last_zxid.into()),
        ("ensemble_id", Json::optional(ensemble_id.map(|id| id.to_string()))),
    ])
}

/// Commands recognize this text, so it must not change.
pub(crate) const SNAPSHOT_DISABLED: &str =
    "Snapshot command is disabled. Set admin.snapshot.enabled=true";

/// Allows one request per interval. The first request after an interval starts the next one.
#[derive(Debug)]
struct RateLimiter {
    interval: Duration,
    started: Instant,
    has_permit: bool,
}

impl RateLimiter {
    fn new(interval: Duration, now: Instant) -> Self {
        Self { interval, started: now, has_permit: true }
    }

    fn try_acquire(&mut self, now: Instant) -> bool {
        if now > self.started + self.interval {
            self.started = now;
            self.has_permit = true;
        }
        std::mem::take(&mut self.has_permit)
    }
}

/// Runs snapshots and restores, rate-limited and one at a time.
pub struct Backup {
    state: Mutex<BackupState>,
    logs: LogReads,
}

struct BackupState {
    snapshots: RateLimiter,
    restores: RateLimiter,
    /// A snapshot or restore is in progress.
    busy: bool,
    metrics: Arc<ServerMetrics>,
}

type Authorize<'a> = &'a dyn Fn() -> Result<(), Denied>;

const BUSY: &str = "Another snapshot or restore is in progress. Retry later";

const NO_LAST_ZXID: &str = "Snapshot and restore require serializeLastProcessedZxid.enabled=true";

/// Java restores members one by one. Here a restored member would resync from the others.
const NOT_STANDALONE: &str = "Restore is not supported on an ensemble member. Stop all servers, \
    run 'ironkeeper restore' on each, then start them";

impl Backup {
    pub fn new(config: &Config, metrics: Arc<ServerMetrics>) -> Self {
        let interval = config.admin_rate_limiter_interval_ms.into();
        let now = Instant::now();
        let state = BackupState {
            // Java interprets the setting as microseconds for snapshots.
            snapshots: RateLimiter::new(Duration::from_micros(interval), now),
            restores: RateLimiter::new(Duration::from_millis(interval), now),
            busy: false,
            metrics,
        };
        Self { state: Mutex::new(state), logs: LogReads::default() }
    }

    fn state(&self) -> MutexGuard<'_, BackupState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `operation`, unless another one is in progress.
    fn exclusively<T>(&self, operation: impl FnOnce() -> T) -> Option<T> {
        if std::mem::replace(&mut self.state().busy, true) {
            return None;
        }
        let result = operation();
        self.state().busy = false;
        Some(result)
    }

    /// Takes a snapshot, and streams it unless `streaming=false`.
    pub fn snapshot(&self, context: &AdminContext, request: &Request, ids: &[Id]) -> Response {
        let config = &context.config;
        let reject = |status, error: &str| failure(status, "snapshot", error.to_owned());
        if !config.admin_snapshot_enabled {
            return reject(503, SNAPSHOT_DISABLED);
        }
        if !config.serialize_last_zxid {
            return reject(500, NO_LAST_ZXID);
        }
        if !self.state().snapshots.try_acquire(Instant::now()) {
            self.state().metrics.snapshot_rate_limited_count.add(1);
            return reject(429, "Snapshot request was rate limited. Retry later");
        }
        let streaming = request.parameters.get("streaming");
        let streaming = streaming.is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let outcome = self.exclusively(|| take_snapshot(context, ids, streaming));
        let retry_after = outcome.is_none().then(|| ("Retry-After", "1".to_owned()));
        outcome.unwrap_or_else(|| Err(BUSY.into())).unwrap_or_else(|error| {
            self.state().metrics.snapshot_error_count.add(1);
            log::error!(
                "Exception occurred when taking the snapshot via the snapshot admin command \
                 from {}: {error}",
                request.peer
            );
            let mut response = match error.downcast_ref() {
                Some(SnapshotError::NoLeader) => transient_failure("snapshot", error.to_string()),
                _ => reject(500, &error.to_string()),
            };
            response.headers.extend(retry_after);
            response
        })
    }

    /// Replaces the data tree with the uploaded snapshot.
    pub fn restore(
        &self,
        context: &AdminContext,
        body: &mut Body<'_, '_>,
        authorize: Authorize<'_>,
    ) -> Response {
        let reject = |status, error: &str| failure(status, "restore", error.to_owned());
        if !context.config.admin_restore_enabled {
            return reject(503, "Restore command is disabled. Set admin.restore.enabled=true");
        }
        if !context.config.serialize_last_zxid {
            return reject(500, NO_LAST_ZXID);
        }
        if !self.state().restores.try_acquire(Instant::now()) {
            self.state().metrics.restore_rate_limited_count.add(1);
            return reject(
                429,
                "Restore request was rate limited by admin.rateLimiterIntervalInMS",
            );
        }
        let started = Instant::now();
        match self.restore_upload(context, body, authorize) {
            Ok(zxid) => {
                self.state().metrics.restore_time.add(started.elapsed().as_millis() as i64);
                respond(200, "restore", vec![("last_zxid".to_owned(), zxid.into())])
            }
            Err(error) => {
                self.state().metrics.restore_error_count.add(1);
                log::error!(
                    "Exception occurred when restore snapshot via the restore command: {error}"
                );
                reject(500, &error)
            }
        }
    }

    fn restore_upload(
        &self,
        context: &AdminContext,
        body: &mut Body<'_, '_>,
        authorize: Authorize<'_>,
    ) -> Result<i64, String> {
        if context.config.distributed {
            return Err(NOT_STANDALONE.to_owned());
        }
        let options = *context.db.read().tree.options();
        let max_field = context.config.jute_max_record() as usize;
        let upload = Upload { body, memory: &context.view.memory };
        let tree = snapshot::read_upload(upload, options, max_field).map_err(|e| e.to_string())?;
        let zxid = check_zxid(tree.last_zxid()).map_err(|e| e.to_string())?;
        // The caller decides how long the upload takes, and ACLs may have changed meanwhile.
        authorize().map_err(|denied| denied.to_string())?;
        if self.exclusively(|| context.status.restore(tree)).ok_or(BUSY)? {
            Ok(zxid)
        } else {
            Err("Snapshot in progress or server shutting down. Retry later".to_owned())
        }
    }
}

/// Fails before the uploaded tree, which is built beside the current one, exhausts the memory.
struct Upload<'a, R> {
    body: R,
    memory: &'a MemoryGauge,
}

impl<R: Read> Read for Upload<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.memory.is_exhausted() {
            // Most clients read no response before they have sent everything.
            io::copy(&mut self.body, &mut io::sink())?;
            let message = "Not enough memory for the snapshot beside the current data. Stop the \
                           server and run 'ironkeeper restore', or add memory";
            return Err(io::Error::new(io::ErrorKind::OutOfMemory, message));
        }
        self.body.read(buffer)
    }
}

/// Leaves 2^48 transactions, or 65,536 epochs, before a zxid overflows.
const MAX_RESTORED_ZXID: i64 = i64::MAX - (1 << 48);

/// The last zxid of an uploaded snapshot is negative or too close to overflowing.
#[derive(Debug)]
struct ZxidOutOfRange(i64);

impl fmt::Display for ZxidOutOfRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(zxid) = self;
        write!(f, "Snapshot zxid out of range: {zxid:#x} is not in 0..={MAX_RESTORED_ZXID:#x}")
    }
}

impl Error for ZxidOutOfRange {}

fn check_zxid(zxid: i64) -> Result<i64, ZxidOutOfRange> {
    if (0..=MAX_RESTORED_ZXID).contains(&zxid) { Ok(zxid) } else { Err(ZxidOutOfRange(zxid)) }
}

fn take_snapshot(
    context: &AdminContext,
    ids: &[Id],
    streaming: bool,
) -> Result<Response, Box<dyn Error>> {
    let file = context.status.snapshot()?;
    // The tree may have changed since the caller was authorized.
    let is_permitted = access::bypasses_acls(context, ids)
        || snap_store::all_acls(&RealDisk, &file, |acl| access::may_copy(context, acl, ids))
            .map_err(|e| format!("Cannot read {}: {e}", file.path.display()))?;
    if !is_permitted {
        return Ok(failure(403, "snapshot", Denied::ClosedHistory.to_string()));
    }
    let SnapshotFile { path, zxid, size } = file;
    let mut response = respond(200, "snapshot", Vec::new());
    response.headers.push(("last_zxid", format!("0x{zxid:x}")));
    response.headers.push(("snapshot_size", size.to_string()));
    if streaming {
        // A server can load the downloaded file only under its original name.
        let name = path.file_name().unwrap_or_default().display();
        response.headers.push(("Content-Disposition", format!("attachment; filename=\"{name}\"")));
        let file = File::open(&path).map_err(|e| format!("Cannot open {}: {e}", path.display()))?;
        response.content_type = "application/octet-stream";
        response.content = Content::File(file, size);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_one_request_per_interval() {
        let now = Instant::now();
        let at = |ms| now + Duration::from_millis(ms);
        let mut limiter = RateLimiter::new(Duration::from_millis(300), now);
        let allowed =
            [0, 299, 300, 301, 302, 601, 602, 5_000].map(|ms| limiter.try_acquire(at(ms)));
        assert_eq!(allowed, [true, false, false, true, false, false, true, true]);
    }
}
