//! Root works in a directory as its owner, so links in it lead only where that user could write
//! anyway. `bin/zkEnv.sh` does the same for the scripts.

mod account;
mod writer;

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{self, Path, PathBuf};

pub(crate) use crate::base::sys::effective_uid;
pub use account::{Account, use_default_umask};
pub use writer::Writer;

/// Linux's limit for one path.
const MAX_LINKS: usize = 40;

/// The owner of a file, other than root.
#[derive(Debug, Clone, Copy)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

impl Owner {
    pub fn of(file: &Metadata) -> Option<Self> {
        (file.uid() != 0 && is_mapped(file.uid()))
            .then(|| Self { uid: file.uid(), gid: file.gid() })
    }

    pub fn is_in_group(self, gid: u32) -> bool {
        Account::of(self.uid, self.gid).is_in_group(gid)
    }
}

/// Who may write to a directory besides its owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Sharing {
    #[default]
    None,
    Group(u32),
    Everybody,
}

impl Sharing {
    pub fn of(dir: &Metadata) -> Self {
        let has = |bit: u32| dir.is_dir() && dir.mode() & bit != 0;
        if has(libc::S_IWOTH) {
            // In a sticky directory such as `/tmp`, each user's files are its own.
            if has(libc::S_ISVTX) { Self::None } else { Self::Everybody }
        } else if has(libc::S_IWGRP) {
            Self::Group(dir.gid())
        } else {
            Self::None
        }
    }
}

/// Why a path was not resolved to its end.
#[derive(Debug)]
enum Obstacle {
    Link,
    Inaccessible(io::Error),
}

/// In a user namespace, the files of the host's root belong to an ID that nobody can assume.
fn is_mapped(uid: u32) -> bool {
    let contains = |line: &str| {
        let numbers: Vec<u32> = line.split_whitespace().flat_map(str::parse).collect();
        matches!(numbers[..], [first, _, count] if uid >= first && uid - first < count)
    };
    fs::read_to_string("/proc/self/uid_map").map_or(true, |map| map.lines().any(contains))
}

/// A path that root has resolved as far as it exists, without following another user's link.
/// For a caller other than root it is just the path.
#[derive(Debug, Default)]
pub struct Resolved {
    named: PathBuf,
    /// The same place through `handle`, which no rename of an ancestor can redirect.
    pinned: PathBuf,
    handle: Option<File>,
    obstacle: Option<Obstacle>,
    /// Whether every component was resolved.
    pub is_complete: bool,
    /// The owner of the last component that was resolved.
    pub owner: Option<Owner>,
    /// Who else may write to that component.
    pub sharing: Sharing,
    /// The last owner on the way. This user can change what the path refers to.
    pub controller: Option<Owner>,
}

impl Resolved {
    pub fn new(path: &Path) -> io::Result<Self> {
        let mut resolved = Self { named: path.into(), ..Self::default() };
        if effective_uid() != 0 {
            return Ok(resolved);
        }
        let mut rest = path::absolute(Path::new(".").join(path))?;
        let mut options = File::options();
        let mut links = 0;
        options.read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW);
        while let Some(name) = rest.iter().next() {
            let next = resolved.pinned.join(name);
            let mut after = PathBuf::from_iter(rest.iter().skip(1));
            let handle = match options.open(&next) {
                Ok(handle) => handle,
                Err(error) => {
                    resolved.obstacle = Some(Obstacle::Inaccessible(error));
                    break;
                }
            };
            let file = handle.metadata()?;
            resolved.owner = Owner::of(&file).or(resolved.owner.filter(|_| file.is_symlink()));
            resolved.controller = resolved.owner.or(resolved.controller);
            resolved.sharing = Sharing::of(&file);
            if !file.is_symlink() {
                resolved.pinned = resolved.controller.map_or(next, |_| path_of(&handle));
                resolved.handle = Some(handle);
            } else if resolved.owner.is_some() || links == MAX_LINKS {
                resolved.obstacle = Some(Obstacle::Link);
                break;
            } else {
                after = fs::read_link(next)?.join(after);
                links += 1;
            }
            rest = after;
        }
        resolved.is_complete = rest.as_os_str().is_empty();
        resolved.pinned.extend(&rest);
        Ok(resolved)
    }

    /// Whether the path continues through a link of another user.
    pub fn has_foreign_link(&self) -> bool {
        matches!(self.obstacle, Some(Obstacle::Link))
    }

    /// The path for the current user. It is pinned if another user could redirect root, or if the
    /// owner cannot pass an ancestor, as with a container's volume on the host.
    pub fn path(&self) -> &Path {
        let is_denied = |error: io::Error| error.kind() == ErrorKind::PermissionDenied;
        let is_pinned = self.controller.is_some()
            && (effective_uid() == 0 || fs::metadata(&self.named).is_err_and(is_denied));
        if is_pinned { &self.pinned } else { &self.named }
    }

    /// The path for use with a [`Writer`], which pins root's paths itself.
    pub fn path_for_writer(&self) -> &Path {
        if effective_uid() == 0 { &self.named } else { self.path() }
    }

    /// Translates a path below [`Self::path`] back to the name that the operator knows.
    pub fn name_of(&self, path: &Path) -> Option<PathBuf> {
        Some(self.named.join(path.strip_prefix(self.path()).ok()?))
    }
}

/// A path that refers to an open file, whatever happens to its name.
fn path_of(handle: &File) -> PathBuf {
    format!("/proc/self/fd/{}", handle.as_raw_fd()).into()
}

/// Runs `work` as `owner`, or else as the caller.
pub fn act_as<T>(owner: Option<Owner>, work: impl FnOnce() -> T) -> io::Result<T> {
    match owner {
        Some(Owner { uid, gid }) => Account::of(uid, gid).act(work),
        None => Ok(work()),
    }
}

/// Runs `work` as the owner of the directory of `file`. It must use the path that it is given.
pub fn with_file<T>(file: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let dir = Resolved::new(crate::storage::disk::parent(file))?;
    act_as(dir.owner, || work(&dir.path().join(file.file_name().unwrap_or_default())))?
}
