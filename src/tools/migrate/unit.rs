//! Interprets the properties of a systemd unit, and composes the drop-in for it. Pure.

use std::path::{Path, PathBuf};

use super::invocation::Invocation;
use crate::config::jvm_options::split_argfile;
use crate::tools::install::launcher;
use crate::tools::running::Variables;

/// What may stand between a unit and its server without being a supervisor.
const WRAPPERS: [&str; 6] = ["sh", "bash", "dash", "su", "runuser", "sudo"];

pub struct Unit {
    pub name: String,
    /// The output of `systemctl show`.
    pub properties: String,
}

pub fn start_command(directory: &Path) -> String {
    let (script, config) = (directory.join("bin/zkServer.sh"), directory.join(launcher::DIR));
    format!("{} --config {} start-foreground", script.display(), config.display())
}

impl Unit {
    fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.properties.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    pub fn get(&self, name: &'static str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// Whether the unit exists only to run the server. `ancestors` are the programs of the server's
    /// ancestors within the unit, and `others` counts the unit's remaining processes.
    pub fn is_dedicated(&self, ancestors: &[PathBuf], others: usize) -> bool {
        let is_wrapper = |program: &PathBuf| WRAPPERS.iter().any(|it| program.ends_with(it));
        // Otherwise the server may be a leftover of a script such as rc.local.
        let is_managed = self.get("MainPID") != "0" || !self.get("ExecStop").is_empty();
        let is_permanent = self.get("Transient") != "yes" && self.get("DynamicUser") != "yes";
        // systemd would stop a unit with `BindsTo`, and never start it again.
        let is_separate = others == 0 && self.get("BoundBy").is_empty();
        let has_one_command = self.all("ExecStart").count() == 1;
        is_separate
            && ancestors.iter().all(is_wrapper)
            && is_managed
            && is_permanent
            && has_one_command
    }

    pub fn environment_files(&self) -> Vec<PathBuf> {
        let entries = self.all("EnvironmentFiles").chain(self.all("EnvironmentFile"));
        entries.filter_map(|it| Some(it.rsplit_once(" (ignore_errors=")?.0.into())).collect()
    }

    /// `files` are the contents of its environment files.
    pub fn environment(&self, files: impl Iterator<Item = String>) -> Variables {
        let entries = split_argfile(self.get("Environment"));
        let pairs = entries.iter().filter_map(|entry| entry.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        pairs.chain(files.flat_map(|text| parse_environment_file(&text))).collect()
    }

    /// The variables that `ExecStart` expands to JVM options, in order.
    pub fn option_variables(&self, environment: &Variables) -> Vec<String> {
        let holds_options = |name: &&str| {
            let value = environment.get(*name).map_or("", |it| it.trim());
            value.is_empty() || value.starts_with(['-', '@'])
        };
        let names = self.get("ExecStart").split(' ').filter_map(|word| word.strip_prefix('$'));
        let names = names.map(|name| name.trim_matches(['{', '}'])).filter(|it| is_name(it));
        names.filter(holds_options).map(str::to_owned).collect()
    }

    /// `ExecStartPre` remains, because it may provide directories or secrets. So does
    /// `ExecStopPost`, which may undo it, and then `ExecStartPost`, which that may undo as well.
    fn cleared_settings(&self) -> &'static [&'static str] {
        match self.get("ExecStopPost") {
            "" => &["ExecStartPost", "ExecReload", "ExecStop"],
            _ => &["ExecReload", "ExecStop"],
        }
    }

    /// The commands that the drop-in removes, as `ExecStop=COMMAND`.
    pub fn dropped_commands(&self) -> Vec<String> {
        let mut commands = Vec::new();
        for name in self.cleared_settings() {
            let entries = self.all(name).filter_map(|it| it.split_once("argv[]="));
            let entries = entries.filter_map(|(_, it)| it.rsplit_once(" ; ignore_errors="));
            commands.extend(entries.map(|(command, _)| format!("{name}={command}")));
        }
        commands
    }

    /// What Java's launcher did by itself, such as changing the user, the unit must do now.
    pub fn drop_in(&self, directory: &Path, java: &Invocation) -> String {
        let mut text = format!(
            "# Written by 'ironkeeper migrate'. 'ironkeeper migrate --rollback' removes it.\n\
             [Unit]\nRequiresMountsFor={}\n\n\
             [Service]\nType=simple\nPIDFile=\nRemainAfterExit=no\nKillMode=control-group\n\
             ExecStart=\nExecStart={}\n",
            directory.display(),
            start_command(directory)
        );
        text.extend(self.cleared_settings().iter().map(|name| format!("{name}=\n")));
        let account = &java.account;
        if account.uid != 0 && ["", "0", "root"].contains(&self.get("User")) {
            let groups = Vec::from_iter(account.groups.iter().map(u32::to_string)).join(" ");
            text += &format!("User={}\nGroup={}\n", account.uid, account.gid);
            text += &format!("SupplementaryGroups={groups}\nPermissionsStartOnly=yes\n");
        }
        if self.get("LimitNOFILE").parse().is_ok_and(|limit: u64| limit < java.open_files) {
            text += &format!("LimitNOFILE={}\n", java.open_files);
        }
        if u32::from_str_radix(self.get("UMask"), 8) != Ok(java.umask) {
            text += &format!("UMask={:04o}\n", java.umask);
        }
        text
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// The syntax of `EnvironmentFile=` in systemd.exec(5).
fn parse_environment_file(mut text: &str) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    while !text.is_empty() {
        let (line, next) = text.split_once('\n').unwrap_or((text, ""));
        text = match line.split_once('=').filter(|_| !line.trim_start().starts_with(['#', ';'])) {
            Some((name, _)) => {
                let (value, rest) = parse_value(&text[name.len() + 1..]);
                variables.extend(is_name(name.trim()).then(|| (name.trim().to_owned(), value)));
                rest
            }
            None => next,
        };
    }
    variables
}

/// Returns a value and the text after it. Quotes are special only before any unquoted text.
fn parse_value(text: &str) -> (String, &str) {
    let (mut quoted, mut unquoted, mut quote) = (String::new(), String::new(), None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some('"'), '\\') => match chars.next() {
                Some('\n') | None => {}
                Some(escaped @ ('"' | '\\' | '`' | '$')) => quoted.push(escaped),
                Some(other) => quoted.extend([c, other]),
            },
            (Some(_), _) => quoted.push(c),
            (None, '\n' | '\r') => break,
            (None, '\\') => unquoted.extend(chars.next().filter(|it| *it != '\n')),
            (None, '"' | '\'') if unquoted.is_empty() => quote = Some(c),
            (None, ' ' | '\t') if unquoted.is_empty() => {}
            (None, _) => unquoted.push(c),
        }
    }
    (quoted + unquoted.trim_end(), chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(properties: &str) -> Unit {
        Unit { name: "a.service".into(), properties: properties.into() }
    }

    #[test]
    fn environment_files_are_not_shell_scripts() {
        let file = "#A='\nexport B=1\nC = $A \"x\" \r\nD=\"1 \\\n2\n\\$\\3\"\nE='\\' 1\\\n2";
        let found = unit("Environment=\"A=1 2\" C=3").environment([file.to_owned()].into_iter());
        let found = Vec::from_iter(found.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(found, ["A=1 2", "C=$A \"x\"", "D=1 2\n$\\3", "E=\\12"]);
    }

    #[test]
    fn a_unit_with_another_purpose_is_not_taken_over() {
        let simple = unit("MainPID=7\nExecStart=a");
        assert!(simple.is_dedicated(&["/bin/bash".into()], 0));
        assert!(unit("MainPID=0\nExecStart=a\nExecStop=b").is_dedicated(&[], 0));
        assert!(!simple.is_dedicated(&["/usr/bin/python3".into()], 0));
        assert!(!simple.is_dedicated(&[], 1));
        assert!(!unit("MainPID=0\nExecStart=/etc/rc.local").is_dedicated(&[], 0));
        assert!(!unit("MainPID=7\nExecStart=a\nTransient=yes").is_dedicated(&[], 0));
    }
}
