//! The Kerberos tickets for other servers. They are obtained in advance, so that an election needs
//! no KDC, and a ticket stays in use until its replacement has arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::auth::kerberos::login::{self, Exchange, Ticket, TicketError};
use crate::base::backoff::Backoff;
use crate::config::KerberosKeys;

const FIRST_INTERVAL: Duration = Duration::from_secs(1);
/// How often the prefetcher asks the KDC for a ticket that stays missing or rejected.
const MAX_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Tickets {
    keys: KerberosKeys,
    ticket_cache: Option<String>,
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
        Arc::new(Self { keys, ticket_cache, peers: Mutex::default(), prefetcher: OnceLock::new() })
    }

    pub fn keys(&self) -> &KerberosKeys {
        &self.keys
    }

    /// Waits for the KDC unless a valid ticket is cached.
    pub fn begin(&self, to: &str) -> Result<Exchange, TicketError> {
        match self.begin_cached(to) {
            Some(exchange) => Ok(exchange),
            None => self.replace(to).inspect(|_| self.wake_prefetcher()),
        }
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
        let (ticket, exchange) = login::begin(&self.keys, self.ticket_cache.as_deref(), to)?;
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
                && let Err(error @ TicketError::Login(_)) = self.replace(&to)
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

impl Drop for Tickets {
    fn drop(&mut self) {
        self.wake_prefetcher();
    }
}

fn prefetch(tickets: &Weak<Tickets>) {
    let mut backoff = Backoff::new(FIRST_INTERVAL, MAX_INTERVAL);
    // Until the principals are known.
    thread::park();
    while let Some(refreshed) = tickets.upgrade().map(|tickets| tickets.refresh()) {
        match refreshed {
            Ok(()) => thread::park_timeout(backoff.pause()),
            Err(e) => {
                log::warn!(
                    "Failed to prefetch Kerberos tickets: {e}. Check the keytab and the KDC: the \
                     next election may need both"
                );
                // Repeated logins with a wrong key would lock the principal.
                thread::park();
            }
        }
    }
}
