//! The system calls with which root acts as another user.
#![allow(unsafe_code)]

use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{ffi, fs, io, ptr};

use crate::base::sys;

/// The ID of the unprivileged group.
const NOGROUP: u32 = 65_534;
/// Linux's `NGROUPS_MAX`.
const MAX_GROUPS: i32 = 65_536;

/// Makes the files and directories that this process creates readable by the server's user.
pub fn use_default_umask() {
    // SAFETY: the call has no pointers and cannot fail.
    unsafe { libc::umask(0o022) };
}

/// The IDs that decide about access to files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

impl Account {
    /// A user with its groups. One without an account, as in a container, gets `file_gid`, unless
    /// that is root's group.
    pub fn of(uid: u32, file_gid: u32) -> Self {
        let mut entry = MaybeUninit::<libc::passwd>::zeroed();
        let (mut strings, mut found) = (vec![0; 16 << 10], ptr::null_mut());
        // SAFETY: all buffers outlive the call and have the stated size. After a success `found`
        // points to `entry`, whose strings are in `strings`.
        let entry = unsafe {
            let buffer = strings.as_mut_ptr();
            let size = strings.len();
            libc::getpwuid_r(uid, entry.as_mut_ptr(), buffer, size, &mut found);
            found.as_ref()
        };
        let Some(entry) = entry else {
            let gid = if file_gid == 0 { NOGROUP } else { file_gid };
            return Self { uid, gid, groups: Vec::new() };
        };
        let gid = entry.pw_gid;
        let mut count = MAX_GROUPS;
        let mut groups = vec![gid; MAX_GROUPS as usize];
        // SAFETY: the name is NUL-terminated, and `groups` has `count` elements.
        unsafe { libc::getgrouplist(entry.pw_name, gid, groups.as_mut_ptr(), &mut count) };
        groups.truncate(count as usize);
        Self { uid, gid, groups }
    }

    pub fn is_in_group(&self, gid: u32) -> bool {
        self.gid == gid || self.groups.contains(&gid)
    }

    pub fn current() -> io::Result<Self> {
        let mut groups = vec![0; MAX_GROUPS as usize];
        // SAFETY: `groups` has the stated number of elements.
        let (gid, count) =
            unsafe { (libc::getegid(), libc::getgroups(MAX_GROUPS, groups.as_mut_ptr())) };
        groups.truncate(checked(count)?);
        Ok(Self { uid: sys::effective_uid(), gid, groups })
    }

    /// Runs `work` with only this user's permissions, in all threads. The real user remains root,
    /// so this user can neither trace nor signal the process. For the same reason, `work` must not
    /// start a program.
    pub fn act<T>(&self, work: impl FnOnce() -> T) -> io::Result<T> {
        let previous = Self::current()?;
        let result = self.assume().map(|()| work());
        previous.assume().and(result).map_err(|error| {
            let text = format!("cannot act as UID {}: {error}. Run this as that user", self.uid);
            io::Error::new(error.kind(), text)
        })
    }

    /// Makes `command` run as this user for good, in `dir`, without the caller's terminal and open
    /// files. `open_files` is its limit of file descriptors.
    pub fn confine(
        &self,
        command: &mut Command,
        dir: &Path,
        umask: u32,
        open_files: u64,
    ) -> io::Result<()> {
        let Self { uid, gid, groups } = self.clone();
        let dir = ffi::CString::new(dir.as_os_str().as_bytes())?;
        let names = fs::read_dir("/proc/self/fd")?.flatten().map(|it| it.file_name());
        let descriptors: Vec<i32> = names.filter_map(|it| it.to_str()?.parse().ok()).collect();
        let limit = libc::rlimit { rlim_cur: open_files, rlim_max: open_files };
        // SAFETY: the closure allocates nothing, and owns what its pointers refer to.
        unsafe {
            command.pre_exec(move || {
                for descriptor in descriptors.iter().filter(|it| **it > libc::STDERR_FILENO) {
                    libc::fcntl(*descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
                }
                libc::umask(umask);
                checked(libc::setsid())?;
                checked(libc::setrlimit(libc::RLIMIT_NOFILE, &limit))?;
                checked(libc::setgroups(groups.len(), groups.as_ptr()))?;
                checked(libc::setgid(gid))?;
                checked(libc::setuid(uid))?;
                checked(libc::chdir(dir.as_ptr())).map(drop)
            });
        }
        Ok(())
    }

    /// Sends a signal as this user, so that a reused process ID can harm no other user. That takes
    /// a child process: within [`Self::act`] the real user is root, who may signal root's
    /// processes. A process that has exited is no error.
    pub fn signal(&self, process: u32, signal: i32) -> io::Result<()> {
        let mut status = 0;
        // SAFETY: the child makes only async-signal-safe calls, and `status` outlives the wait.
        unsafe {
            let child = checked(libc::fork())? as libc::pid_t;
            if child == 0 {
                if libc::setuid(self.uid) != 0 {
                    libc::_exit(1);
                }
                libc::kill(process as libc::pid_t, signal);
                libc::_exit(0);
            }
            sys::retry(|| checked(libc::waitpid(child, &mut status, 0)))?;
        }
        if status == 0 { Ok(()) } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }

    fn assume(&self) -> io::Result<()> {
        // SAFETY: the only pointer is to `groups`, which has the stated length.
        unsafe {
            checked(libc::seteuid(0))?;
            checked(libc::setgroups(self.groups.len(), self.groups.as_ptr()))?;
            checked(libc::setegid(self.gid))?;
            checked(libc::seteuid(self.uid)).map(drop)
        }
    }
}

fn checked(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_signal_reaches_only_the_processes_of_its_user() {
        let own = Account::current().unwrap();
        let other = Account { uid: own.uid + 1, ..own.clone() };
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        // Only root can become another user.
        _ = other.signal(child.id(), libc::SIGKILL);
        own.signal(child.id(), libc::SIGTERM).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGTERM));
    }
}
