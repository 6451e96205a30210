//! Reloads the keystore and truststore when their files change, so that certificates can be rotated
//! without a restart, and reports what is in use. Established connections are not affected.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use std::{fmt, mem};

use super::extensions::Usage;
use super::member::InUse;
use super::self_check::{Acceptance, Objection, SelfCheck};
use super::stores::Stores;
use crate::config::{Password, TlsSettings};

/// The minimum time between two checks of the files for a handshake.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The endpoints of this process that [`in_use`] reports.
static MONITORED: Mutex<Vec<Weak<dyn Monitored>>> = Mutex::new(Vec::new());

pub(super) type Build<T> = fn(&TlsSettings, &Stores) -> Result<T, String>;

/// A value built from the keystore and truststore. There is no watcher thread: [`Self::get`] and
/// [`in_use`] check the files, and hold the lock while they reload them.
#[derive(Debug)]
pub(super) struct Reloadable<T>(Arc<Mutex<State<T>>>);

#[derive(Debug)]
struct State<T> {
    settings: TlsSettings,
    side: Usage,
    /// The setting under which its certificate is reported.
    label: Option<String>,
    build: Build<T>,
    stores: Stores,
    value: T,
    files: Vec<Option<FileVersion>>,
    last_check: Instant,
    problem: Option<Problem>,
    self_check: Option<SelfCheck>,
    /// Whether a chain has ever passed the self-check; `None` until it has run. If none has, the
    /// peers' settings differ from this server's, and a failure means nothing.
    has_passed: Option<bool>,
    /// The hosts of the last certificate that passed. Behind NAT, peers verify one of them that the
    /// server lines do not show.
    hosts: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
struct FileVersion {
    /// Device, inode, size and mtime.
    content: ([u64; 3], [i64; 2]),
    /// Also changes with the owner and the mode.
    ctime: [i64; 2],
}

/// What is wrong with the current files. The strings name a setting.
#[derive(Debug)]
pub(super) enum Problem {
    /// The previous keystore and truststore are in use.
    Unusable(String),
    /// The previous keystore is in use, with the current truststore.
    HeldBack(String, Objection),
    /// The current files are in use.
    Rejected(String, Objection),
    /// The current files are in use, and only the peers can tell whether they work. No alert.
    Unverified(String, Objection),
}

impl Problem {
    pub fn is_doubt(&self) -> bool {
        matches!(self, Self::Unverified(..))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unusable(why) => write!(
                f,
                "Failed to reload the keystore or truststore: {why}. Using the previous ones until \
                 the files are fixed"
            ),
            Self::HeldBack(setting, why) => write!(
                f,
                "New certificate not loaded, because peers would reject it: {setting}: {why}. \
                 Using the previous one until then, or until a restart"
            ),
            Self::Rejected(setting, why) => {
                write!(f, "Peers would reject this server's certificate: {setting}: {why}")
            }
            Self::Unverified(setting, why) => write!(
                f,
                "This server does not trust its own certificate, which is harmless only if its \
                 peers do: {setting}: {why}"
            ),
        }
    }
}

impl<T: Clone + Send + 'static> Reloadable<T> {
    pub fn new(
        settings: &TlsSettings,
        side: Usage,
        self_check: Option<SelfCheck>,
        build: Build<T>,
    ) -> Result<Self, String> {
        // Taken before loading, so that a concurrent change triggers a reload.
        let files = versions(settings, self_check.as_ref());
        let stores = Stores::load(settings, side)?;
        Ok(Self(Arc::new(Mutex::new(State {
            settings: settings.clone(),
            side,
            label: None,
            build,
            value: build(settings, &stores)?,
            stores,
            files,
            last_check: Instant::now(),
            problem: None,
            self_check,
            has_passed: None,
            hosts: Vec::new(),
        }))))
    }

    /// Includes it in [`in_use`]. `keystore` names the store in the settings, if its certificate is
    /// presented.
    pub fn monitor(&self, keystore: Option<&str>) {
        let mut state = lock(&self.0);
        state.label = keystore.map(|name| format!("{}{name}.location", state.settings.prefix));
        let mut all = lock(&MONITORED);
        all.retain(|endpoint| endpoint.strong_count() > 0);
        all.push(Arc::downgrade(&self.0) as _);
    }

    /// The value in use.
    pub fn get(&self) -> T {
        let mut state = lock(&self.0);
        if state.last_check.elapsed() >= CHECK_INTERVAL {
            // The time or a new hostname can release a certificate, and an election cannot wait.
            let is_held_back = matches!(state.problem, Some(Problem::HeldBack(..)));
            state.refresh(is_held_back);
        }
        state.value.clone()
    }

    pub fn stores(&self) -> Stores {
        lock(&self.0).stores.clone()
    }

    pub fn observe_peer(&self, chain: &[Vec<u8>], usage: Usage) {
        let state = lock(&self.0);
        if let Some(check) = &state.self_check {
            check.peers.observe(chain, usage, &state.stores);
        }
    }

    /// Why peers would or might reject the certificate in use. They may have pinned it.
    /// `server` has the certificate of this member's election port.
    pub fn rejection(&self, server: &Stores) -> Option<Problem> {
        let state = lock(&self.0);
        let check = state.self_check.as_ref()?;
        let (keys, truststores) = (&state.stores.keys, check.truststores().ok()?);
        let objection = match check.verify(keys, &truststores).err()? {
            Objection::NotPinned(_) if check.has_peers() => {
                check.verify_hosts(keys, &truststores).err()?
            }
            objection => objection,
        };
        match check.compare_hosts(objection, &state.stores, server)? {
            why @ Objection::Chain(_) => Some(Problem::Rejected(state.keystore_setting(), why)),
            why => Some(Problem::Unverified(state.keystore_setting(), why)),
        }
    }
}

impl<T> State<T> {
    fn refresh(&mut self, even_if_unchanged: bool) {
        let files = versions(&self.settings, self.self_check.as_ref());
        let old = mem::replace(&mut self.files, files);
        let has_changed = old != self.files;
        if has_changed || even_if_unchanged {
            let before = self.problem.as_ref().map(Problem::to_string);
            let content = |file: &Option<FileVersion>| file.as_ref().map(|it| it.content);
            let was_written = old.iter().map(content).ne(self.files.iter().map(content));
            self.problem =
                self.reload(was_written).unwrap_or_else(|why| Some(Problem::Unusable(why)));
            if let Some(doubt) = self.problem.take_if(|it| it.is_doubt()) {
                log::warn!("{doubt}");
            }
            match self.problem.as_ref().map(Problem::to_string) {
                after if after == before && !has_changed => {}
                Some(problem) => log::error!("{problem}"),
                None => log::info!(
                    "Reloaded the keystore and truststore of {}* after a file changed",
                    self.settings.prefix
                ),
            }
        }
        self.last_check = Instant::now();
    }

    fn reload(&mut self, was_written: bool) -> Result<Option<Problem>, String> {
        let mut new = Stores::load(&self.settings, self.side)?;
        let problem = self.examine(&new)?;
        // A truststore is never held back, because it may remove a compromised CA.
        if matches!(problem, Some(Problem::HeldBack(..))) {
            new.keys = Arc::clone(&self.stores.keys);
        }
        // A retry or a new owner must not discard the cached CRLs.
        if was_written || !new.has_certificates_of(&self.stores) {
            self.value = (self.build)(&self.settings, &new)?;
            self.stores = new;
        }
        Ok(problem)
    }

    fn examine(&mut self, new: &Stores) -> Result<Option<Problem>, String> {
        let Some(check) = &self.self_check else { return Ok(None) };
        let truststores = check.truststores()?;
        let Err(why) = check.verify(&new.keys, &truststores) else {
            self.has_passed = Some(true);
            self.hosts = check.hosts(&new.keys, &truststores);
            return Ok(None);
        };
        // The files may have changed before the first check, or DNS may have failed during it.
        if self.hosts.is_empty() && check.verify(&self.stores.keys, &truststores).is_ok() {
            self.hosts = check.hosts(&self.stores.keys, &truststores);
        }
        let old = check.verify_chains(&self.stores.keys, &truststores).ok();
        let has_passed = old.is_some() || self.has_passed == Some(true);
        self.has_passed = Some(has_passed);
        let is_conclusive = match why {
            Objection::Chain(_) => true,
            Objection::OtherCa(_) | Objection::NotPinned(_) => check.shares_trust(),
            // No certificate has ever matched, so the server lines say nothing about the peers.
            Objection::Host(..) if self.hosts.is_empty() => return Ok(None),
            Objection::Host(..) if check.keeps_host(&new.keys, &truststores, &self.hosts) => false,
            Objection::Host(..) => true,
            Objection::FewerHosts(..) => false,
        };
        Ok(match old {
            _ if !is_conclusive => Some(Problem::Unverified(self.keystore_setting(), why)),
            Some(Acceptance::IssuedByCa) => Some(Problem::HeldBack(self.keystore_setting(), why)),
            // The peers may have replaced a pinned certificate already.
            Some(Acceptance::Pinned) | None => {
                has_passed.then(|| Problem::Rejected(self.keystore_setting(), why))
            }
        })
    }

    fn keystore_setting(&self) -> String {
        self.settings.key_store.as_ref().map(|store| store.setting.clone()).unwrap_or_default()
    }
}

trait Monitored: Send + Sync {
    fn in_use(&self) -> InUse;
}

impl<T: Send> Monitored for Mutex<State<T>> {
    fn in_use(&self) -> InUse {
        let mut state = lock(self);
        // The first self-check runs here, so that DNS does not delay the start.
        let is_unchecked = state.self_check.is_some() && state.has_passed.is_none();
        // Not every cure changes a file: the process may have lacked file descriptors.
        let has_problem = state.problem.is_some();
        state.refresh(is_unchecked || has_problem);
        let chain = |setting: &String| state.stores.expiring(state.side, setting);
        InUse {
            certificates: state.label.iter().flat_map(chain).collect(),
            problem: state.problem.as_ref().map(Problem::to_string),
        }
    }
}

/// Reloads what has changed, and reports on each of the server's endpoints.
pub(crate) fn in_use() -> Vec<InUse> {
    let endpoints: Vec<_> = lock(&MONITORED).iter().filter_map(Weak::upgrade).collect();
    endpoints.iter().map(|endpoint| endpoint.in_use()).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Follows symbolic links, because secrets are often rotated by switching one.
fn versions(settings: &TlsSettings, self_check: Option<&SelfCheck>) -> Vec<Option<FileVersion>> {
    let verifiers = self_check.into_iter().flat_map(SelfCheck::settings).chain([settings]);
    let stores = verifiers.map(|it| &it.trust_store).chain([&settings.key_store]);
    let files = stores.flatten().flat_map(|store| {
        let password = match &store.password {
            Password::File(path) => Some(path),
            Password::Text(_) => None,
        };
        [Some(&store.path), password].into_iter().flatten()
    });
    let version = |file: Metadata| FileVersion {
        content: ([file.dev(), file.ino(), file.len()], [file.mtime(), file.mtime_nsec()]),
        ctime: [file.ctime(), file.ctime_nsec()],
    };
    files.map(|path: &PathBuf| fs::metadata(path).ok().map(version)).collect()
}
