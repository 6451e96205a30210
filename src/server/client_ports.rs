//! Keeps the client listeners in step with this server's `server.N` line. Established connections
//! stay open. Java: `QuorumPeer.processReconfig`, which handles the TLS port since 3.10.

use std::mem;
use std::sync::Arc;

use super::exit;
use crate::config::{Address, Config, QuorumConfig};
use crate::net::NetHandle;
use crate::transport::Listener;

pub struct ClientPorts {
    config: Arc<Config>,
    plaintext: Arc<Listener>,
    /// `None` if this process cannot serve TLS clients.
    tls: Option<Arc<Listener>>,
    /// As of the last membership that included this server.
    listed: ListedPorts,
}

/// The client addresses in a `server.N` line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ListedPorts {
    plaintext: Option<Address>,
    tls: Option<Address>,
}

impl ListedPorts {
    fn of(config: &Config, membership: &QuorumConfig) -> Option<Self> {
        let own = membership.servers.get(&config.server_id?)?;
        Some(Self { plaintext: own.listed_client().cloned(), tls: own.secure_client.clone() })
    }
}

impl ClientPorts {
    pub fn new(config: &Arc<Config>, net: &NetHandle) -> Self {
        Self {
            config: Arc::clone(config),
            plaintext: Arc::clone(net.listener()),
            tls: net.tls_listener().cloned(),
            listed: ListedPorts::of(config, &config.quorum).unwrap_or_default(),
        }
    }

    pub fn move_plaintext(&self, address: Address) {
        move_listener(&self.plaintext, address);
    }

    /// Applies the rest of a committed line. One without client ports changes nothing, as in 3.9:
    /// the operator has moved them to `zoo.cfg`.
    pub fn apply(&mut self, committed: &QuorumConfig) {
        let Some(new) = ListedPorts::of(&self.config, committed) else { return };
        let old = mem::replace(&mut self.listed, new.clone());
        if !self.config.reconfig_enabled || new == old || new == ListedPorts::default() {
            return;
        }
        if new.plaintext.is_none() && old.plaintext.is_some() {
            self.plaintext.close();
        } else if new.plaintext.is_none() && self.plaintext.is_open() {
            log::warn!(
                "Plaintext client port stays open: this server's line has only a TLS port, but \
                 did not set the other. Remove clientPort from {}, and restart",
                self.config.config_path
            );
        }
        if new.tls != old.tls {
            self.move_tls(new.tls);
        }
    }

    fn move_tls(&self, address: Option<Address>) {
        let path = &self.config.config_path;
        match (address, self.config.secure_client_port, &self.tls) {
            (Some(address), None, Some(listener)) => move_listener(listener, address),
            (None, None, Some(listener)) => listener.close(),
            (Some(address), None, None) => log::error!(
                "Cannot open the TLS client port: this server's line has {address}, but TLS was \
                 not usable at startup. Configure ssl.keyStore.location, correct what `ironkeeper \
                 check {path}` reports, and restart"
            ),
            (Some(address), Some(port), _) if address.port != port => log::warn!(
                "TLS client port not moved: this server's line has {address}, but \
                 secureClientPort={port} takes precedence. Remove it from {path}, and restart"
            ),
            _ => {}
        }
    }
}

fn move_listener(listener: &Listener, address: Address) {
    if let Err(e) = listener.move_to(vec![address], |_, _| {}) {
        exit::on_bug(&format!("cannot start a thread to rebind the client port: {e}"));
    }
}
