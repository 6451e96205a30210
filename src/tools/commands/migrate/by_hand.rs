//! A unit that was switched with the manual's drop-in, by hand or by the playbook of 0.6.0. Such a
//! host has no record, but its unit still has Java's commands beneath the drop-in.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::status::Status;
use super::switch::{self, Program};
use crate::cli::{err, out};
use crate::storage::disk::{self, Disk, RealDisk};
use crate::tools::host::durable;
use crate::tools::host::running::{self, Server};
use crate::tools::operations::migration::error::{Context, Error, Result};
use crate::tools::operations::migration::systemd;
use crate::tools::operations::migration::unit_file::UnitFile;

const DROP_IN: &str = "use-ironkeeper.conf";
/// Its name until Java serves, so that a rollback can be undone or repeated. systemd ignores it.
const DISABLED: &str = "use-ironkeeper.conf.disabled";

pub struct SwitchedUnit<'a> {
    directory: &'a Path,
    timeout: Duration,
    pub name: String,
    drop_in_dir: PathBuf,
    /// The Java servers outside the unit. `su` can move the unit's own out of its control group,
    /// so any that starts later counts as the unit's.
    other_servers: Vec<u32>,
}

impl<'a> SwitchedUnit<'a> {
    /// The unit whose drop-in starts the installation in `directory`.
    pub fn find(directory: &'a Path, timeout: Duration) -> Option<Self> {
        let command = format!("{}/bin/zkServer.sh start-foreground", directory.display());
        let starts_it = |file: PathBuf| {
            let text = running::read_file(&file).unwrap_or_default();
            UnitFile::parse(&String::from_utf8_lossy(&text)).last("ExecStart") == Some(&command)
        };
        let mut dirs = fs::read_dir(systemd::UNIT_DIR).ok()?.flatten().map(|entry| entry.path());
        let drop_in_dir =
            dirs.find(|dir| starts_it(dir.join(DROP_IN)) || starts_it(dir.join(DISABLED)))?;
        let name = drop_in_dir.file_name()?.to_str()?.strip_suffix(".d")?.to_owned();
        let is_other = |server: &Server| server.is_java && !systemd::is_in(&server.process, &name);
        let other_servers = Server::all().filter(is_other).map(|server| server.process.id);
        let other_servers = other_servers.collect();
        Some(Self { directory, timeout, name, drop_in_dir, other_servers })
    }

    pub fn drop_in(&self) -> PathBuf {
        self.drop_in_dir.join(DROP_IN)
    }

    pub fn server(&self, program: Program) -> Option<Server> {
        match program {
            Program::IronKeeper => switch::started_from(self.directory)
                .find(|server| systemd::is_in(&server.process, &self.name)),
            Program::Java => Server::all()
                .find(|server| server.is_java && !self.other_servers.contains(&server.process.id)),
        }
    }

    pub fn wait_for(&self, program: Program) -> Result<(Server, Status)> {
        switch::wait_until_serving(program, self.timeout, || Ok(self.server(program)))
    }

    /// Java must have `zxid`: its launcher may lead to another copy of the data by now.
    pub fn roll_back(&self, zxid: i64) -> Result<()> {
        let was_running = self.server(Program::IronKeeper).is_some();
        let error = match self.run(Program::Java, zxid) {
            Ok(status) => {
                let disabled = self.drop_in_dir.join(DISABLED);
                durable::remove(&disabled).at(&disabled)?;
                // The directory remains if it has other drop-ins.
                _ = fs::remove_dir(&self.drop_in_dir);
                switch::print_rolled_back(&status);
                return Ok(());
            }
            // Java may be waiting for a quorum, which the rollback of other members will provide.
            Err(error @ Error::Timeout(_)) => return Err(error),
            Err(error) if !was_running => return Err(error),
            Err(error) => error,
        };
        err!("Rollback failed: {error}");
        self.run(Program::IronKeeper, zxid).map_err(|error| Error::NotUndone(error.into()))?;
        Err(Error::Undone(Program::IronKeeper.name()))
    }

    /// Makes `program` the one that serves.
    fn run(&self, program: Program, zxid: i64) -> Result<Status> {
        out!("Switching to {} ...", program.name());
        let is_running = self.server(program).is_some();
        if !is_running {
            self.stop()?;
        }
        let (from, to) = match program {
            Program::IronKeeper => (self.drop_in_dir.join(DISABLED), self.drop_in()),
            Program::Java => (self.drop_in(), self.drop_in_dir.join(DISABLED)),
        };
        if from.exists() {
            fs::rename(&from, &to).and_then(|()| RealDisk.sync_dir(disk::parent(&to))).at(&from)?;
        }
        systemd::reload()?;
        if !is_running {
            systemd::start(&self.name)?;
        }
        let (_, status) = self.wait_for(program)?;
        if status.zxid < zxid {
            return Err(Error::Behind { zxid: status.zxid, expected: zxid });
        }
        Ok(status)
    }

    fn stop(&self) -> Result<()> {
        systemd::stop(&self.name)?;
        // With KillMode=none, the drop-in of 0.6.0 leaves the server running.
        if let Some(server) = self.server(Program::IronKeeper) {
            switch::stop_process(&server.process, &server.account, self.timeout)?;
        }
        Ok(())
    }
}
