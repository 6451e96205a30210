//! Composes the drop-in with which Java's unit runs IronKeeper. Packages and configuration
//! management restore Java's files, so only a script of the operator's own relies on the forwarder.

use std::path::{Path, PathBuf};

use super::invocation::Invocation;
use super::unit::{USER_SWITCHES, Unit};
use super::unit_file::{self, UnitFile};
use super::{debian, forwarder};
use crate::tools::operations::installation::launcher;

/// The settings whose commands may be replaced.
pub const COMMANDS: [&str; 3] = ["ExecStart", "ExecStop", "ExecReload"];
/// What `ExecStart` may run that does nothing but start the JVM.
const JVM_COMMANDS: [&str; 3] = ["java", "kafka-run-class.sh", "kafka-run-class"];
/// The server exits with this code if a thread hangs, whereas Java keeps running.
pub const RESTART: &str = "RestartForceExitStatus=1\n";
/// The exit code after SIGTERM, which is 143 for Java.
const RESTART_AFTER_SIGTERM: &str = "RestartForceExitStatus=0\n";

pub fn start_command(directory: &Path) -> String {
    let script = directory.join("bin/zkServer.sh");
    let config = directory.join(launcher::DIR);
    format!("{} --config {} start-foreground", script.display(), config.display())
}

pub fn replaces(drop_in: &str, setting: &str) -> bool {
    drop_in.lines().any(|line| line.strip_prefix(setting) == Some("="))
}

pub struct DropIn<'a> {
    pub unit: &'a Unit,
    pub java: &'a Invocation,
    pub directory: &'a Path,
    /// The launch script's PID file, if it was seen to name the server.
    pub pid_file: Option<&'a Path>,
}

impl DropIn<'_> {
    /// `scripts` are Java's launch scripts. `None` if the unit would reach no forwarder in them.
    pub fn text(&self, scripts: &[PathBuf]) -> Option<String> {
        let is_forwarded = forwarder::has_launched(&forwarder::editable(scripts), self.java);
        let service =
            self.commands(scripts).or(is_forwarded.then(|| restart_settings(self.unit)))?;
        Some(format!(
            "# Written by 'ironkeeper migrate'. 'ironkeeper migrate --rollback' removes it.\n\
             [Unit]\nRequiresMountsFor={}\n\n[Service]\n{service}{}",
            self.directory.display(),
            self.pid_file_settings().unwrap_or_default()
        ))
    }

    /// For the operator to review and install, since it drops whatever else the commands do.
    pub fn proposal(&self) -> String {
        format!(
            "[Unit]\nRequiresMountsFor={}\n[Service]\nExecReload=\n{}",
            self.directory.display(),
            self.foreground(&start_command(self.directory))
        )
    }

    /// `None` if `ExecStart` must stay.
    fn commands(&self, scripts: &[PathBuf]) -> Option<String> {
        let Self { unit, directory, .. } = *self;
        let start = *unit.file.list("ExecStart").first().filter(|_| !unit.overrides_our_start)?;
        let mut words = start.split_ascii_whitespace().map(|word| Path::new(unit_file::bare(word)));
        let program = words.find(|word| !word.ends_with("env"))?;
        let command = start_command(directory);
        // The replaced commands would not fit a type that the unit is given later.
        let kind = unit.file.last("Type").unwrap_or("simple");
        let remains = unit.file.last("RemainAfterExit").unwrap_or("no");
        let settings =
            format!("Type={kind}\nRemainAfterExit={remains}\n{}", restart_settings(unit));
        if JVM_COMMANDS.iter().any(|it| program.ends_with(it)) && kind != "forking" {
            Some(format!("ExecStart=\nExecStart={command}\n{settings}"))
        } else if program == Path::new(debian::INIT_SCRIPT) && debian::has_stock_init_script() {
            Some(self.debians_commands())
        } else if is_inline_script(start) || self.script_changes_user(start) {
            None
        } else {
            let commands = COMMANDS.map(|name| self.without_scripts(name, scripts)).concat();
            // Log filters match the name of the unit's program.
            let identifier = if unit.file.list("SyslogIdentifier").is_empty() {
                format!("SyslogIdentifier={}\n", program.file_name()?.display())
            } else {
                String::new()
            };
            replaces(&commands, "ExecStart").then(|| commands + &identifier + &settings)
        }
    }

    /// A forking unit's reload ends its main process. Unless that causes a restart, systemd must
    /// learn of the new one. Other units do without, since the path would not follow `dataDir`.
    fn pid_file_settings(&self) -> Option<String> {
        let file = &self.unit.file;
        let is_needed = file.last("Type") == Some("forking")
            && file.last("ExecReload").is_some()
            && file.last("PIDFile").is_none()
            && !restart_settings(self.unit).is_empty()
            && !restarts_java_after_sigterm(file);
        let is_plain =
            |path: &&str| !path.contains(|c: char| c.is_control() || "\"\\%".contains(c));
        let path = self.pid_file?.to_str().filter(is_plain)?;
        is_needed.then(|| format!("PIDFile={path}\nEnvironment=\"ZOOPIDFILE={path}\"\n"))
    }

    /// Empty if the setting's commands call no launch script.
    fn without_scripts(&self, setting: &str, scripts: &[PathBuf]) -> String {
        let replacement = |path: &str, argument: &str| {
            let path = PathBuf::from(path.replace("%i", self.unit.instance()));
            let script = path.is_absolute().then(|| path.canonicalize().ok())??;
            scripts
                .contains(&script)
                .then(|| forwarder::replacement(&script, argument, self.directory))?
        };
        let old = self.unit.file.list(setting);
        let new = Vec::from_iter(
            old.iter().map(|command| unit_file::replace_calls(command, replacement)),
        );
        if new == old {
            return String::new();
        }
        let lines = String::from_iter(new.iter().map(|command| format!("{setting}={command}\n")));
        format!("{setting}=\n{lines}")
    }

    /// Without such a script, the server would run as root.
    fn script_changes_user(&self, start: &str) -> bool {
        let mut words = start.split_ascii_whitespace().map(|word| Path::new(unit_file::bare(word)));
        self.java.account.uid != 0
            && (["", "0", "root"].contains(&self.unit.get("User")) || start.starts_with(['+', '!']))
            && !words.any(|word| USER_SWITCHES.iter().any(|it| word.ends_with(it)))
    }

    /// Does what Debian's init script does, which calls no launch script.
    fn debians_commands(&self) -> String {
        let command = format!(
            "/bin/sh -c 'rm -f $$ZOOPIDFILE; echo $$$$ > $$ZOOPIDFILE; exec {}'",
            start_command(self.directory)
        );
        format!(
            "RuntimeDirectory=zookeeper\nEnvironment=ZOOPIDFILE={}\n{}",
            debian::PID_FILE,
            self.foreground(&command)
        )
    }

    /// Runs `command` as the unit's main process, with Java's user and limits.
    fn foreground(&self, command: &str) -> String {
        let Invocation { account, open_files, umask, .. } = self.java;
        let groups = Vec::from_iter(account.groups.iter().map(u32::to_string)).join(" ");
        format!(
            "Type=simple\nPIDFile=\nRemainAfterExit=no\nKillMode=control-group\n\
             ExecStop=\nExecStart=\nExecStart={command}\n\
             User={}\nGroup={}\nSupplementaryGroups={groups}\nPermissionsStartOnly=yes\n\
             LimitNOFILE={open_files}\nUMask={umask:04o}\n{}",
            account.uid,
            account.gid,
            forced_restarts(&self.unit.file)
        )
    }
}

/// It has further commands or variables, whose later edits a copy in the drop-in would override.
fn is_inline_script(command: &str) -> bool {
    let is_assignment = |word: &str| word.contains('=') && !word.starts_with('-');
    command.contains([';', '|', '`'])
        || command.contains("&&")
        || command.split_ascii_whitespace().any(is_assignment)
}

/// systemd restarts only a main process that it knows. An init script's unit has none.
fn restart_settings(unit: &Unit) -> String {
    let is_tracked = match unit.get("Type") {
        "oneshot" => false,
        "forking" if unit.get("PIDFile").is_empty() && unit.get("GuessMainPID") == "no" => false,
        _ => unit.get("MainPID") != "0",
    };
    if is_tracked { forced_restarts(&unit.file) } else { String::new() }
}

/// Restarts the server wherever Java would keep running, or be restarted.
fn forced_restarts(file: &UnitFile) -> String {
    let is_forced = restarts_java_after_sigterm(file) && file.last("Restart") != Some("always");
    [RESTART, if is_forced { RESTART_AFTER_SIGTERM } else { "" }].concat()
}

fn restarts_java_after_sigterm(file: &UnitFile) -> bool {
    let has_143 = |name| {
        file.list(name)
            .iter()
            .flat_map(|value| value.split_ascii_whitespace())
            .any(|status| status == "143")
    };
    let by_policy = match file.last("Restart") {
        Some("on-failure") => !has_143("SuccessExitStatus"),
        policy => policy == Some("always"),
    };
    (by_policy || has_143("RestartForceExitStatus")) && !has_143("RestartPreventExitStatus")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_forced_only_where_systemd_supports_it() {
        let settings =
            |it: &str| restart_settings(&Unit { properties: it.into(), ..Unit::default() });
        assert_eq!(settings("Type=forking\nMainPID=7"), RESTART);
        assert_eq!(settings("Type=forking\nGuessMainPID=no"), "");
        assert_eq!(settings("Type=oneshot"), "");
    }

    #[test]
    fn sigterm_causes_a_restart_only_if_it_did_for_java() {
        let restarts =
            |text| forced_restarts(&UnitFile::parse(text)).contains(RESTART_AFTER_SIGTERM);
        assert!(restarts("Restart=on-failure"));
        assert!(restarts("RestartForceExitStatus=143"));
        assert!(!restarts("Restart=on-failure\nSuccessExitStatus=130 143"));
        assert!(!restarts("Restart=on-failure\nRestart=on-abnormal"));
    }

    #[test]
    fn the_manual_has_the_proposed_drop_in() {
        let page = include_str!("../../../../conf/docs/reference/migration.md");
        let manual = page.split_once("<<'END'\n").unwrap().1.split_once("END\n").unwrap().0;
        let java = Invocation {
            account: crate::tools::host::owner::Account { uid: 1, gid: 1, groups: Vec::new() },
            working_dir: "/".into(),
            umask: 0,
            open_files: 0,
            arguments: Vec::new(),
            variables: Default::default(),
            output: PathBuf::new(),
        };
        let directory = Path::new("/opt/ironkeeper");
        let proposal = DropIn { unit: &Unit::default(), java: &java, directory, pid_file: None };
        // The manual takes the user and the limits from the unit, and has its own options file.
        let proposal = proposal.proposal().replace(" --config /opt/ironkeeper/etc/adopted", "");
        let observed = [
            "User",
            "Group",
            "SupplementaryGroups",
            "PermissionsStartOnly",
            "LimitNOFILE",
            "UMask",
        ];
        let is_fixed = |line: &&str| !observed.iter().any(|name| line.starts_with(name));
        let manual = manual.lines().filter(|line| !line.starts_with("Environment="));
        assert_eq!(Vec::from_iter(manual), Vec::from_iter(proposal.lines().filter(is_fixed)));
    }

    #[test]
    fn a_command_with_further_effects_is_the_operators_script() {
        assert!(is_inline_script("/bin/sh -c 'mount /data && /zk start'"));
        assert!(is_inline_script("/usr/bin/env JVMFLAGS=-Da /zk start"));
        assert!(!is_inline_script("/bin/sh -c '/zk start > /log 2>&1'"));
        assert!(!is_inline_script("/sbin/runuser --user=zk -- /zk start"));
    }
}
