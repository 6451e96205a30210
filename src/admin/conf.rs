//! What the server runs with. Java: `ZooKeeperServer.dumpConf` and its overrides.

use std::path::{Path, PathBuf};

use super::{Value, host};
use crate::config::{Address, ClientAddresses, Config, PeerRole, QuorumConfig};
use crate::storage::Layout;

pub fn layout(config: &Config) -> Layout {
    Layout::of(config)
}

/// The directories of snapshots and of logs.
pub fn directories(config: &Config) -> [PathBuf; 2] {
    let layout = layout(config);
    [layout.snap_dir(), layout.log_dir()]
}

/// Java's keys, in its order. `membership` is the one in force, if it is known.
pub fn values(
    config: &Config,
    membership: Option<&QuorumConfig>,
    clients: &ClientAddresses,
) -> Vec<(&'static str, Value)> {
    let me = config.server_id.and_then(|id| {
        let servers = &membership.unwrap_or(&config.quorum).servers;
        servers.get(&id).or_else(|| config.quorum.servers.get(&id))
    });
    let mut values = own(config, clients);
    if !config.distributed {
        return values;
    }
    let addresses = me.map_or(&[][..], |me| &me.addresses);
    let ports = |ports: Vec<u16>| {
        let mut texts: Vec<String> = ports.iter().map(u16::to_string).collect();
        texts.dedup();
        Value::Text(texts.join("|"))
    };
    let is_observer = me.map_or(config.peer_type, |me| me.role) == PeerRole::Observer;
    values.extend([
        ("initLimit", i64::from(config.init_limit).into()),
        ("syncLimit", i64::from(config.sync_limit).into()),
        ("electionAlg", 3.into()),
        ("electionPort", ports(addresses.iter().map(|a| a.election_port).collect())),
        ("quorumPort", ports(addresses.iter().map(|a| a.quorum_port).collect())),
        ("peerType", i64::from(is_observer).into()),
    ]);
    values
}

/// What a standalone server tells, too.
fn own(config: &Config, clients: &ClientAddresses) -> Vec<(&'static str, Value)> {
    let port = |it: &Option<Address>| Value::Whole(it.as_ref().map_or(-1, |it| it.port.into()));
    let [data, log] = directories(config);
    let size = |dir: &Path| Value::Whole(host::directory_size(dir) as i64);
    let id = config.server_id.filter(|_| config.distributed).unwrap_or(0);
    vec![
        ("clientPort", port(&clients.plaintext)),
        ("secureClientPort", port(&clients.tls)),
        ("dataDir", absolute(&data).into()),
        ("dataDirSize", size(&data)),
        ("dataLogDir", absolute(&log).into()),
        ("dataLogSize", size(&log)),
        ("tickTime", i64::from(config.tick_time_ms).into()),
        ("maxClientCnxns", i64::from(config.max_client_cnxns).into()),
        ("minSessionTimeout", i64::from(config.min_session_timeout_ms).into()),
        ("maxSessionTimeout", i64::from(config.max_session_timeout_ms).into()),
        ("clientPortListenBacklog", i64::from(config.client_port_listen_backlog).into()),
        ("serverId", id.into()),
    ]
}

fn absolute(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    here.join(path).display().to_string()
}
