//! How a command gets at a server's `dataDir` and `dataLogDir`: it makes sure that they are the
//! server's, and works in them as their owner.

use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use super::owner::{Owner, Resolved, Sharing, Writer, effective_uid};
use super::processes;
use crate::config::Config;
use crate::server::boot::{self, StorageSettings};
use crate::server::run_marker;
use crate::storage::Layout;
use crate::storage::layout::VERSION_DIR;

#[derive(Debug)]
pub enum DataDirError {
    Relative(PathBuf),
    Ambiguous { here: PathBuf, other: PathBuf },
    Unconfirmed { dir: PathBuf, uid: u32 },
    TwoOwners(u32, u32),
    Io(io::Error),
}

impl From<io::Error> for DataDirError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl fmt::Display for DataDirError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Relative(dir) => write!(
                f,
                "Relative data directory: {} holds no usable data when seen from here. Run \
                 this command in the server's working directory, or configure an absolute path",
                dir.display()
            ),
            Self::Ambiguous { here, other } => write!(
                f,
                "Relative data directory: the server may use {} or {}. Run this command in the \
                 server's working directory, or configure an absolute path",
                here.display(),
                other.display()
            ),
            Self::Unconfirmed { dir, uid } => write!(
                f,
                "Not a data directory: {} is named in a configuration that UID {uid} can change. \
                 If the path is right, create {VERSION_DIR} in it for the server's user",
                dir.display()
            ),
            Self::TwoOwners(one, other) => write!(
                f,
                "dataDir belongs to UID {one}, but dataLogDir to UID {other}. Run this command as \
                 the server's user"
            ),
            Self::Io(error) => write!(f, "Unable to access the data directory: {error}"),
        }
    }
}

impl std::error::Error for DataDirError {}

fn has_server_files(dir: &Path) -> bool {
    let names = [VERSION_DIR, "myid", run_marker::FILE_NAME];
    names.iter().any(|name| dir.join(name).symlink_metadata().is_ok())
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|files| files.flatten().all(|it| it.file_name() == "lost+found"))
}

/// A relative path depends on the server's working directory, which nothing records. The caller's
/// is taken for it if it has the files, and the configuration's own installation has no others.
pub fn check_working_directory(config: &Config) -> Result<(), DataDirError> {
    let is_relative = |dir: &&PathBuf| dir.is_relative() && !dir.as_os_str().is_empty();
    let Some(dir) = [&config.data_dir, &config.data_log_dir].into_iter().find(is_relative) else {
        return Ok(());
    };
    if !has_server_files(dir) {
        return Err(DataDirError::Relative(dir.clone()));
    }
    let file = path::absolute(Path::new(".").join(&config.config_path))?;
    let nearest = file.ancestors().map(|base| base.join(dir)).find(|it| has_server_files(it));
    match (dir.canonicalize()?, nearest.map(fs::canonicalize).transpose()?) {
        (here, Some(other)) if here != other => Err(DataDirError::Ambiguous { here, other }),
        _ => Ok(()),
    }
}

/// The one user that owns the snapshots and the logs, unless that is root.
pub fn common_owner(owners: [Option<Owner>; 2]) -> Result<Option<Owner>, DataDirError> {
    match owners {
        [Some(one), Some(other)] if one.uid != other.uid => {
            Err(DataDirError::TwoOwners(one.uid, other.uid))
        }
        [one, other] => Ok(one.or(other)),
    }
}

pub fn running_server(config: &Config) -> Option<processes::Process> {
    processes::started_with(Path::new(&config.config_path)).filter(|it| has_access(it, config))
}

/// Any user can give a process a server's arguments, so its user must have access to the data too.
pub fn has_access(server: &processes::Process, config: &Config) -> bool {
    let Ok(process) = fs::metadata(format!("/proc/{}", server.id)) else { return false };
    let Some(user) = Owner::of(&process) else { return true };
    fs::metadata(boot::storage_settings(config).layout.snap_dir()).is_ok_and(|data| {
        let is_owner = Owner::of(&data).is_some_and(|owner| owner.uid == user.uid);
        is_owner || matches!(Sharing::of(&data), Sharing::Group(gid) if user.is_in_group(gid))
    })
}

/// For root, the user that runs the server: that of its process, or else the owner of its data.
/// `None` if that is root too, and for other callers.
pub fn service_user(config: &Config) -> Option<Owner> {
    if effective_uid() != 0 || config.data_dir.as_os_str().is_empty() {
        return None;
    }
    match running_server(config) {
        Some(server) => Owner::of(&fs::metadata(format!("/proc/{}", server.id)).ok()?),
        None => DataDirs::open(config).ok()?.owner,
    }
}

pub struct DataDirs {
    storage: StorageSettings,
    /// `dataDir` and `dataLogDir`.
    dirs: [Resolved; 2],
    owner: Option<Owner>,
    /// A group may write to a directory, and the owner could not give it the new files.
    stays_root: bool,
}

impl DataDirs {
    pub fn open(config: &Config) -> Result<Self, DataDirError> {
        check_working_directory(config)?;
        let storage = boot::storage_settings(config);
        let layout = &storage.layout;
        let dirs = [Resolved::new(&layout.data_dir)?, Resolved::new(&layout.data_log_dir)?];
        // The root of a volume often belongs to root, and only the files to the server's user.
        let files = [Resolved::new(&layout.snap_dir())?, Resolved::new(&layout.log_dir())?];
        let owner =
            common_owner([files[0].owner.or(dirs[0].owner), files[1].owner.or(dirs[1].owner)])?;
        let excludes_owner = |dir: &Resolved| match (dir.sharing, owner) {
            (Sharing::Group(gid), Some(owner)) => !owner.is_in_group(gid),
            _ => false,
        };
        let stays_root = dirs.iter().chain(&files).any(excludes_owner)
            && !files.iter().any(Resolved::has_foreign_link);
        let is_unrelated = |dir: &&PathBuf| !has_server_files(dir) && !is_empty(dir);
        if let Some(Owner { uid, .. }) = Resolved::new(config.config_path.as_ref())?.controller
            && owner.is_none_or(|owner| owner.uid != uid)
            && let Some(dir) =
                [&layout.data_dir, &layout.data_log_dir].into_iter().find(is_unrelated)
        {
            return Err(DataDirError::Unconfirmed { dir: dir.clone(), uid });
        }
        Ok(Self { storage, dirs, owner, stays_root })
    }

    /// Runs `work` for the owner. It must make every change through the settings that it is given.
    pub fn as_owner<T>(&self, work: impl FnOnce(&StorageSettings) -> T) -> Result<T, DataDirError> {
        let run = |writer: Writer| {
            let is_separate = self.storage.layout.data_dir != self.storage.layout.data_log_dir;
            let log_dir = is_separate.then(|| self.dirs[1].path_for_writer().to_owned());
            let layout = Layout::new(self.dirs[0].path_for_writer(), log_dir);
            work(&StorageSettings { disk: Arc::new(writer), layout, ..self.storage.clone() })
        };
        match self.stays_root {
            true => Ok(run(Writer::representing(self.owner))),
            false => Ok(Writer::run(self.owner, run)?),
        }
    }

    /// Gives a `version-2` that root has created to the users of the directory above. It must be
    /// readable already, since they can give that name to any directory next to it.
    pub fn hand_over(&self) -> Result<(), DataDirError> {
        let mut options = fs::File::options();
        options.read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW);
        for dir in self.dirs.iter().filter(|dir| dir.is_complete) {
            if let Ok(files) = options.open(dir.path().join(VERSION_DIR))
                && files.metadata().is_ok_and(|it| it.uid() == 0 && it.mode() & 0o5 == 0o5)
            {
                Writer::representing(dir.owner).share(&files, &fs::metadata(dir.path())?)?;
            }
        }
        Ok(())
    }

    /// Whether the files will be root's although the server may be any user, as in `/tmp`.
    pub fn is_owner_unknown(&self) -> bool {
        let is_public = |dir: &Resolved| {
            let existing = dir.path().ancestors().find_map(|it| fs::metadata(it).ok());
            dir.sharing == Sharing::None && existing.is_some_and(|it| it.mode() & 0o002 != 0)
        };
        effective_uid() == 0 && self.owner.is_none() && self.dirs.iter().any(is_public)
    }

    /// The name that the operator knows for a path within [`Self::as_owner`].
    pub fn name_of(&self, path: &Path) -> PathBuf {
        self.dirs.iter().find_map(|dir| dir.name_of(path)).unwrap_or_else(|| path.into())
    }
}
