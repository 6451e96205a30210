//! Replaces one program by the other, verifies the result, and undoes a failure. Each step looks
//! at the running processes first, so it can be repeated.

use std::fs::{self, File};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::saved;
use super::status::{self, Status};
use crate::cli::{err, out};
use crate::storage::disk;
use crate::tools::host::durable;
use crate::tools::host::owner::Account;
use crate::tools::host::processes::{self, Process};
use crate::tools::host::running::{self, Server};
use crate::tools::operations::migration::drop_in::{self, DropIn};
use crate::tools::operations::migration::error::{Context, Error, Refusal, Result};
use crate::tools::operations::migration::invocation;
use crate::tools::operations::migration::record::{Record, Supervisor};
use crate::tools::operations::migration::unit_file::UnitFile;
use crate::tools::operations::migration::{debian, facts, forwarder, systemd};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a launcher may take to execute the server.
const LAUNCH_TIME: Duration = Duration::from_secs(20);
/// How long a dry run waits for the end of an election.
const ELECTION_TIME: Duration = Duration::from_secs(10);
/// The arguments are the output file, the PID file and the command.
const START_JAVA: &str = r#": >> "$0" && : > "$1" || exit
nohup "${@:2}" >> "$0" 2>&1 &
echo -n $! > "$1""#;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Program {
    Java,
    IronKeeper,
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Self::Java => "Java",
            Self::IronKeeper => "IronKeeper",
        }
    }
}

/// The servers that run the program of an installation.
pub fn started_from(directory: &Path) -> impl Iterator<Item = Server> {
    let program = directory.join("bin/ironkeeper");
    Server::all().filter(move |server| {
        server.process.program().is_some_and(|actual| running::is_same_file(&actual, &program))
    })
}

/// Waits until the server that `find` returns serves. Fails early if it exits, even if a unit
/// restarts it.
pub fn wait_until_serving(
    program: Program,
    timeout: Duration,
    find: impl Fn() -> Result<Option<Server>>,
) -> Result<(Server, Status)> {
    let started = Instant::now();
    let mut first = None;
    loop {
        match find()? {
            Some(server) if *first.get_or_insert(server.process.id) == server.process.id => {
                if let Some(status) = status::of(&server) {
                    return Ok((server, status));
                }
                if started.elapsed() > timeout {
                    return Err(Error::Timeout(program.name()));
                }
            }
            None if first.is_none() && started.elapsed() < LAUNCH_TIME => {}
            _ => return Err(Error::NotRunning(program.name())),
        }
        thread::sleep(POLL_INTERVAL);
    }
}

pub fn stop_process(process: &Process, user: &Account, timeout: Duration) -> Result<()> {
    // A zombie's other threads may still be writing.
    let has_exited = || {
        process.status("Threads").is_none_or(|count| count == "1") && process.program().is_none()
    };
    for signal in [libc::SIGTERM, libc::SIGKILL] {
        user.signal(process.id, signal).at(process.file(""))?;
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            if has_exited() {
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
    Err(Error::DoesNotStop(process.id))
}

/// For a dry run. The playbook orders the hosts by this line.
pub fn print_role(find: impl Fn(Program) -> Option<Server>) {
    for program in [Program::IronKeeper, Program::Java] {
        if find(program).is_some()
            && let Ok((_, status)) =
                wait_until_serving(program, ELECTION_TIME, || Ok(find(program)))
        {
            out!("{} serves as {}.", program.name(), status.mode);
            return;
        }
        if find(program).is_some_and(|server| status::unless_down(&server).is_err()) {
            out!("{} may be serving, but rejects the query.", program.name());
            return;
        }
    }
    out!("No server is serving on this host.");
}

pub fn print_rolled_back(status: &Status) {
    out!("Rolled back: Java serves as {} at zxid {:#x}.", status.mode, status.zxid);
}

pub struct Switch<'a> {
    pub directory: &'a Path,
    pub timeout: Duration,
    pub record: Record,
}

impl Switch<'_> {
    pub fn migrate(&mut self) -> Result<()> {
        let error = match self.run(Program::IronKeeper) {
            Ok(status) => {
                self.set_complete(true)?;
                out!("Migrated: IronKeeper serves as {} at zxid {:#x}.", status.mode, status.zxid);
                return Ok(());
            }
            Err(error) if self.record.supervisor == Supervisor::Other => return Err(error),
            Err(error) => error,
        };
        err!("Migration failed: {error}");
        if let Err(error) = self.keep_logs() {
            err!("{error}");
        }
        // Java was running without them.
        self.record.facts.forget_edits();
        self.run(Program::Java).map_err(|error| Error::NotUndone(error.into()))?;
        self.forget()?;
        Err(Error::Undone(Program::Java.name()))
    }

    pub fn roll_back(&mut self) -> Result<()> {
        let was_running = self.record.is_complete && self.find(Program::IronKeeper).is_some();
        if self.record.is_complete && self.running() == Some(Program::Java) {
            // The operator has switched by hand.
            self.record.facts.forget_edits();
        }
        self.set_complete(false)?;
        let error = match self.run(Program::Java) {
            Ok(status) => {
                self.forget()?;
                print_rolled_back(&status);
                return Ok(());
            }
            // Java may be waiting for a quorum, which the rollback of other members will provide.
            Err(error @ Error::Timeout(_)) => return Err(error),
            Err(error) if self.record.supervisor == Supervisor::Other => return Err(error),
            // They may restrict access, so Java must not keep running without them.
            Err(error @ Error::JavaLacksEdits(_)) => error,
            Err(error) if !was_running => return Err(error),
            Err(error) => error,
        };
        err!("Rollback failed: {error}");
        self.run(Program::IronKeeper).map_err(|error| Error::NotUndone(error.into()))?;
        self.set_complete(true)?;
        Err(Error::Undone(Program::IronKeeper.name()))
    }

    /// Takes over what a rollback must undo of an earlier migration, and the edits made since.
    pub fn supersede(&mut self, earlier: &Record) -> Result<()> {
        let record = &mut self.record;
        if let Some(unit) = earlier.supervisor.unit()
            && record.supervisor.unit() != Some(unit)
        {
            systemd::remove_drop_in(unit)?;
        }
        record.scripts.extend_from_slice(&earlier.scripts);
        record.held.extend_from_slice(&earlier.held);
        record.survey()?;
        record.read_edits(self.directory)
    }

    /// Brings the drop-in of a serving unit up to date, which needs no restart. One that the
    /// operator has edited stays, and a unit never comes to depend on the forwarder.
    pub fn update_drop_in(&mut self, server: &Server) -> Result<()> {
        let Record { supervisor, java, scripts, pid_file, .. } = &mut self.record;
        let Supervisor::Systemd { unit, drop_in: recorded, keeps_commands } = supervisor else {
            return Ok(());
        };
        let unit = &systemd::show(unit)?;
        let directory = self.directory;
        let mut text = recorded.clone();
        if *keeps_commands && systemd::is_in(&server.process, &unit.name) {
            let scripts = [scripts.clone(), forwarder::find(java)?].concat();
            let is_independent = |it: &String| drop_in::replaces(it, "ExecStart");
            let listed = java.account.act(|| processes::listed(pid_file)).at(&*pid_file)?;
            let pid_file = (listed == Some(server.process.id)).then_some(pid_file.as_path());
            let may_depend = !is_independent(recorded) || unit.overrides_our_start;
            let new = DropIn { unit, java, directory, pid_file }.text(&scripts);
            let start = |text: &str| UnitFile::parse(text).last("ExecStart").map(str::to_owned);
            let has_own_start = unit.file.last("ExecStart").is_some();
            if !may_depend && has_own_start && new.as_deref().and_then(start) != start(recorded) {
                out!(
                    "Warning: The ExecStart of {} has changed, but the server keeps reading {}. \
                     To use another file or script, roll back and migrate again",
                    unit.name,
                    server.setup.config_file().display()
                );
            }
            text = new.filter(|text| may_depend || is_independent(text)).unwrap_or(text);
        }
        let path = systemd::drop_in_path(&unit.name);
        match fs::read_to_string(&path) {
            Ok(found) if found != *recorded && found != text => {
                out!("Keeping your changes of {}", path.display());
                return Ok(());
            }
            Ok(_) if text == *recorded => return Ok(()),
            _ => systemd::add_drop_in(&unit.name, &text, directory)?,
        }
        out!("Updated {}", path.display());
        *recorded = text;
        self.record.save(directory)
    }

    /// Makes Java's launch scripts run IronKeeper, and keeps apt from removing them.
    pub fn add_forwarders(&self) -> Result<()> {
        for script in &self.record.scripts {
            match forwarder::add(script, self.directory, &self.record.config) {
                Ok(true) => out!("Added the forwarder to {}", script.display()),
                Ok(false) => {}
                Err(error) if self.record.needs_forwarder() => return Err(error),
                Err(error) => err!("Warning: This script still starts Java. {error}"),
            }
        }
        // Another program may have dpkg's lock. The summary then asks the operator.
        _ = debian::mark("hold", &debian::to_hold(&self.record.java));
        self.list_required_forwarders()
    }

    pub fn list_required_forwarders(&self) -> Result<()> {
        if self.record.needs_forwarder() {
            forwarder::require(&self.record.java, self.directory)
        } else {
            forwarder::require_none(self.directory)
        }
    }

    fn remove_forwarders(&self) -> Result<()> {
        forwarder::require_none(self.directory)?;
        let mut edited = self.record.scripts.iter().filter(|it| forwarder::target(it).is_some());
        edited.try_for_each(|script| forwarder::remove(script, self.directory))
    }

    /// Leaves to the supervisor the properties that it was seen to supply.
    pub fn drop_redundant_options(&mut self, server: &Server) -> Result<()> {
        // The next caller of a script may have another environment.
        if self.record.supervisor == Supervisor::Script {
            return Ok(());
        }
        let redundant = saved::redundant(self.directory, server)?;
        redundant.keys().for_each(|name| self.record.facts.set_inherited(name));
        self.record.save(self.directory)?;
        saved::remove(self.directory, &redundant)
    }

    /// Call this once Java serves.
    fn forget(&self) -> Result<()> {
        // Another migrated server may need the packages.
        if Server::all().all(|server| server.is_java)
            && let Err(error) = debian::mark("unhold", &self.record.held)
        {
            err!("Warning: Debian's packages are still on hold. {error}");
        }
        Record::delete(self.directory)
    }

    fn set_complete(&mut self, is_complete: bool) -> Result<()> {
        self.record.is_complete = is_complete;
        self.record.save(self.directory)
    }

    /// Makes `program` the one that serves.
    fn run(&self, program: Program) -> Result<Status> {
        out!("Switching to {} ...", program.name());
        // First, because a monitor may start the server as soon as it stops.
        match program {
            Program::IronKeeper => self.add_forwarders()?,
            Program::Java => self.remove_forwarders()?,
        }
        match &self.record.supervisor {
            Supervisor::Other if self.running() == Some(program) => {}
            Supervisor::Other => return Err(Refusal::RestartNeeded(program.name()).into()),
            Supervisor::Systemd { unit, drop_in, .. } => {
                self.switch_unit(program, unit, drop_in)?
            }
            Supervisor::Script => self.switch_process(program)?,
        }
        let (server, status) = self.wait_for(program)?;
        if status.zxid < self.record.zxid {
            return Err(Error::Behind { zxid: status.zxid, expected: self.record.zxid });
        }
        // Apart from later edits, Java's own launcher decides how Java runs.
        if program == Program::IronKeeper {
            let facts = facts::of(&server.setup, &server.account)?;
            let differences = self.record.facts.differences(&facts);
            if !differences.is_empty() {
                return Err(Error::Differs(differences));
            }
        }
        Ok(status)
    }

    /// Each program is stopped with the settings that it was started with.
    fn switch_unit(&self, program: Program, unit: &str, drop_in: &str) -> Result<()> {
        let is_running = self.running() == Some(program);
        if !is_running {
            systemd::stop(unit)?;
            // The unit may not wait for its server, or an operator may have started one outside it.
            self.stop(Program::Java)?;
            self.stop(Program::IronKeeper)?;
        }
        match program {
            Program::IronKeeper => systemd::add_drop_in(unit, drop_in, self.directory)?,
            Program::Java => systemd::remove_drop_in(unit)?,
        }
        if is_running {
            return Ok(());
        }
        // Apache's script refuses to start if any process has the ID in a stale file.
        _ = self.record.java.account.act(|| fs::remove_file(&self.record.pid_file));
        // Debian's ignores a file that root does not own, which a recorded drop-in may leave.
        if drop_in.contains(debian::PID_FILE) {
            _ = self.record.java.account.act(|| fs::remove_file(debian::PID_FILE));
        }
        systemd::start(unit)
    }

    fn switch_process(&self, program: Program) -> Result<()> {
        let Record { java, pid_file, .. } = &self.record;
        let mut start;
        match program {
            Program::IronKeeper => {
                start = java.command(self.directory.join("bin/zkServer.sh"))?;
                start.arg("start");
                self.stop(Program::Java)?;
            }
            Program::Java => {
                let own = self.directory.join("logs/java.out");
                start = java.command("/bin/bash")?;
                start.envs(&java.variables).args(["-c", START_JAVA]);
                start.arg(if java.output.is_file() { &java.output } else { &own });
                start.arg(pid_file).args(&java.arguments);
                self.stop(Program::IronKeeper)?;
            }
        }
        // The start fails if a monitor is faster.
        if self.find(program).is_none()
            && let Err(error) = invocation::run(&mut start)
            && self.find(program).is_none()
        {
            return Err(error);
        }
        Ok(())
    }

    fn stop(&self, program: Program) -> Result<()> {
        let Some(Server { process, .. }) = self.find(program) else { return Ok(()) };
        stop_process(&process, &self.record.java.account, self.timeout)
    }

    /// The server's user could neither stop a server that root has started, nor use its files.
    pub fn check_user(&self) -> Result<()> {
        let Some(server) = self.find(Program::IronKeeper) else { return Ok(()) };
        let Account { uid, gid, .. } = self.record.java.account;
        // A supervisor stops its own process, and starts Java as the same user.
        let is_supervised = match &self.record.supervisor {
            Supervisor::Systemd { unit, .. } => systemd::is_in(&server.process, unit),
            Supervisor::Script => false,
            Supervisor::Other => true,
        };
        if server.account.uid == uid || is_supervised {
            return Ok(());
        }
        let mut dirs = Vec::from(server.setup.data_dirs().map(|dir| disk::parent(&dir).to_owned()));
        dirs.dedup();
        Err(Refusal::StartedAsRoot { pid: server.process.id, uid, gid, dirs }.into())
    }

    /// Java does not count beside IronKeeper: it was started by mistake, and cannot get the ports.
    pub fn running(&self) -> Option<Program> {
        [Program::IronKeeper, Program::Java]
            .into_iter()
            .find(|program| self.find(*program).is_some())
    }

    pub fn find(&self, program: Program) -> Option<Server> {
        let is_trusted = |it: &Server| [0, self.record.java.account.uid].contains(&it.account.uid);
        let has_fact = |name: &str, path: &Path| {
            self.record
                .facts
                .get(name)
                .is_some_and(|recorded| running::is_same_file(path, recorded.as_ref()))
        };
        // After an upgrade, Java may use the same data with another copy of the configuration.
        let is_recorded = |Server { process, setup, .. }: &Server| match &self.record.supervisor {
            Supervisor::Systemd { unit, .. } if systemd::is_in(process, unit) => true,
            _ => {
                has_fact(facts::CONFIG_FILE, &setup.config_file())
                    || has_fact("dataDir", &setup.data_dirs()[0])
            }
        };
        match program {
            Program::IronKeeper => started_from(self.directory).find(is_trusted),
            Program::Java => Server::all()
                .filter(is_trusted)
                .find(|server| server.is_java && is_recorded(server)),
        }
    }

    pub fn wait_for(&self, program: Program) -> Result<(Server, Status)> {
        let result = wait_until_serving(program, self.timeout, || {
            let server = self.find(program);
            if let Some(java) = server.as_ref().filter(|server| server.is_java) {
                self.check_edits(java)?;
            }
            Ok(server)
        });
        match result {
            Err(Error::NotRunning(_))
                if program == Program::IronKeeper && self.running() == Some(Program::Java) =>
            {
                Err(Error::NotForwarded)
            }
            result => result,
        }
    }

    /// Needs only the command line, so it does not wait for Java to accept clients.
    fn check_edits(&self, java: &Server) -> Result<()> {
        let facts = facts::of(&java.setup, &java.account)?;
        let mut lacking = self.record.facts.differences(&facts);
        let edited = self.record.facts.edited();
        lacking.retain(|name| edited.contains(name));
        if lacking.is_empty() { Ok(()) } else { Err(Error::JavaLacksEdits(lacking)) }
    }

    /// Says where the logs are. Java's launcher truncates its output file, so that is copied.
    fn keep_logs(&self) -> Result<()> {
        let java = &self.record.java;
        let Supervisor::Systemd { unit, .. } = &self.record.supervisor else {
            err!("Logs: {} and the files beside it", java.output.display());
            return Ok(());
        };
        err!("Logs: journalctl -u {unit}");
        if java.output.is_file() {
            let copy = self.directory.join("java-before-migration.out");
            let file = java.account.act(|| File::open(&java.output)).and_then(|opened| opened);
            durable::replace(&copy, 0o400, None, file.at(&java.output)?).at(&copy)?;
            err!("Earlier output: {}", copy.display());
        }
        Ok(())
    }
}
