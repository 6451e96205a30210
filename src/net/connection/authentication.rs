//! Client authentication with auth packets and SASL. The resulting identities belong to the
//! connection. Java: `ZooKeeperServer.processPacket`, `processSasl`.

use std::sync::Arc;

use log::Level;

use super::Connection;
use crate::auth::{AuthError, EnforceAuth, x509};
use crate::base::disk_calls::{self, Waiter};
use crate::net::round::Round;
use crate::wire::proto::{AuthPacket, SaslToken};
use crate::wire::{ErrorCode, Id, Reader, Record, code};

/// The limit on the total size of a connection's identities, since every request scans them.
const IDS_MAX: usize = 64 << 10;
/// More packets than any SASL login takes.
const MAX_IGNORED_SASL_PACKETS: u8 = 10;

impl Connection {
    pub(super) fn auth_packet(&mut self, xid: i32, body: &[u8], round: &mut Round<'_>) {
        let packet: AuthPacket = match Reader::new(body).record() {
            Ok(packet) => packet,
            Err(e) => return self.close(Level::Warn, format_args!("Malformed auth packet: {e}")),
        };
        let data = packet.auth.unwrap_or_default();
        let ip = self.peer.ip();
        let counts = &mut round.tally.auth;
        let has_certificate = || self.ids.iter().any(|id| id.scheme == x509::SCHEME);
        let answer = match packet.scheme == x509::SCHEME && has_certificate() {
            true => Ok(Vec::new()),
            false => round.view.auth.authenticate(&packet.scheme, ip, &data, counts),
        };
        match answer.and_then(|ids| self.with_ids(ids).ok_or(AuthError::Failed)) {
            Ok(ids) => {
                let session = self.session.id;
                let peer = self.peer;
                log::info!(
                    "Session {session:#x}: auth success for scheme {} and address {peer}",
                    packet.scheme
                );
                self.ids = ids;
                self.reply_in_order(xid, code::AUTH, (0, ErrorCode::Ok, &[]), false, round);
            }
            Err(AuthError::Failed) => {
                round.tally.auth_failed += 1;
                let scheme = &packet.scheme;
                log::warn!("Authentication failed for scheme: {scheme} (client {})", self.peer);
                self.reply_in_order(xid, code::AUTH, (0, ErrorCode::AuthFailed, &[]), true, round);
            }
            Err(AuthError::Close) => {
                self.close(Level::Warn, format_args!("Unexpected ensemble name"));
            }
        }
    }

    /// The connection's identities plus `more`; `None` if they exceed [`IDS_MAX`].
    fn with_ids(&self, more: Vec<Id>) -> Option<Arc<[Id]>> {
        let new = more.into_iter().filter(|id| !self.ids.contains(id));
        let all: Arc<[Id]> = self.ids.iter().cloned().chain(new).collect();
        let bytes: usize = all.iter().map(|id| id.scheme.len() + id.id.len()).sum();
        (bytes <= IDS_MAX).then_some(all)
    }

    pub(super) fn sasl_packet(&mut self, xid: i32, body: &[u8], round: &mut Round<'_>) {
        let token = match Reader::new(body).record::<SaslToken>() {
            Ok(packet) => packet.token,
            Err(e) => return self.close(Level::Warn, format_args!("Malformed SASL packet: {e}")),
        };
        let Some(server) = round.view.auth.sasl() else {
            return self.ignore_sasl_packet(xid, round);
        };
        let Some(token) = token else {
            return self.close(Level::Warn, format_args!("Malformed SASL packet: no token"));
        };
        let step = || server.answer(self.sasl.get_or_insert_default(), &token);
        let answer = disk_calls::on_behalf_of(Waiter::AllRequests, step).and_then(|answer| {
            let ids = self.with_ids(answer.ids).ok_or("too many identities")?;
            Ok((answer.token, ids))
        });
        match answer {
            Ok((token, ids)) => {
                for id in ids[self.ids.len()..].iter().filter(|id| id.scheme == "sasl") {
                    log::info!(
                        "Session {:#x}: Successfully authenticated client: authorizationID={}, \
                         address {}",
                        self.session.id,
                        id.id,
                        self.peer
                    );
                }
                self.ids = ids;
                self.sasl_reply(xid, ErrorCode::Ok, token.as_deref(), round);
            }
            Err(why) => {
                log::warn!("Client failed to SASL authenticate: {why} (client {})", self.peer);
                let is_required = round.enforce.is_some_and(EnforceAuth::requires_sasl);
                let err = match is_required {
                    true => ErrorCode::SessionClosedRequireSaslAuth,
                    false if server.keeps_failed_clients => ErrorCode::Ok,
                    false => ErrorCode::AuthFailed,
                };
                self.sasl_reply(xid, err, None, round);
            }
        }
    }

    /// As with Java, the client gets no token and may continue unauthenticated. kazoo repeats its
    /// packet instead, for as long as the connection lasts.
    fn ignore_sasl_packet(&mut self, xid: i32, round: &mut Round<'_>) {
        match self.ignored_sasl_packets {
            0 => log::warn!(
                "SASL is not configured, but client {} tries to log in. Add a Server section to \
                 the server's JAAS file, or disable SASL in the client",
                self.peer
            ),
            MAX_IGNORED_SASL_PACKETS => {
                return self.close(Level::Info, format_args!("SASL is not configured"));
            }
            _ => {}
        }
        self.ignored_sasl_packets += 1;
        self.sasl_reply(xid, ErrorCode::Ok, None, round);
    }

    /// An error closes the connection. Java clients expect a token even after an error.
    fn sasl_reply(
        &mut self,
        xid: i32,
        err: ErrorCode,
        token: Option<&[u8]>,
        round: &mut Round<'_>,
    ) {
        let token = SaslToken { token: token.map(Into::into) }.to_bytes();
        self.reply_in_order(xid, code::SASL, (0, err, &token), err != ErrorCode::Ok, round);
    }
}
