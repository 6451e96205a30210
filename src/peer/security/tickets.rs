//! Obtains Kerberos tickets for other servers in advance, so that an election needs no KDC.

use std::collections::BTreeSet;
use std::io;
use std::thread;

use crossbeam_channel::{Sender, unbounded};

use crate::auth::kerberos::login;
use crate::config::KerberosKeys;

/// A thread that fills the ticket cache. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct TicketPrefetcher(Sender<String>);

impl TicketPrefetcher {
    pub fn start(keys: KerberosKeys, ticket_cache: Option<String>) -> io::Result<Self> {
        let (sender, requests) = unbounded::<String>();
        thread::Builder::new().name("kdc-prefetch".into()).spawn(move || {
            let mut principals = BTreeSet::new();
            while let Ok(principal) = requests.recv() {
                principals.insert(principal);
                principals.extend(requests.try_iter());
                // A connection that needs the ticket reports the error.
                principals.retain(|to| login::begin(&keys, ticket_cache.as_deref(), to).is_ok());
            }
        })?;
        Ok(Self(sender))
    }

    /// Obtains any missing ticket for this principal and the earlier ones. Call it after each
    /// login too, since a new ticket-granting ticket empties the cache.
    pub fn prefetch(&self, principal: String) {
        let _ = self.0.send(principal);
    }
}
