//! Taking the data along by HTTP, and bringing them back.
//! Java: `SnapshotCommand`, `RestoreCommand`, `RateLimiter`.

use std::fmt;
use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{answer, failure};
use crate::admin::facts::Insight;
use crate::admin::http::{Body, Content, Request, Response};
use crate::base::metrics::ServerMetrics;
use crate::config::Config;
use crate::storage::{SnapshotFile, snapshot};

/// One in each of the intervals that follow each other from the start on.
#[derive(Debug)]
struct Limiter {
    interval: Duration,
    began: Instant,
    is_free: bool,
}

impl Limiter {
    fn new(interval: Duration, now: Instant) -> Self {
        Self { interval, began: now, is_free: true }
    }

    fn allows(&mut self, now: Instant) -> bool {
        if now > self.began + self.interval {
            (self.began, self.is_free) = (now, true);
        }
        std::mem::take(&mut self.is_free)
    }
}

/// See the module.
pub struct Backup {
    gate: Mutex<Gate>,
}

struct Gate {
    snapshots: Limiter,
    restores: Limiter,
    /// One is being written or restored.
    busy: bool,
    metrics: Arc<ServerMetrics>,
}

const NO_LAST_ZXID: &str = "it needs serializeLastProcessedZxid.enabled=true";

/// Java's servers are restored one by one. Here each would take over again what the others have.
const NOT_ALONE: &str = "a member of an ensemble gets its data from the others: to restore all, \
                         stop them, put the snapshot in the place of each one's version-2, and \
                         start them";

impl Backup {
    pub fn new(config: &Config, metrics: Arc<ServerMetrics>) -> Self {
        let (interval, now) = (config.admin_rate_limiter_interval_ms.into(), Instant::now());
        let gate = Gate {
            // Java takes the number for microseconds here.
            snapshots: Limiter::new(Duration::from_micros(interval), now),
            restores: Limiter::new(Duration::from_millis(interval), now),
            busy: false,
            metrics,
        };
        Self { gate: Mutex::new(gate) }
    }

    fn gate(&self) -> MutexGuard<'_, Gate> {
        self.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does one thing at a time.
    fn alone<T>(&self, act: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        if std::mem::replace(&mut self.gate().busy, true) {
            return Err("another snapshot or restore is under way: ask again later".to_owned());
        }
        let done = act();
        self.gate().busy = false;
        done
    }

    /// Writes a snapshot, and sends it unless that is not wanted.
    pub fn snapshot(&self, insight: &Insight, request: &Request) -> Response {
        let config = &insight.config;
        let refuse = |status, why: &str| failure(status, "snapshot", why.to_owned());
        if !config.admin_snapshot_enabled {
            return refuse(503, "it is switched off: admin.snapshot.enabled=false");
        }
        if !config.serialize_last_zxid {
            return refuse(500, NO_LAST_ZXID);
        }
        if !self.gate().snapshots.allows(Instant::now()) {
            self.gate().metrics.snapshot_rate_limited_count.add(1);
            return refuse(429, "there was one just now: ask again later");
        }
        let streaming = request.parameters.get("streaming");
        let streaming = streaming.is_none_or(|word| word.eq_ignore_ascii_case("true"));
        self.alone(|| take(insight, streaming)).unwrap_or_else(|why| {
            self.gate().metrics.snapshot_error_count.add(1);
            log::error!("no snapshot for {}: {why}", request.peer);
            refuse(500, &why)
        })
    }

    /// Goes on with the snapshot that is sent.
    pub fn restore(&self, insight: &Insight, body: &mut Body<'_, '_>) -> Response {
        let refuse = |status, why: &str| failure(status, "restore", why.to_owned());
        if !insight.config.admin_restore_enabled {
            return refuse(503, "it is switched off: admin.restore.enabled=false");
        }
        if !insight.config.serialize_last_zxid {
            return refuse(500, NO_LAST_ZXID);
        }
        if !self.gate().restores.allows(Instant::now()) {
            self.gate().metrics.restore_rate_limited_count.add(1);
            return refuse(429, "there was one not long ago: see admin.rateLimiterIntervalInMS");
        }
        let began = Instant::now();
        match self.put_back(insight, body) {
            Ok(zxid) => {
                self.gate().metrics.restore_time.add(began.elapsed().as_millis() as i64);
                answer(200, "restore", vec![("last_zxid".to_owned(), zxid.into())])
            }
            Err(why) => {
                self.gate().metrics.restore_error_count.add(1);
                log::error!("nothing is restored: {why}");
                refuse(500, &why)
            }
        }
    }

    fn put_back(&self, insight: &Insight, body: &mut Body<'_, '_>) -> Result<i64, String> {
        if insight.config.distributed {
            return Err(NOT_ALONE.to_owned());
        }
        let options = *insight.db.read().tree.options();
        let max_field = insight.config.jute_max_record() as usize;
        let tree = snapshot::read_upload(body, options, max_field).map_err(|e| e.to_string())?;
        let zxid = check_zxid(tree.last_zxid()).map_err(|e| e.to_string())?;
        self.alone(|| match insight.status.restore(tree) {
            true => Ok(zxid),
            false => Err("a snapshot is being written, or the server ends: try again".to_owned()),
        })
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

impl std::error::Error for ZxidOutOfRange {}

fn check_zxid(zxid: i64) -> Result<i64, ZxidOutOfRange> {
    if (0..=MAX_RESTORED_ZXID).contains(&zxid) { Ok(zxid) } else { Err(ZxidOutOfRange(zxid)) }
}

fn take(insight: &Insight, streaming: bool) -> Result<Response, String> {
    let SnapshotFile { path, zxid, size } = insight.status.snapshot()?;
    let mut response = answer(200, "snapshot", Vec::new());
    response.headers.push(("last_zxid", format!("0x{zxid:x}")));
    response.headers.push(("snapshot_size", size.to_string()));
    if streaming {
        // Under its own name a server can start with it.
        let name = path.file_name().unwrap_or_default().display();
        response.headers.push(("Content-Disposition", format!("attachment; filename=\"{name}\"")));
        let file = File::open(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        response.kind = "application/octet-stream";
        response.content = Content::File(file, size);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_in_an_interval() {
        let now = Instant::now();
        let at = |ms| now + Duration::from_millis(ms);
        let mut limiter = Limiter::new(Duration::from_millis(300), now);
        let allowed = [0, 299, 300, 301, 302, 601, 602, 5_000].map(|ms| limiter.allows(at(ms)));
        assert_eq!(allowed, [true, false, false, true, false, false, true, true]);
    }
}
