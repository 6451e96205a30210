//! The part of `check` that verifies the members' credentials. It probes the other members, because
//! a server's own line may have a wildcard, or a private address behind NAT.

use std::error::Error;
use std::io;

use super::Report;
use crate::config::Config;
use crate::peer::security::{HostMismatch, PeerSecurity};
use crate::tls::member::UntrustedPeer;

impl Report {
    pub(super) fn check_peers(&mut self, config: &Config, security: &PeerSecurity) {
        let has_peers = config.quorum.servers.len() > 1;
        match security.own_certificate_warning() {
            Some(warning) if warning.is_certain && has_peers => self.add_rejection(warning.text),
            warning => self.warnings.extend(warning.map(|it| it.text)),
        }
        self.warnings.extend(security.password_warning());
        for (id, address, result) in security.probe_peers(config) {
            let peer = format!("server.{id} at {address}");
            match result {
                Ok(()) => self.facts.push(format!("Certificate of {peer}: matches its host")),
                Err(error) if is_caused_by::<HostMismatch>(&error) => {
                    self.add_rejection(format!("This server would reject {peer}: {error}"));
                }
                Err(error) if is_caused_by::<UntrustedPeer>(&error) => self.add_rejection(format!(
                    "This server would reject {peer}: {error}. Renew that member's certificate, \
                     or add its root CA to this server's truststore"
                )),
                Err(error) => {
                    self.facts.push(format!("Certificate of {peer}: not checked: {error}"));
                }
            }
        }
    }

    /// Such a server starts, but a rolling restart that goes on can lose the quorum.
    fn add_rejection(&mut self, text: String) {
        self.errors.push(text);
        self.rejected_certificates += 1;
    }
}

fn is_caused_by<E: Error + 'static>(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<E>())
}
