//! Formats the command table as a completion script for a shell. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::spellings;
use crate::cli::program::Subcommand;

/// Templates, in which a `case` for each command replaces the line `COMMANDS_HERE`.
pub(super) const BASH: &str = include_str!("completion.bash");
pub(super) const ZSH: &str = include_str!("completion.zsh");

/// What may follow a name. The template for bash describes the fields.
#[derive(Default)]
struct Entry {
    options: BTreeSet<String>,
    values: BTreeSet<String>,
    paths: BTreeSet<String>,
    words: BTreeSet<String>,
    has_files: bool,
}

pub(super) fn script(template: &str, commands: &[&Subcommand]) -> String {
    // The keys are the commands, the first words of two-word commands, and "" for the program.
    let mut entries = BTreeMap::<&str, Entry>::new();
    entries.entry("").or_default().options.extend(["--help", "--version"].map(String::from));
    for command in commands {
        let (first, second) = command.name.split_once(' ').unzip();
        let first = first.unwrap_or(command.name);
        entries.entry("").or_default().words.insert(first.to_owned());
        entries.entry(first).or_default().words.extend(second.map(str::to_owned));
        entries.entry(command.name).or_default().add(command);
    }
    let cases: String = entries.iter().map(|(name, entry)| entry.case(name)).collect();
    template.replace("    # COMMANDS_HERE\n", &cases)
}

impl Entry {
    fn add(&mut self, command: &Subcommand) {
        for option in command.all_options() {
            self.options.extend(spellings(&option));
            self.values.extend(spellings(&option).filter(|_| !option.value.is_empty()));
            self.paths.extend(spellings(&option).filter(|_| names_a_file(option.value)));
        }
        for form in command.forms {
            // Lowercase words are literal, as in `list|remove CONFIG`.
            let choices = form.split(' ').next().unwrap_or_default().split('|');
            let literals = choices.filter(|word| word.starts_with(|c: char| c.is_lowercase()));
            self.words.extend(literals.map(str::to_owned));
            self.has_files |= names_a_file(form);
        }
    }

    fn case(&self, name: &str) -> String {
        let [options, values, paths, words] =
            [&self.options, &self.values, &self.paths, &self.words]
                .map(|set| Vec::from_iter(set.iter().map(String::as_str)).join(" "));
        let files = if self.has_files { "yes" } else { "" };
        format!(
            "    '{name}')\n      flags='{options}'\n      values='{values}'\n      \
             paths='{paths}' choices='{words}' files='{files}'\n      ;;\n"
        )
    }
}

/// Whether the text has a placeholder for a local file or directory. PATH is that of a znode.
fn names_a_file(text: &str) -> bool {
    ["FILE", "DIR", "CONFIG"].iter().any(|placeholder| text.contains(placeholder))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::cli::program::Opt;

    const OPTIONS: &[Opt] = &[
        Opt::flag("", "json", ""),
        Opt::value("c", "config", "FILE", ""),
        Opt::value("", "user", "NAME", ""),
    ];

    /// The candidates for the last word, and `FILES` if bash is asked to complete file names.
    fn complete(line: &str) -> String {
        let command =
            |name, forms| Subcommand { name, forms, options: OPTIONS, ..Subcommand::DEFAULT };
        let commands = [
            command("member list", &[""]),
            command("member remove", &["ID"]),
            command("backup", &["DIR"]),
            command("backup verify", &["DIR"]),
            command("mode", &["on|off [OPTIONS]"]),
        ];
        let run = r#"compopt() { printf 'FILES '; }; COMP_WORDS=("$0" "$@") COMP_CWORD=$#
            _ironkeeper; echo "${COMPREPLY[*]}""#;
        let text = script(BASH, &commands.each_ref()) + run;
        let mut bash = Command::new("bash");
        let output =
            bash.args(["-uc", &text, "ironkeeper"]).args(line.split(' ')).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    #[test]
    fn commands_options_and_files_are_completed() {
        for (line, expected) in [
            ("", "backup member mode"),
            ("--v", "--version"),
            ("member ", "list remove"),
            ("help member r", "remove"),
            ("member list ", ""),
            ("member remove 3 --", "--config --help --json --user"),
            ("member list -c ", "FILES"),
            ("member list --config = z", "FILES"),
            ("backup v", "FILES verify"),
            ("backup --user ", ""),
            ("backup --json ", "FILES"),
            ("mode o", "off on"),
            ("mode on o", ""),
            ("unknown --", ""),
        ] {
            assert_eq!(complete(line), expected, "{line:?}");
        }
    }
}
