//! reconfig: a new membership, out of the last one and what the client wants.
//! Java: `PrepRequestProcessor`, `QuorumPeerConfig.parseDynamicConfig`,
//! `QuorumServer.checkAddressDuplicate`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::changes::NodeState;
use super::{AROUND_TXN, Failure, Step};
use crate::base::whitespace::JavaTrim;
use crate::config::{Address, Hostnames, QuorumConfig, ServerSpec};
use crate::tree::CONFIG_NODE;
use crate::wire::election::MAX_CONFIG_TEXT;
use crate::wire::proto::ReconfigRequest;
use crate::wire::txn::SetDataTxn;
use crate::wire::{ErrorCode, Reader, Txn, perms};

/// The most text, in bytes, that is parsed before the ACL is checked.
const MAX_UNAUTHORIZED_TEXT: usize = 4096;

/// What a leader knows of its ensemble.
pub trait Ensemble {
    /// The newest membership proposed, committed or not.
    fn last_seen(&self) -> &QuorumConfig;

    /// Version of the membership in force.
    fn committed_version(&self) -> i64;

    /// Whether a quorum of that membership is connected and up to date.
    fn is_quorum_synced(&self, config: &QuorumConfig) -> bool;
}

/// Bytes of a reconfiguration's transaction beside the text, and of the leader's id that observers
/// get with it.
const AROUND_CONFIG: usize = AROUND_TXN + 4 + CONFIG_NODE.len() + 4 + 4 + 8;

impl Step<'_> {
    pub(super) fn reconfig(&mut self, body: &mut Reader<'_>) -> Result<Txn<'static>, Failure> {
        let request: ReconfigRequest = body.record()?;
        if !self.options.reconfig {
            log::error!("Reconfig operation requested but reconfig feature is disabled.");
            return Err(ErrorCode::ReconfigDisabled.into());
        }
        if !self.options.keeps_members {
            // A server that cannot keep it ends, and one request would end all of them.
            return Err(bad_arguments(
                "the leader cannot write its configuration file or that file's directory. Mount \
                 the directory instead of the single file, and make both writable by the server",
            )
            .into());
        }
        self.check_session()?;
        let ensemble = self.ensemble.ok_or(ErrorCode::Unimplemented)?;
        self.admit_reconfig(&request)?;
        let last = ensemble.last_seen();
        if last.version != ensemble.committed_version() {
            return Err(ErrorCode::ReconfigInProgress.into());
        }
        if request.config_id != -1 && request.config_id != last.version {
            return Err(ErrorCode::BadVersion.into());
        }
        let mut config = match &request.new_members {
            Some(members) => whole_membership(members, self.options.multi_address)?,
            None => changed_membership(last, &request, self.options.multi_address)?,
        };
        config.version = self.zxid;
        config.check_size().map_err(bad_arguments)?;
        let text = config.to_string().into_bytes();
        if text.len() + AROUND_CONFIG > self.options.max_txn {
            return Err(bad_arguments("the configuration exceeds jute.maxbuffer").into());
        }
        let least = if self.options.standalone { 2 } else { 1 };
        if config.participants().count() < least {
            log::warn!(
                "Reconfig failed - new configuration must include at least {least} followers"
            );
            return Err(ErrorCode::BadArguments.into());
        }
        if !ensemble.is_quorum_synced(&config) {
            log::warn!(
                "Reconfig failed - there must be a connected and synced quorum in new configuration"
            );
            return Err(ErrorCode::NewConfigNoQuorum.into());
        }
        let mut node = self.writable_config_node()?;
        node.stat.version = -1;
        node.stat.mtime = self.time;
        node.stat.mzxid = self.zxid;
        self.changes.put_data(self.tree, self.zxid, CONFIG_NODE, node, Some(&text));
        self.new_config = Some(Box::new(config));
        let data = Some(text.into());
        Ok(Txn::Reconfig(SetDataTxn { path: CONFIG_NODE.into(), data, version: -1 }))
    }

    /// Java checks the ACL last, and kazoo's tests rely on that. But parsing a large request
    /// occupies the commit thread, which a client without permission must not be able to do.
    fn admit_reconfig(&self, request: &ReconfigRequest) -> Result<(), ErrorCode> {
        let texts = [&request.joining, &request.leaving, &request.new_members];
        let size: usize = texts.into_iter().flatten().map(|text| text.len()).sum();
        if size > MAX_CONFIG_TEXT {
            return Err(bad_arguments("the request exceeds 512 KiB"));
        }
        if size > MAX_UNAUTHORIZED_TEXT {
            self.writable_config_node()?;
        }
        Ok(())
    }

    fn writable_config_node(&self) -> Result<NodeState, ErrorCode> {
        let node = self.node(CONFIG_NODE)?;
        self.check_acl(&node.acl, perms::WRITE).inspect_err(|_| {
            log::warn!(
                "Reconfig failed - permission denied. Authenticate as the superuser (`ironkeeper \
                 digest super` generates the superDigest), or as a user with write permission on \
                 {CONFIG_NODE}"
            );
        })?;
        Ok(node)
    }
}

fn bad_arguments(why: impl std::fmt::Display) -> ErrorCode {
    log::warn!("Reconfig failed - {why}");
    ErrorCode::BadArguments
}

/// The membership that a client wrote out in full, lines separated by commas or line ends.
fn whole_membership(members: &str, multi_address: bool) -> Result<QuorumConfig, ErrorCode> {
    QuorumConfig::parse_members(&members.replace(',', "\n"), multi_address).map_err(bad_arguments)
}

/// The last membership without those who leave and with those who join.
fn changed_membership(
    last: &QuorumConfig,
    request: &ReconfigRequest,
    multi_address: bool,
) -> Result<QuorumConfig, ErrorCode> {
    if last.hierarchy.is_some() {
        return Err(bad_arguments(
            "Incremental reconfiguration requested but last configuration seen has a non-majority \
             quorum system",
        ));
    }
    let mut kept = last.clone();
    for id in items(request.leaving.as_deref()) {
        kept.servers.remove(&server_id(id)?);
    }
    let mut roster = Roster::default();
    kept.servers.values().cloned().for_each(|server| roster.insert(server));
    for line in items(request.joining.as_deref()) {
        let joiner = parse_joiner(line, multi_address)?;
        roster.check_conflicts(&joiner)?;
        kept.servers.remove(&joiner.id);
        roster.insert(joiner);
    }
    // Without a version it is what the leader's own file says, where 0.0.0.0 is good for itself.
    if let Some(id) = kept.wildcard().filter(|_| last.version == 0) {
        return Err(bad_arguments(format_args!(
            "the leader has a wildcard address for server.{id}, which other servers cannot connect \
             to. Add server.{id} with a routable address in the same request"
        )));
    }
    Ok(QuorumConfig { version: last.version, servers: roster.servers, hierarchy: None })
}

/// Reads one `server.<id>=<spec>`.
fn parse_joiner(line: &str, multi_address: bool) -> Result<ServerSpec, ErrorCode> {
    let parts: Vec<&str> = line.split('=').map(str::java_trim).filter(|p| !p.is_empty()).collect();
    let [key, spec] = parts[..] else {
        return Err(bad_arguments("Wrong format of server string"));
    };
    let id = server_id(key.rsplit_once('.').map_or(key, |(_, id)| id))?;
    let joiner = ServerSpec::parse(id, spec, multi_address).map_err(bad_arguments)?;
    if joiner.client.is_none() && joiner.secure_client.is_none() {
        return Err(bad_arguments(
            "Wrong format of server string - each server should have 3 ports specified",
        ));
    }
    Ok(joiner)
}

/// Servers, with an index of their addresses, so that the cost of a request is linear.
#[derive(Default)]
struct Roster {
    servers: BTreeMap<i64, ServerSpec>,
    users: BTreeMap<Address, BTreeSet<i64>>,
}

impl Roster {
    /// Replaces the server with the same id.
    fn insert(&mut self, server: ServerSpec) {
        for address in self.servers.get(&server.id).into_iter().flat_map(unmistakable_addresses) {
            self.users.entry(address).or_default().remove(&server.id);
        }
        for address in unmistakable_addresses(&server) {
            self.users.entry(address).or_default().insert(server.id);
        }
        self.servers.insert(server.id, server);
    }

    fn check_conflicts(&self, joiner: &ServerSpec) -> Result<(), ErrorCode> {
        let id = joiner.id;
        for address in unmistakable_addresses(joiner) {
            if let Some(other) =
                self.users.get(&address).into_iter().flatten().find(|it| **it != id)
            {
                return Err(bad_arguments(format_args!(
                    "{address} of server.{id} conflicts with server.{other}"
                )));
            }
        }
        Ok(())
    }
}

/// The addresses of a server that no other may have, in lower case: all but wildcard and loopback
/// ones.
fn unmistakable_addresses(server: &ServerSpec) -> Vec<Address> {
    let peers = server.addresses.iter().flat_map(|peer| [peer.quorum(), peer.election()]);
    let is_loopback = |address: &Address| {
        address.host.eq_ignore_ascii_case("localhost")
            || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let mut addresses: Vec<Address> = peers
        .chain(server.client.clone())
        .chain(server.secure_client.clone())
        .filter(|address| !address.is_wildcard() && !is_loopback(address))
        .collect();
    addresses.make_lowercase();
    addresses
}

fn items(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default().split(',').map(str::java_trim).filter(|item| !item.is_empty())
}

/// Java fails on the number, not on the argument: −5.
fn server_id(text: &str) -> Result<i64, ErrorCode> {
    text.parse().map_err(|_| {
        log::warn!("Reconfig failed - invalid server id {text:?}");
        ErrorCode::MarshallingError
    })
}
