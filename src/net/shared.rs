//! The state that the acceptor, the handshake threads and the I/O threads share.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use super::client_counts::ClientCounts;
use super::client_memory::ClientMemory;
use super::mail::Mail;
use super::options::Options;
use super::stats::NetStats;
use super::view::ServerView;
use crate::auth::{AuthSchemes, EnforceAuth};
use crate::base::mailbox;
use crate::base::metrics::ServerMetrics;
use crate::config::MultiReadLimits;
use crate::pipeline::IoEvent;
use crate::pipeline::throttle::{self, BlueThrottle, SessionKind};
use crate::tree::Db;

/// The queue of events that the commit thread must order. `submit` may block while it is full.
pub trait Submit: Send + Sync {
    fn submit(&self, batch: Vec<IoEvent>);
}

pub struct Shared {
    pub options: Options,
    pub db: Arc<Db>,
    pub auth: Arc<AuthSchemes>,
    pub multi_read_limits: MultiReadLimits,
    pub enforce: Option<EnforceAuth>,
    pub view: Arc<ServerView>,
    /// One for each I/O thread.
    pub mailboxes: Vec<mailbox::Sender<Mail>>,
    /// One for each I/O thread.
    pub stats: Vec<NetStats>,
    pub counts: ClientCounts,
    pub memory: ClientMemory,
    /// Connections that the handshake threads hold.
    pub handshakes: AtomicI64,
    pub throttle: Throttle,
    pub started: Instant,
}

impl Shared {
    /// Milliseconds since the front end started.
    pub fn now(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }

    /// Outstanding requests, as [`throttle::in_process`] counts them.
    pub fn in_process(&self) -> i64 {
        let sum = |of: fn(&NetStats) -> &AtomicI64| -> i64 {
            self.stats.iter().map(|stats| of(stats).load(Relaxed)).sum()
        };
        let (requests, bytes) = (sum(|s| &s.outstanding), sum(|s| &s.unanswered_bytes));
        let is_full = bytes > self.view.memory_limit().requests() as i64;
        throttle::in_process(requests, bytes, is_full || self.view.is_behind())
    }

    pub fn large_bytes(&self) -> i64 {
        self.stats.iter().map(|stats| stats.large_bytes.load(Relaxed)).sum()
    }
}

/// The connection throttle and its source of randomness.
pub struct Throttle {
    enabled: bool,
    blue: Mutex<(BlueThrottle, RandomState)>,
}

impl Throttle {
    pub fn new(options: &Options) -> Self {
        let blue = options.connection_throttle.clone();
        Self {
            enabled: blue.tokens > 0,
            blue: Mutex::new((BlueThrottle::new(blue, 0), RandomState::new())),
        }
    }

    pub fn lock(&self) -> MutexGuard<'_, (BlueThrottle, RandomState)> {
        self.blue.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    pub fn admit(&self, kind: SessionKind, now: i64, metrics: &ServerMetrics) -> bool {
        let mut deficit = 0;
        if self.enabled {
            let (blue, random) = &mut *self.lock();
            // 53 random bits give a fraction below 1. Each random state is used once.
            let chance = (random.hash_one(now) >> 11) as f64 / (1u64 << 53) as f64;
            *random = RandomState::new();
            if !blue.admit(kind, now, chance) {
                return false;
            }
            deficit = blue.deficit();
        }
        metrics.connection_token_deficit.add(deficit);
        true
    }
}
