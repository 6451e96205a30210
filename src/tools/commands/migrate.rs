//! `ironkeeper migrate`: replaces a running Java server, and brings it back if anything differs.
//!
//! Nothing is stopped before a trial installation has shown the same facts as the Java process.
//! The record is durable before Java stops, and is deleted only once Java serves again, so either
//! direction can be repeated after an interruption.

mod by_hand;
mod defaults;
mod plan;
mod rollback;
mod saved;
mod session_key;
mod status;
mod summary;
mod switch;

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{self, Path};
use std::process::ExitCode;
use std::time::Duration;

use crate::base::sys;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::cli::{err, out};
use crate::tools::host::running::Server;
use crate::tools::host::{owner, processes};
use crate::tools::operations::installation::{self, adopt, launcher};
use crate::tools::operations::migration::error::{Context, Error, Refusal, Result};
use crate::tools::operations::migration::record::Record;
use crate::tools::operations::migration::release::{self, Release, Setting};
use crate::tools::operations::migration::systemd::{self, Membership};
use crate::tools::operations::migration::{DEFAULT_DIRECTORY, facts, forwarder};
use by_hand::SwitchedUnit;
use plan::Plan;
use status::Status;
use switch::{Program, Switch};

const LOCK: &str = "/run/ironkeeper-migrate.lock";
const HBASE_MAIN_CLASS: &str = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer";
/// The value of `--settings-for` that stands for the Java server on this host.
const RUNNING: &str = "running";

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "migrate",
    summary: "replace the Java server on this host, or roll back",
    forms: &["[OPTIONS]"],
    examples: &["ironkeeper migrate --dry-run"],
    description: "\
Finds the running Java server, installs IronKeeper beside it, and restarts the
service with the same user, configuration, system properties and data. Java's
unit and launch script then run IronKeeper. If the new server differs or does not
serve, Java is started again. Needs root, and can be repeated. The exit code is 3
if it refuses, in which case it has stopped nothing.",
    options: &[
        Opt::flag("", "dry-run", "print the plan and run the checks, but change nothing"),
        Opt::flag("", "rollback", "return to the Java server"),
        Opt::flag("", "allow-downtime", "proceed even if that interrupts the service"),
        Opt::flag("", "assume-unchanged", "proceed although a file was touched since Java started"),
        Opt::value("", "pid", "PID", "the Java server, if this host has several"),
        Opt::value("", "directory", "DIR", "this server's installation (default: /opt/ironkeeper)"),
        Opt::value("", "timeout", "SECONDS", "time for a server to start serving (default: 300)"),
        Opt::value(
            "",
            "settings-for",
            "RELEASE",
            "only print the settings for it, or for 'running'",
        ),
    ],
    exit_codes: "0 on success, 1 on failure, 2 for invalid arguments, 3 for a refusal",
    starts_server: true,
    run: execute,
    ..Subcommand::DEFAULT
};

struct Options<'a> {
    directory: &'a Path,
    pid: Option<u32>,
    timeout: Duration,
    is_dry_run: bool,
    allows_downtime: bool,
    assumes_unchanged: bool,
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
    if let Some(text) = arguments.value("settings-for") {
        if text == RUNNING {
            return Ok(exit_code(print_running_settings(number("pid")?)));
        }
        let expected = "expected 'running', or a release such as 3.8.0";
        let invalid = || UsageError::invalid("--settings-for", &text, expected);
        let release = Release::parse(&text).ok_or_else(invalid)?;
        print_settings(release, &release.settings());
        return Ok(ExitCode::SUCCESS);
    }
    let named = arguments.value("directory").unwrap_or(DEFAULT_DIRECTORY.into());
    // The path appears in a unit and in SERVER_JVMFLAGS, which has no quoting.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let directory = path::absolute(&named)
        .ok()
        .filter(|path| path.file_name().is_some() && path.to_string_lossy().chars().all(is_plain))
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
        assumes_unchanged: arguments.has("assume-unchanged"),
    };
    let run = if arguments.has("rollback") { rollback::run } else { migrate };
    Ok(exit_code(prepare(&directory).and_then(|_lock| run(&options))))
}

fn exit_code(result: Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            err!("{error}");
            ExitCode::from(error.exit_code())
        }
    }
}

/// The settings that a migration of this host would add, for one that is done by hand.
fn print_running_settings(pid: Option<u32>) -> Result<()> {
    let java = choose(pid)?;
    let release = status::require(&java)?.release;
    let mut settings = defaults::of(&java, release)?;
    settings.retain(|setting| java.setup.config.property(setting.name).is_none());
    if defaults::any_member_drops_create2(&java)? {
        settings.push(release::WITHOUT_CREATE2);
    }
    print_settings(release, &settings);
    Ok(())
}

/// Scripts read the standard output, so the warning is not part of it.
fn print_settings(release: Release, settings: &[Setting]) {
    if let Some(warning) = release.warning() {
        err!("Warning: {warning}");
    }
    for setting in settings {
        out!("{setting}");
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
        if options.pid.is_none()
            && let Some(unit) = SwitchedUnit::find(directory, timeout)
            && unit.server(Program::IronKeeper).is_some()
        {
            print_already_migrated(unit.wait_for(Program::IronKeeper)?);
            out!(
                "Note: This host was switched with {}, which this command does not update. To \
                 replace that drop-in, roll back and migrate again",
                unit.drop_in().display()
            );
            return Ok(());
        }
        let java = choose(options.pid)?;
        if switch::started_from(directory).next().is_some() {
            return Err(in_use());
        }
        return replace(java, None, options);
    };
    let switch = Switch { directory, timeout, record };
    let java = switch.find(Program::Java);
    if let Some(named) = options.pid.and_then(|pid| choose(Some(pid)).ok())
        && java.as_ref().is_none_or(|server| server.process.id != named.process.id)
    {
        return Err(in_use());
    }
    if switch.running() == Some(Program::Java) {
        return replace_again(switch, options);
    }
    if !switch.record.is_complete {
        switch.check_user()?;
    }
    if options.is_dry_run {
        if !switch.record.is_complete {
            switch::print_role(|program| switch.find(program));
            out!("Dry run: an earlier migration would be resumed.");
            return Ok(());
        }
        for script in forwarder::editable(&forwarder::find(&switch.record.java)?) {
            if forwarder::target(&script).is_none() {
                out!("Dry run: the forwarder would be added to {}.", script.display());
            }
        }
        print_already_migrated(switch.wait_for(Program::IronKeeper)?);
        return Ok(());
    }
    resume(switch)
}

/// Continues with the recorded migration and the installation's files.
fn resume(mut switch: Switch<'_>) -> Result<()> {
    let directory = switch.directory;
    switch.record.survey()?;
    installation::install_forward(directory).at(directory)?;
    switch.record.save(directory)?;
    if switch.record.is_complete {
        switch.add_forwarders()?;
        print_already_migrated(switch.wait_for(Program::IronKeeper)?);
    } else {
        out!("Resuming the migration.");
        switch.migrate()?;
    }
    finish(switch)
}

/// Java is running despite the record, for example because a launch script lost its forwarder.
fn replace_again(mut switch: Switch<'_>, options: &Options<'_>) -> Result<()> {
    let directory = switch.directory;
    let earlier = switch.record.clone();
    // Java is expected to lack the edits, so it is not checked for them.
    switch.record.facts.forget_edits();
    let (java, status) = switch.wait_for(Program::Java)?;
    switch.record.facts.clone_from(&earlier.facts);
    let result = if earlier.is_complete
        && switch.record.read_edits(directory).is_ok()
        && still_applies(&switch.record, &java)?
    {
        out!("Java has been started again.");
        facts::confirm(&java, options.assumes_unchanged)?;
        check_downtime(&java, options)?;
        if options.is_dry_run {
            switch::print_role(|program| switch.find(program));
            out!("Dry run: an earlier migration would be resumed.");
            return Ok(());
        }
        saved::protect_older_members(directory, &java)?;
        switch.record.is_complete = false;
        switch.record.zxid = status.last_transaction();
        resume(switch)
    } else {
        replace(java, Some(&earlier), options)
    };
    // The next attempt needs it to recognize the operator's edits.
    if let Err(Error::Undone(_)) = result {
        earlier.save(directory)?;
    }
    result
}

/// Whether the installation can replace this Java process without a new plan.
fn still_applies(record: &Record, java: &Server) -> Result<bool> {
    let unit = record.supervisor.unit();
    let differences = record.facts.differences(&facts::of(&java.setup, &java.account)?);
    let is_same_server = differences.iter().all(|name| name.starts_with(facts::PROPERTY));
    let is_unchanged = is_same_server
        && java.process.arguments == record.java.arguments
        && java.setup.variables.get("CLASSPATH") == record.java.variables.get("CLASSPATH");
    match systemd::membership(&java.process, unit)? {
        Membership::Dedicated(found) => {
            Ok(is_unchanged && unit == Some(&found.name) && !found.overrides_our_start)
        }
        // A start by hand does not replace the unit.
        Membership::None if unit.is_some() && is_same_server => Ok(true),
        Membership::None if unit.is_some() => Err(Refusal::OutsideUnit(java.process.id).into()),
        Membership::None | Membership::Shared(_) => Ok(is_unchanged && unit.is_none()),
    }
}

fn print_already_migrated((server, status): (Server, Status)) {
    out!("Already migrated: {} serves as {}.", server.process, status.mode);
}

/// The steps that need a serving IronKeeper.
fn finish(mut switch: Switch<'_>) -> Result<()> {
    let (server, _) = switch.wait_for(Program::IronKeeper)?;
    switch.update_drop_in(&server)?;
    switch.list_required_forwarders()?;
    switch.drop_redundant_options(&server)?;
    summary::print(switch.directory, &switch.record, &server);
    Ok(())
}

fn choose(pid: Option<u32>) -> Result<Server> {
    let is_wanted = |it: &Server| it.is_java && pid.is_none_or(|pid| it.process.id == pid);
    let mut servers = Vec::from_iter(Server::all().filter(is_wanted));
    if servers.len() > 1 {
        let rows = servers.iter().map(|it| (it.process.id, it.account.uid, it.setup.config_file()));
        return Err(Refusal::SeveralServers(rows.collect()).into());
    }
    let refusal = || {
        let mut named = processes::all().filter(|process| pid.is_none_or(|pid| process.id == pid));
        let managed = named
            .find(|process| process.arguments.iter().any(|argument| argument == HBASE_MAIN_CLASS));
        managed.map_or(Refusal::NoServer, |process| Refusal::ManagedByHBase(process.id))
    };
    Ok(servers.pop().ok_or_else(refusal)?)
}

fn replace(java: Server, earlier: Option<&Record>, options: &Options<'_>) -> Result<()> {
    let Options { directory, timeout, .. } = *options;
    adopt::check_unconfigured(directory).at(directory)?;
    let mut plan = Plan::new(java, options.assumes_unchanged, earlier)?;
    // The server's user may have no access to the unpacked tarball.
    let base = directory.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(directory);
    let trial = base.join(".ironkeeper-trial");
    // An interrupted run may have left it. The lock rules out a concurrent one.
    _ = fs::remove_dir_all(&trial);
    fs::create_dir(&trial).at(&trial)?;
    let tried = plan.try_out(&trial, directory, options.is_dry_run);
    fs::remove_dir_all(&trial).at(&trial)?;
    tried?;
    check_downtime(&plan.java, options)?;
    let manual_restart = plan.manual_restart(directory).map(Box::new);
    if options.is_dry_run {
        manual_restart.map(Refusal::OtherSupervisor).map_or(Ok(()), Err)?;
        out!("Dry run: the server can be migrated.");
        return Ok(());
    }
    if let Some(earlier) = earlier {
        plan.keep_edits(earlier, directory)?;
    }
    plan.install(directory)?;
    let mut switch = Switch { directory, timeout, record: plan.record()? };
    if manual_restart.is_some() {
        switch.record.inherit_unpredicted(directory)?;
    }
    if let Some(earlier) = earlier {
        switch.supersede(earlier)?;
    }
    switch.record.save(directory)?;
    if let Some(mut restart) = manual_restart {
        switch.add_forwarders()?;
        restart.changes = summary::changes(directory, &switch.record);
        return Err(Refusal::OtherSupervisor(restart).into());
    }
    switch.migrate()?;
    finish(switch)
}

fn check_downtime(server: &Server, options: &Options<'_>) -> Result<()> {
    if options.allows_downtime {
        return Ok(());
    }
    match status::downtime(&server.setup.config, &status::of_serving_members(server)?) {
        Some(downtime) => Err(Refusal::Downtime(downtime).into()),
        None => Ok(()),
    }
}
