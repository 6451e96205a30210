//! Keeps the client listeners in step with this server's `server.N` line. Established connections
//! stay open. Java: `QuorumPeer.processReconfig`, which handles the TLS port since 3.10.

use std::sync::Arc;

use super::exit;
use crate::admin::client_port::{ClientListeners, ClientPort};
use crate::config::{Address, ClientAddresses, Config, QuorumConfig};
use crate::net::NetHandle;

pub struct ClientPorts {
    config: Arc<Config>,
    listeners: Arc<ClientListeners>,
    /// The line in the last membership that included this server.
    listed: ClientAddresses,
    /// The plaintext port is that of a line, and not only of `zoo.cfg`.
    was_plaintext_listed: bool,
}

pub(super) fn listeners(config: &Config, net: &NetHandle) -> ClientListeners {
    let ClientAddresses { plaintext, tls } = config.client_addresses();
    ClientListeners {
        plaintext: ClientPort::new(net.listener(), plaintext),
        tls: net.tls_listener().map(|listener| ClientPort::new(listener, tls)),
    }
}

impl ClientPorts {
    pub(super) fn new(config: &Arc<Config>, listeners: Arc<ClientListeners>) -> Self {
        let listed = own_line(config, &config.quorum).unwrap_or_default();
        Self {
            config: Arc::clone(config),
            listeners,
            was_plaintext_listed: listed.plaintext.is_some(),
            listed,
        }
    }

    pub fn move_plaintext(&self, address: Address) {
        move_listener(&self.listeners.plaintext, address);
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
            if line.plaintext.is_none() && self.wanted_tls().is_some() {
                self.close_plaintext();
            }
        } else if self.listed.tls.is_some() && self.wanted_tls().is_some() {
            log::warn!(
                "TLS client port stays open, although this server's line no longer has it. A \
                 restart closes it, unless secureClientPort is set"
            );
        }
        self.listed = line;
    }

    fn wanted_tls(&self) -> Option<Address> {
        self.listeners.tls.as_ref()?.wanted()
    }

    fn move_tls(&self, address: &Address) {
        let path = &self.config.config_path;
        match (self.config.secure_client_port, &self.listeners.tls) {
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
            (None, Some(port)) if port.wanted().as_ref() == Some(address) => {}
            (None, Some(port)) => move_listener(port, address.clone()),
        }
    }

    fn close_plaintext(&self) {
        if self.listeners.plaintext.wanted().is_none() {
            return;
        }
        if self.was_plaintext_listed {
            self.listeners.plaintext.close();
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

fn move_listener(port: &ClientPort, address: Address) {
    if let Err(e) = port.move_to(address) {
        exit::on_bug(&format!("cannot start a thread to rebind the client port: {e}"));
    }
}
