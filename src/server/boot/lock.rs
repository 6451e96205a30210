//! Takes the lock of the data directories, and decides how long to wait for a server that has it.

use std::io;
use std::time::Duration;

use super::StorageSettings;
use crate::config::Address;
use crate::server::dir_lock::{self, Lock};
use crate::storage::StorageError;
use crate::transport::listener;

/// How long the data may still be those of a server that ends: it takes time to give back memory.
const LOCK_PATIENCE: Duration = Duration::from_secs(10);
/// When one that still listens for clients is taken to go on. `zkServer.sh start` looks for a
/// second whether this one lives: it must have refused by then.
const SERVES_AFTER: Duration = Duration::from_millis(500);

/// Keeps every other server off the data for as long as the process lives: of two, each would cut
/// off what the other has acknowledged. False when another had to be waited for: then nothing is
/// locked yet.
pub fn lock_directories(
    settings: &StorageSettings,
    client_address: Option<&Address>,
) -> Result<bool, StorageError> {
    match try_lock_directories(settings, client_address)? {
        Lock::Acquired => Ok(true),
        Lock::Released => Ok(false),
        Lock::Held(dir) => Err(StorageError::Datadir(format!(
            "Data directory {} is locked by another server. Stop that server, or give this one \
             its own dataDir and dataLogDir",
            dir.display()
        ))),
    }
}

pub(crate) fn try_lock_directories(
    settings: &StorageSettings,
    client_address: Option<&Address>,
) -> Result<Lock, StorageError> {
    let in_use = |e: io::Error| e.kind() == io::ErrorKind::AddrInUse;
    let is_served = || client_address.is_some_and(|a| listener::bind(a, -1).is_err_and(in_use));
    let ends = |waited| waited < SERVES_AFTER || (waited < LOCK_PATIENCE && !is_served());
    let StorageSettings { disk, layout, recovery, .. } = settings;
    layout.prepare(&**disk, recovery.create_dirs)?;
    dir_lock::acquire(&**disk, layout, ends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::config::launch::CommandLine;
    use crate::config::load::config_read_by;
    use crate::server::boot::storage_settings;
    use crate::storage::Layout;

    #[test]
    fn data_belong_to_one_server_whatever_their_directories_are_called() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-lock-{}", std::process::id()));
        std::fs::create_dir(&dir).unwrap();
        let (data, alias) = (dir.join("data"), dir.join("alias"));
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, &alias).unwrap();
        let words =
            CommandLine { rest: vec!["2181".into(), "/d".into()], ..CommandLine::default() };
        let config = config_read_by(&words, &|_| Err(io::ErrorKind::NotFound.into())).unwrap();
        let layout = Layout::new(data.clone(), Some(alias));
        let settings = StorageSettings { layout, ..storage_settings(&config) };
        lock_directories(&settings, None).unwrap();
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let served = Address::new("127.0.0.1", server.local_addr().unwrap().port());
        let data = data.join("version-2");
        let refused = lock_directories(&settings, Some(&served)).unwrap_err();
        let expected = format!("Data directory {} is locked by another server", data.display());
        assert!(refused.to_string().starts_with(&expected), "{refused}");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn two_servers_share_no_data_log_dir() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-log-lock-{}", std::process::id()));
        let settings_of = |name| StorageSettings {
            layout: Layout::new(dir.join(name), Some(dir.join("logs"))),
            ..storage_settings(&Config::defaults())
        };
        lock_directories(&settings_of("first"), None).unwrap();
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let served = Address::new("127.0.0.1", server.local_addr().unwrap().port());
        let refused = lock_directories(&settings_of("second"), Some(&served)).unwrap_err();
        let logs = dir.join("logs/version-2");
        let expected = format!("Data directory {} is locked by another server", logs.display());
        assert!(refused.to_string().starts_with(&expected), "{refused}");
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
