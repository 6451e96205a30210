//! The Kerberos tickets for other servers. They are obtained in advance, so that an election needs
//! no KDC.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::auth::kerberos::login;
use crate::auth::kerberos::mechanism::Initiator;
use crate::base::backoff::Backoff;
use crate::config::KerberosKeys;

const FIRST_INTERVAL: Duration = Duration::from_secs(1);
/// How often a lasting failure causes requests to the KDC.
const MAX_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Tickets {
    keys: KerberosKeys,
    ticket_cache: Option<String>,
    state: Mutex<State>,
    prefetcher: OnceLock<Option<Thread>>,
}

#[derive(Debug, Default)]
struct State {
    /// The principals to keep a ticket for.
    wanted: BTreeSet<String>,
    discarded_at: BTreeMap<String, Instant>,
}

impl Tickets {
    pub fn new(keys: KerberosKeys, ticket_cache: Option<String>) -> Arc<Self> {
        Arc::new(Self { keys, ticket_cache, state: Mutex::default(), prefetcher: OnceLock::new() })
    }

    pub fn keys(&self) -> &KerberosKeys {
        &self.keys
    }

    /// See [`login::begin`]. Waits for the KDC unless a valid ticket is cached.
    pub fn begin(&self, to: &str) -> Result<(Initiator, Vec<u8>), String> {
        login::begin(&self.keys, self.ticket_cache.as_deref(), to)
    }

    /// The peer may have a new key, which needs a new ticket.
    pub fn rejected_by(&self, peer: &str) {
        let mut state = self.lock();
        state.discarded_at.retain(|_, at| at.elapsed() < MAX_INTERVAL);
        if !state.discarded_at.contains_key(peer) {
            state.discarded_at.insert(peer.to_owned(), Instant::now());
            login::discard_tickets(&self.keys, peer);
        }
    }

    /// From now on, a background thread replaces missing and expired tickets for these principals.
    pub fn keep_for(self: &Arc<Self>, principals: BTreeSet<String>) {
        self.lock().wanted = principals;
        self.prefetcher.get_or_init(|| self.start_prefetcher()).iter().for_each(Thread::unpark);
    }

    fn start_prefetcher(self: &Arc<Self>) -> Option<Thread> {
        let tickets = Arc::downgrade(self);
        match thread::Builder::new().name("kdc-prefetch".into()).spawn(move || prefetch(&tickets)) {
            Ok(handle) => Some(handle.thread().clone()),
            Err(e) => {
                log::warn!("Failed to prefetch Kerberos tickets: {e}. Elections will need the KDC");
                None
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn prefetch(tickets: &Weak<Tickets>) {
    let mut backoff = Backoff::new(FIRST_INTERVAL, MAX_INTERVAL);
    while let Some(tickets) = tickets.upgrade() {
        let wanted = tickets.lock().wanted.clone();
        for principal in &wanted {
            // A connection that needs the ticket reports the error.
            let _ = tickets.begin(principal);
        }
        thread::park_timeout(backoff.pause());
    }
}
