//! Keeps the client listeners in step with this server's `server.N` line. Established connections
//! stay open. Java: `QuorumPeer.processReconfig`, which handles the TLS port since 3.10.

use std::sync::Arc;

use super::exit;
use crate::admin::Status;
use crate::config::{Address, ClientAddresses, Config, QuorumConfig};
use crate::net::NetHandle;
use crate::transport::Listener;

pub struct ClientPorts {
    config: Arc<Config>,
    status: Arc<Status>,
    plaintext: Arc<Listener>,
    /// `None` if this process cannot serve TLS clients.
    tls: Option<Arc<Listener>>,
    /// Where the listeners are.
    open: ClientAddresses,
    /// The line in the last membership that included this server.
    listed: ClientAddresses,
    /// The plaintext port is that of a line, and not only of `zoo.cfg`.
    was_plaintext_listed: bool,
}

impl ClientPorts {
    pub fn new(config: &Arc<Config>, net: &NetHandle, status: &Arc<Status>) -> Self {
        let listed = own_line(config, &config.quorum).unwrap_or_default();
        Self {
            config: Arc::clone(config),
            status: Arc::clone(status),
            plaintext: Arc::clone(net.listener()),
            tls: net.tls_listener().cloned(),
            open: config.client_addresses(),
            was_plaintext_listed: listed.plaintext.is_some(),
            listed,
        }
    }

    pub fn move_plaintext(&mut self, address: Address) {
        move_listener(&self.plaintext, &address);
        self.open.plaintext = Some(address);
        self.status.set_client_addresses(self.open.clone());
    }

    /// Applies the TLS port of a committed line. A line without one closes no port, as in 3.9: the
    /// operator may have moved the ports to `zoo.cfg`.
    pub fn apply(&mut self, committed: &QuorumConfig) {
        let Some(line) = own_line(&self.config, committed) else { return };
        if !self.config.reconfig_enabled || line == self.listed {
            return;
        }
        self.was_plaintext_listed |= line.plaintext.is_some();
        if let Some(address) = &line.tls {
            self.move_tls(address);
            // Without a TLS port, no client could connect to correct the line.
            if line.plaintext.is_none() && self.open.tls.is_some() {
                self.close_plaintext();
            }
        } else if self.listed.tls.is_some() && self.open.tls.is_some() {
            log::warn!(
                "TLS client port stays open, although this server's line no longer has it. A \
                 restart closes it, unless secureClientPort is set"
            );
        }
        self.listed = line;
        self.status.set_client_addresses(self.open.clone());
    }

    fn move_tls(&mut self, address: &Address) {
        let path = &self.config.config_path;
        match (self.config.secure_client_port, &self.tls) {
            (Some(port), _) if port == address.port => {}
            (Some(port), _) => log::warn!(
                "TLS client port not moved: this server's line has {address}, but \
                 secureClientPort={port} takes precedence. Remove it and secureClientPortAddress \
                 from {path}, and restart"
            ),
            (None, None) => log::error!(
                "Cannot open the TLS client port: this server's line has {address}, but TLS was \
                 not usable at startup. Any plaintext port stays open. Configure the keystore and \
                 truststore, correct what `ironkeeper check {path}` reports, and restart"
            ),
            (None, Some(_)) if self.open.tls.as_ref() == Some(address) => {}
            (None, Some(listener)) => {
                move_listener(listener, address);
                self.open.tls = Some(address.clone());
            }
        }
    }

    fn close_plaintext(&mut self) {
        if self.open.plaintext.is_none() {
            return;
        }
        if self.was_plaintext_listed {
            self.plaintext.close();
            self.open.plaintext = None;
        } else {
            log::warn!(
                "Plaintext client port stays open: this server's line has only a TLS port, but \
                 clientPort is set. Remove it and clientPortAddress from {}, and restart",
                self.config.config_path
            );
        }
    }
}

fn own_line(config: &Config, membership: &QuorumConfig) -> Option<ClientAddresses> {
    let own = membership.servers.get(&config.server_id?)?;
    let plaintext = own.listed_client().cloned();
    Some(ClientAddresses { plaintext, tls: own.secure_client.clone() })
}

fn move_listener(listener: &Listener, address: &Address) {
    if let Err(e) = listener.move_to(vec![address.clone()], |_, _| {}) {
        exit::on_bug(&format!("cannot start a thread to rebind the client port: {e}"));
    }
}
