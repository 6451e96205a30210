//! `ironkeeper migrate`: replaces a running Java server, and brings it back if anything differs.
//!
//! Nothing is stopped before a trial installation has shown the same facts as the Java process.
//! The record is durable before Java stops, and is deleted only once Java serves again, so either
//! direction can be repeated after an interruption.

mod error;
mod facts;
mod invocation;
mod plan;
mod record;
mod status;
mod switch;
mod systemd;
mod unit;

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{self, Path};
use std::process::ExitCode;
use std::time::Duration;

use super::install::{adopt, launcher};
use super::owner;
use super::running::Server;
use crate::base::sys;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::cli::{err, out};
use error::{Context, Error, Refusal, Result};
use plan::Plan;
use record::{Record, Supervisor};
use switch::{Program, Switch};

const LOCK: &str = "/run/ironkeeper-migrate.lock";

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "migrate",
    summary: "replace the Java server on this host, or roll back",
    forms: &["[OPTIONS]"],
    description: "\
Finds the running Java server, installs IronKeeper beside it, and restarts the
service with the same user, configuration, system properties and data. If the new
server differs or does not serve, Java is started again. Needs root, and can be
repeated. The exit code is 3 if it refuses, in which case it has stopped nothing.",
    options: &[
        Opt::flag("", "dry-run", "print the plan and run the checks, but change nothing"),
        Opt::flag("", "rollback", "return to the Java server"),
        Opt::flag("", "allow-downtime", "proceed even if that interrupts the service"),
        Opt::value("", "pid", "PID", "the Java server, if this host has several"),
        Opt::value("", "directory", "DIR", "this server's installation (default: /opt/ironkeeper)"),
        Opt::value("", "timeout", "SECONDS", "time for a server to start serving (default: 300)"),
    ],
    run: execute,
    ..Subcommand::DEFAULT
};

struct Options<'a> {
    directory: &'a Path,
    pid: Option<u32>,
    timeout: Duration,
    is_dry_run: bool,
    allows_downtime: bool,
}

fn execute(arguments: &Arguments) -> std::result::Result<ExitCode, UsageError> {
    let [] = arguments.exactly([])?;
    let number = |name: &str| {
        let invalid = |text: &str| {
            UsageError::invalid(&format!("--{name}"), text, "expected a positive number")
        };
        let parse = |text: String| {
            text.parse().ok().filter(|it: &u32| *it > 0).ok_or_else(|| invalid(&text))
        };
        arguments.value(name).map(parse).transpose()
    };
    let named = arguments.value("directory").unwrap_or("/opt/ironkeeper".into());
    // The path appears in a unit and in SERVER_JVMFLAGS, which has no quoting.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let directory = path::absolute(&named)
        .ok()
        .filter(|it| it.file_name().is_some() && it.to_string_lossy().chars().all(is_plain))
        .ok_or_else(|| {
            UsageError::invalid("--directory", &named, "expected a path of letters, digits and ._-")
        })?;
    if arguments.has("rollback") && arguments.has("pid") {
        return Err(UsageError::Other(
            "--rollback selects a server by --directory, not --pid".into(),
        ));
    }
    let options = Options {
        directory: &directory,
        pid: number("pid")?,
        timeout: Duration::from_secs(number("timeout")?.unwrap_or(300).into()),
        is_dry_run: arguments.has("dry-run"),
        allows_downtime: arguments.has("allow-downtime"),
    };
    let run = if arguments.has("rollback") { roll_back } else { migrate };
    Ok(match prepare(&directory).and_then(|_lock| run(&options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            err!("{error}");
            ExitCode::from(error.exit_code())
        }
    })
}

/// The systemd unit that was switched to the installation in `directory`.
pub(super) fn unit_of(directory: &Path) -> Option<String> {
    match Record::load(directory).ok()??.supervisor {
        Supervisor::Systemd { unit, .. } => Some(unit),
        Supervisor::Script => None,
    }
}

/// Returns the lock that excludes other migrations on this host.
fn prepare(directory: &Path) -> Result<File> {
    if owner::effective_uid() != 0 {
        return Err(Refusal::NotRoot.into());
    }
    launcher::check_directory(directory).map_err(Refusal::UnsafeDirectory)?;
    // A lost SSH connection must not leave the server stopped.
    sys::ignore_hangup();
    owner::use_default_umask();
    let lock = File::options().append(true).create(true).mode(0o600).open(LOCK).at(LOCK)?;
    sys::lock(&lock).map_err(|_| Refusal::Locked)?;
    Ok(lock)
}

fn migrate(options: &Options<'_>) -> Result<()> {
    let Options { directory, timeout, .. } = *options;
    let in_use = || Error::from(Refusal::DirectoryInUse(directory.into()));
    let Some(record) = Record::load(directory)? else {
        let java = choose(options.pid)?;
        if switch::started_from(directory).next().is_some() {
            return Err(in_use());
        }
        return replace(java, options);
    };
    let mut switch = Switch { directory, timeout, record };
    let java = switch.find(Program::Java);
    if let Some(named) = options.pid.and_then(|pid| choose(Some(pid)).ok())
        && java.as_ref().is_none_or(|it| it.process.id != named.process.id)
    {
        return Err(in_use());
    }
    let is_java = switch.running() == Some(Program::Java);
    if switch.record.is_complete && !is_java {
        let (server, status) = switch.wait_for(Program::IronKeeper)?;
        out!("Already migrated: {} serves as {}.", server.process, status.mode);
        Ok(())
    } else if options.is_dry_run {
        out!("Dry run: an earlier migration would be resumed.");
        Ok(())
    } else if is_java {
        // Java's set-up may have changed since, and must be read without the drop-in.
        out!("Java is running. Discarding the record of an earlier migration.");
        switch.roll_back()?;
        replace(switch.wait_for(Program::Java)?.0, options)
    } else {
        out!("Resuming an interrupted migration.");
        switch.migrate()
    }
}

fn choose(pid: Option<u32>) -> Result<Server> {
    let is_wanted = |it: &Server| it.is_java && pid.is_none_or(|pid| it.process.id == pid);
    let mut servers = Vec::from_iter(Server::all().filter(is_wanted));
    if servers.len() > 1 {
        let rows = servers.iter().map(|it| (it.process.id, it.account.uid, it.setup.config_file()));
        return Err(Refusal::SeveralServers(rows.collect()).into());
    }
    Ok(servers.pop().ok_or(Refusal::NoServer)?)
}

fn replace(java: Server, options: &Options<'_>) -> Result<()> {
    let Options { directory, timeout, .. } = *options;
    adopt::check_unconfigured(directory).at(directory)?;
    let mut plan = Plan::new(java)?;
    // The server's user may have no access to the unpacked tarball.
    let base = directory.ancestors().find(|it| it.exists()).unwrap_or(directory);
    let trial = base.join(".ironkeeper-trial");
    _ = fs::remove_dir_all(&trial);
    fs::create_dir(&trial).at(&trial)?;
    let tried = plan.try_out(&trial, directory);
    fs::remove_dir_all(&trial).at(&trial)?;
    tried?;
    let Some(supervisor) = plan.supervisor.clone() else {
        if !options.is_dry_run {
            plan.install(directory)?;
        }
        let (command, uid) = (unit::start_command(directory), plan.java.account.uid);
        let is_installed = !options.is_dry_run;
        return Err(Refusal::OtherSupervisor { command, uid, is_installed }.into());
    };
    check_downtime(&plan.java, options)?;
    if options.is_dry_run {
        out!("Dry run: the server can be migrated.");
        return Ok(());
    }
    plan.install(directory)?;
    let record = plan.record(supervisor)?;
    record.save(directory)?;
    Switch { directory, timeout, record }.migrate()
}

fn check_downtime(server: &Server, options: &Options<'_>) -> Result<()> {
    match status::downtime(&server.setup.config, &status::of_members(server)?) {
        Some(downtime) if !options.allows_downtime => Err(Refusal::Downtime(downtime).into()),
        _ => Ok(()),
    }
}

fn roll_back(options: &Options<'_>) -> Result<()> {
    let Options { directory, timeout, .. } = *options;
    let Some(record) = Record::load(directory)? else {
        if !Server::all().any(|it| it.is_java) || switch::started_from(directory).next().is_some() {
            return Err(Refusal::NoRecord(directory.into()).into());
        }
        out!("Nothing to roll back in {}: Java is running.", directory.display());
        return Ok(());
    };
    let mut switch = Switch { directory, timeout, record };
    // An unverified server must never prevent the return to Java.
    if switch.record.is_complete && switch.running() != Some(Program::Java) {
        switch.record.read_edits(directory)?;
    }
    // A restore may have replaced the history since the migration.
    switch.record.zxid = 0;
    if let Some(server) = switch.find(Program::IronKeeper) {
        let Record { is_complete, java_drops_create2, .. } = switch.record;
        if is_complete && java_drops_create2 && server.setup.config.multi_create2_enabled() {
            return Err(Refusal::UnreadableLog.into());
        }
        if is_complete && server.setup.config.session_secret_file().is_some() {
            return Err(Refusal::SecretBeforeRollback.into());
        }
        if let Some(status) = status::of(&server) {
            check_downtime(&server, options)?;
            switch.record.zxid = status.last_transaction();
        }
    }
    if options.is_dry_run {
        out!("Dry run: the server can be rolled back.");
        return Ok(());
    }
    switch.roll_back()
}
