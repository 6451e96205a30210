//! The Kerberos tickets for other servers. They are obtained in advance, so that an election needs
//! no KDC, and a ticket stays in use until its replacement has arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::auth::kerberos::login::{Exchange, Ticket, TicketError, TicketSource};
use crate::base::backoff::Backoff;
use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::config::KerberosKeys;

const FIRST_INTERVAL: Duration = Duration::from_secs(1);
/// How often the prefetcher asks the KDC for a ticket that stays missing or rejected.
const MAX_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Tickets {
    source: TicketSource,
    /// By service principal.
    peers: Mutex<BTreeMap<String, Peer>>,
    prefetcher: OnceLock<Option<Thread>>,
}

#[derive(Debug, Default)]
struct Peer {
    ticket: Option<Arc<Ticket>>,
    needs_replacement: bool,
    /// When a rejection last caused a replacement.
    rejected_at: Option<Instant>,
}

impl Tickets {
    pub fn new(keys: KerberosKeys, ticket_cache: Option<String>) -> Arc<Self> {
        let source = TicketSource::new(keys, ticket_cache);
        Arc::new(Self { source, peers: Mutex::default(), prefetcher: OnceLock::new() })
    }

    pub fn keys(&self) -> &KerberosKeys {
        self.source.keys()
    }

    /// Waits for the KDC unless a valid ticket is cached.
    pub fn begin(&self, to: &str) -> Result<Exchange, TicketError> {
        self.begin_cached(to).map_or_else(|| self.replace(to), Ok)
    }

    /// The peer may have a new key, which needs a new ticket.
    pub fn rejected_by(&self, principal: &str) {
        if let Some(peer) = self.lock().get_mut(principal)
            && peer.rejected_at.is_none_or(|at| at.elapsed() >= MAX_INTERVAL)
        {
            peer.rejected_at = Some(Instant::now());
            peer.needs_replacement = true;
            self.wake_prefetcher();
        }
    }

    /// From now on, a background thread keeps a valid ticket for each of these principals.
    pub fn keep_for(self: &Arc<Self>, principals: BTreeSet<String>) {
        // Only that thread replaces a rejected ticket.
        if self.prefetcher.get_or_init(|| self.start_prefetcher()).is_none() {
            return;
        }
        let mut peers = self.lock();
        peers.retain(|principal, _| principals.contains(principal));
        for principal in principals {
            peers.entry(principal).or_default();
        }
        self.wake_prefetcher();
    }

    fn begin_cached(&self, to: &str) -> Option<Exchange> {
        let ticket = self.lock().get(to)?.ticket.clone()?;
        ticket.begin().ok()
    }

    fn replace(&self, to: &str) -> Result<Exchange, TicketError> {
        let (ticket, exchange) = self.source.request(to)?;
        if let Some(peer) = self.lock().get_mut(to) {
            peer.ticket = Some(Arc::new(ticket));
            peer.needs_replacement = false;
        }
        Ok(exchange)
    }

    /// Fails only if this server cannot log in. A connection reports a ticket that it lacks.
    fn refresh(&self) -> Result<(), TicketError> {
        let peers: Vec<_> =
            self.lock().iter().map(|(to, peer)| (to.clone(), peer.needs_replacement)).collect();
        for (to, needs_replacement) in peers {
            if (needs_replacement || self.begin_cached(&to).is_none())
                && let Err(error) = self.replace(&to)
                && !matches!(error, TicketError::Service(_))
            {
                return Err(error);
            }
        }
        Ok(())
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

    fn wake_prefetcher(&self) {
        self.prefetcher.get().into_iter().flatten().for_each(Thread::unpark);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Peer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn prefetch(tickets: &Weak<Tickets>) {
    let mut backoff = Backoff::new(FIRST_INTERVAL, MAX_INTERVAL);
    let mut warnings = LogLimiter::per_minute();
    while let Some(tickets) = tickets.upgrade() {
        if let Err(e) = tickets.refresh()
            && warnings.allows(sys::monotonic_ms())
        {
            log::warn!("Failed to prefetch Kerberos tickets for the next election: {e}");
        }
        thread::park_timeout(backoff.pause());
    }
}
