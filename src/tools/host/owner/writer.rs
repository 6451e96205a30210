//! Writes in a directory on behalf of its users. Root follows none of their links, and whoever may
//! write to a directory can use the files that are created in it.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use super::{Obstacle, Owner, Resolved, Sharing, act_as, effective_uid, path_of};
use crate::storage::disk::{self, DirEntry, Disk, DiskFile, Existing, FileStat, RealDisk};

#[derive(Debug, Clone, Copy, Default)]
pub struct Writer {
    /// The user whom root works for without becoming that user. It gets the new files.
    represented: Option<Owner>,
}

/// A path whose directory no other user can redirect while this value lives.
pub struct Pinned {
    _dir: Resolved,
    path: PathBuf,
}

impl AsRef<Path> for Pinned {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl Writer {
    /// Runs `work` as `owner`. Root that lacks `CAP_SETUID` stays root, so `work` must make every
    /// change through the writer.
    pub fn run<T>(owner: Option<Owner>, work: impl FnOnce(Self) -> T) -> io::Result<T> {
        match act_as(owner, || ()) {
            Ok(()) => act_as(owner, || work(Self::default())),
            Err(_) => Ok(work(Self::representing(owner))),
        }
    }

    /// For root that stays root.
    pub fn representing(represented: Option<Owner>) -> Self {
        Self { represented }
    }

    /// The caller must not follow a link in the last component.
    pub fn pin(&self, path: &Path) -> io::Result<Pinned> {
        let mut dir = Resolved::new(disk::parent(path))?;
        match dir.obstacle.take() {
            Some(Obstacle::Link) => {
                let text = "the path has a link of a user that root cannot act as. Name the \
                            link's target instead, or run this as that user";
                return Err(io::Error::new(ErrorKind::PermissionDenied, text));
            }
            // That user could create the missing component as a link.
            Some(Obstacle::Inaccessible(error)) if dir.controller.is_some() => return Err(error),
            _ => {}
        }
        let path = dir.path().join(path.file_name().unwrap_or_default());
        Ok(Pinned { _dir: dir, path })
    }

    /// Opens a file, or creates it for the represented user. Without `CAP_CHOWN` it stays root's.
    pub fn open_or_create(&self, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        let path = self.pin(path)?;
        match options.clone().create_new(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                self.open_existing(path.as_ref(), options)
            }
            created => created.inspect(|file| _ = self.give(file)),
        }
    }

    fn open_existing(&self, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        // A pipe in place of the file must not block the command.
        let file = options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
        if self.represented.is_some() && file.metadata()?.nlink() > 1 {
            return Err(io::Error::new(ErrorKind::PermissionDenied, "the file is a hard link"));
        }
        Ok(file)
    }

    /// Creates a directory that only its owner can use.
    pub fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        let pinned = self.pin(dir)?;
        DirBuilder::new().mode(0o700).create(&pinned)?;
        if let Some(created) = open_new(pinned.as_ref())? {
            _ = self.give(&created);
        }
        Ok(())
    }

    /// Makes the represented user the owner of a file that this process has created.
    pub fn give(&self, file: &File) -> io::Result<()> {
        self.represented.map_or(Ok(()), |it| fchown(file, Some(it.uid), Some(it.gid)))
    }

    /// Gives a file of this process to those who may write to `dir`: its group, or everybody, and
    /// the represented user. The server may be any of them.
    pub fn share(&self, file: &File, dir: &Metadata) -> io::Result<()> {
        let own = file.metadata()?;
        let sharing = Sharing::of(dir);
        let access = if own.is_dir() { 0o7 } else { 0o6 };
        let added = match sharing {
            Sharing::None => 0,
            Sharing::Everybody => access << 3 | access,
            Sharing::Group(gid) if own.gid() == gid => access << 3,
            Sharing::Group(gid) => match fchown(file, None, Some(gid)) {
                Ok(()) => access << 3,
                Err(error) if is_meant_for_group(dir) => return Err(unusable("GID", gid, &error)),
                Err(_) => 0,
            },
        };
        if own.mode() & added != added {
            file.set_permissions(Permissions::from_mode(own.mode() | added))?;
        }
        let Some(owner) = self.represented else { return Ok(()) };
        let (gid, has_access) = match sharing {
            Sharing::None => (Some(owner.gid), false),
            Sharing::Group(gid) => (None, owner.is_in_group(gid)),
            Sharing::Everybody => (Some(owner.gid), true),
        };
        match fchown(file, Some(owner.uid), gid) {
            Err(error) if !has_access => Err(unusable("UID", owner.uid, &error)),
            _ => Ok(()),
        }
    }

    /// Removes the new entry if the server could not use it.
    fn share_new(&self, path: &Path) -> io::Result<()> {
        let Some(created) = open_new(path)? else { return Ok(()) };
        self.share(&created, &fs::metadata(disk::parent(path))?).inspect_err(|_| {
            _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        })
    }
}

/// Whether a directory's group may be how the server reaches it, although this process is not a
/// member. Not so if `chown USER` has left root's group, or if the access comes from an ACL.
fn is_meant_for_group(dir: &Metadata) -> bool {
    let own = effective_uid();
    own == 0 || dir.uid() == own && dir.gid() != 0
}

fn unusable(kind: &str, id: u32, error: &io::Error) -> io::Error {
    let text = format!(
        "cannot give new files to {kind} {id}, so the server might be unable to use them: \
         {error}. Run this as the server's user, or as root with CAP_CHOWN"
    );
    io::Error::new(error.kind(), text)
}

/// Opens what this process has just created. `None` if the file system assigns the owners.
fn open_new(path: &Path) -> io::Result<Option<File>> {
    let mut options = File::options();
    let file = options.read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
    let found = file.metadata()?;
    if found.uid() != effective_uid() {
        return Ok(None);
    }
    // The directory's user may have given the name to something else of root's.
    let is_new = match found.is_dir() {
        true => {
            let is_empty = fs::read_dir(path)?.next().is_none();
            is_empty && fs::symlink_metadata(path)?.ino() == found.ino()
        }
        false => found.len() == 0 && found.nlink() == 1,
    };
    if is_new { Ok(Some(file)) } else { Err(io::Error::other("another process has replaced it")) }
}

impl Disk for Writer {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if self.is_dir(dir) {
            return Ok(());
        }
        let above = disk::parent(dir);
        if above != dir {
            self.create_dir_all(above)?;
        }
        let pinned = self.pin(dir)?;
        match fs::create_dir(&pinned) {
            Ok(()) => self.share_new(pinned.as_ref())?,
            Err(_) if self.is_dir(dir) => {}
            Err(error) => return Err(error),
        }
        self.sync_dir(above)
    }

    fn close_to_others(&self, dir: &Path) -> io::Result<bool> {
        if effective_uid() != 0 {
            return RealDisk.close_to_others(dir);
        }
        let flags = libc::O_NOFOLLOW | libc::O_DIRECTORY;
        let opened = File::options().read(true).custom_flags(flags).open(self.pin(dir)?)?;
        RealDisk.close_to_others(&path_of(&opened))
    }

    fn create(&self, path: &Path, existing: Existing) -> io::Result<Box<dyn DiskFile>> {
        let path = self.pin(path)?;
        if existing == Existing::Replace {
            // It may be a hard link. If it cannot be removed, creating it fails.
            _ = fs::remove_file(&path);
        }
        let file = RealDisk.create(path.as_ref(), Existing::Refuse)?;
        self.share_new(path.as_ref())?;
        Ok(file)
    }

    fn create_like(&self, path: &Path, model: &Path) -> io::Result<Box<dyn DiskFile>> {
        RealDisk.create_like(self.pin(path)?.as_ref(), model)
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        if self.represented.is_none() {
            return RealDisk.open_write(path);
        }
        let file = self.open_existing(self.pin(path)?.as_ref(), File::options().read(true))?;
        RealDisk.open_write(&path_of(&file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(self.pin(from)?.as_ref(), self.pin(to)?.as_ref())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(self.pin(path)?.as_ref())
    }

    fn is_dir(&self, dir: &Path) -> bool {
        RealDisk.is_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(dir)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list_dirs(dir)
    }

    fn is_linked(&self, path: &Path) -> bool {
        RealDisk.is_linked(path)
    }

    fn stat(&self, path: &Path) -> io::Result<FileStat> {
        RealDisk.stat(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn date(&self) -> String {
        RealDisk.date()
    }
}
