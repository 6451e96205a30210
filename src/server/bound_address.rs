//! Logs the bound client addresses exactly as Java does, because Testcontainers and start scripts
//! wait for that line. Java: `NIOServerCnxnFactory.configure`, `InetSocketAddress.toString`.

use std::net::{IpAddr, SocketAddr};

use crate::config::{Address, Config, WILDCARD};

/// `bound` holds the plaintext address, if any, followed by the TLS address, if any.
pub(super) fn log(config: &Config, bound: &[SocketAddr]) {
    for address in describe(config, bound) {
        log::info!("binding to port {address}");
    }
}

fn describe(config: &Config, bound: &[SocketAddr]) -> Vec<String> {
    let own = config.server_id.and_then(|id| config.quorum.servers.get(&id));
    let in_server_line = own.is_some_and(|own| !own.client_from_static);
    let ports = [
        (&config.client_address, in_server_line || config.client_port_address.is_some()),
        (&config.secure_client_address, config.secure_client_port_address.is_some()),
    ];
    let configured = ports.into_iter().filter_map(|(at, has_host)| Some((at.as_ref()?, has_host)));
    configured.zip(bound).map(|((at, has_host), bound)| java_format(at, has_host, *bound)).collect()
}

/// Java prints `hostname/ip:port`. An IP literal has an empty hostname, but the wildcard that Java
/// chooses when no host is configured is named `0.0.0.0`.
fn java_format(configured: &Address, has_host: bool, bound: SocketAddr) -> String {
    let port = bound.port();
    if configured.host.parse::<IpAddr>().is_err() {
        return format!("{}/{}", configured.host, Address::new(&bound.ip().to_string(), port));
    }
    // The socket of a wildcard address is bound to `::`, whichever wildcard was configured.
    let hostname = if has_host { "" } else { WILDCARD };
    format!("{hostname}/{}", Address::new(&configured.host, port))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use super::*;
    use crate::config::launch::CommandLine;
    use crate::config::load::config_read_by;

    fn described(settings: &str, bound: &[&str]) -> Vec<String> {
        let read = |path: &Path| match path.to_str() {
            Some("/zoo.cfg") => Ok(format!("dataDir=/d\ninitLimit=5\nsyncLimit=2\n{settings}")),
            Some("/d/myid") => Ok("1".into()),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let arguments = CommandLine { rest: vec!["/zoo.cfg".into()], ..CommandLine::default() };
        let config = config_read_by(&arguments, &|path| read(path).map(Into::into)).unwrap();
        describe(&config, &Vec::from_iter(bound.iter().map(|at| at.parse().unwrap())))
    }

    #[test]
    fn addresses_are_printed_in_java_format() {
        for (settings, bound, expected) in [
            ("clientPort=2181", "[::]:2181", "0.0.0.0/0.0.0.0:2181"),
            ("secureClientPort=2281", "[::]:2281", "0.0.0.0/0.0.0.0:2281"),
            ("server.1=a:1:2;2181", "[::]:2181", "/0.0.0.0:2181"),
            ("server.1=a:1:2\nclientPort=2181", "[::]:2181", "0.0.0.0/0.0.0.0:2181"),
            ("clientPort=7\nclientPortAddress=0.0.0.0", "[::]:7", "/0.0.0.0:7"),
            ("clientPort=7\nclientPortAddress=::1", "[::1]:7", "/[0:0:0:0:0:0:0:1]:7"),
            ("clientPort=7\nclientPortAddress=zk1", "10.0.0.1:7", "zk1/10.0.0.1:7"),
        ] {
            assert_eq!(described(settings, &[bound]), [expected], "{settings}");
        }
    }

    #[test]
    fn each_port_is_paired_with_its_own_socket() {
        let settings = "clientPort=1\nsecureClientPort=2\nsecureClientPortAddress=zk1";
        let expected = ["0.0.0.0/0.0.0.0:1", "zk1/10.0.0.1:2"];
        assert_eq!(described(settings, &["[::]:1", "10.0.0.1:2"]), expected);
    }
}
