//! Reloads the keystore and truststore when their files change, so that certificates can be rotated
//! without a restart. Established connections are not affected.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::config::{Password, TlsSettings};

/// The minimum time between two checks of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A value built from the keystore and truststore. There is no watcher thread: [`Self::get`] checks
/// the files, and holds the lock while it reloads them.
#[derive(Debug)]
pub struct Reloadable<T> {
    settings: TlsSettings,
    build: fn(&TlsSettings) -> Result<T, String>,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    value: T,
    files: Vec<Option<FileVersion>>,
    last_check: Instant,
}

/// Device, inode, size and modification time: changes when a file is replaced or rewritten.
type FileVersion = (u64, u64, u64, i64, i64);

impl<T: Clone> Reloadable<T> {
    pub fn new(
        settings: &TlsSettings,
        build: fn(&TlsSettings) -> Result<T, String>,
    ) -> Result<Self, String> {
        // Taken before loading, so that a concurrent change triggers a reload.
        let files = versions(settings);
        let state = State { value: build(settings)?, files, last_check: Instant::now() };
        Ok(Self { settings: settings.clone(), build, state: Mutex::new(state) })
    }

    /// The last value that loaded successfully. A failed reload is retried only after the files
    /// change again.
    pub fn get(&self) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.last_check.elapsed() >= CHECK_INTERVAL {
            state.last_check = Instant::now();
            let files = versions(&self.settings);
            if files != state.files {
                state.files = files;
                self.reload(&mut state.value);
            }
        }
        state.value.clone()
    }

    fn reload(&self, value: &mut T) {
        let prefix = self.settings.prefix;
        match (self.build)(&self.settings) {
            Ok(new) => {
                *value = new;
                log::info!(
                    "Reloaded the keystore and truststore of {prefix}* after a file changed"
                );
            }
            Err(why) => log::error!(
                "Failed to reload the keystore or truststore: {why}. Using the previous ones until \
                 the files are fixed"
            ),
        }
    }
}

/// Follows symbolic links, because secrets are often rotated by switching one.
fn versions(settings: &TlsSettings) -> Vec<Option<FileVersion>> {
    let stores = [&settings.key_store, &settings.trust_store];
    let files = stores.into_iter().flatten().flat_map(|store| {
        let password = match &store.password {
            Password::File(path) => Some(path),
            Password::Text(_) => None,
        };
        [Some(&store.path), password].into_iter().flatten()
    });
    let version =
        |file: Metadata| (file.dev(), file.ino(), file.len(), file.mtime(), file.mtime_nsec());
    files.map(|path: &PathBuf| fs::metadata(path).ok().map(version)).collect()
}
