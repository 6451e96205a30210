//! The list of all commands. Java: `cli.CommandFactory`.

use super::command::{self, Command};
use super::{acls, ensemble, nodes, quota, watches};

/// All commands that need a session.
const COMMANDS: [&[Command]; 5] =
    [&nodes::COMMANDS, &acls::COMMANDS, &quota::COMMANDS, &watches::COMMANDS, &ensemble::COMMANDS];

/// The commands that the shell handles itself, each with its synopsis.
pub const BUILT_IN: [(&str, &str); 6] = [
    ("close", ""),
    ("connect", "host:port"),
    ("history", ""),
    ("printwatches", "on|off"),
    ("quit", ""),
    ("redo", "cmdno"),
];

pub fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find_map(|commands| command::find(commands, name))
}

/// Every command, with its options and operands.
fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    COMMANDS.iter().copied().flatten().map(|c| (c.name, c.synopsis)).chain(BUILT_IN)
}

pub fn names() -> impl Iterator<Item = &'static str> {
    all().map(|(name, _)| name)
}

/// Whether a command takes a znode path.
pub fn takes_path(name: &str) -> bool {
    find(name).is_some_and(|command| command.synopsis.split(' ').any(|word| word == "path"))
}

/// The help that is printed after an unknown command.
pub fn help() -> String {
    let mut all: Vec<_> = all().collect();
    all.sort_unstable();
    let mut text =
        String::from("ZooKeeper -server host:port -client-configuration properties-file cmd args");
    for (name, synopsis) in all {
        text.push_str(&format!("\n\t{name} {synopsis}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(String::from).collect()
    }

    #[test]
    fn every_command_is_in_the_help_once() {
        let help = help();
        assert_eq!(help.lines().count(), 1 + 28);
        assert!(help.contains("\n\taddWatch [-m mode]"), "{help}");
        assert!(help.ends_with("\n\twhoami "), "{help}");
    }

    #[test]
    fn missing_operands_show_the_usage() {
        let parse = |line: &str| {
            let words = words(line);
            find(&words[0]).unwrap().parse(&words, |_| {}).unwrap_err().text
        };
        assert_eq!(parse("delete"), "delete [-v version] path");
        assert_eq!(
            parse("set /a"),
            "set path data [-s] [-v version] [-b]\n -b         Supply data in base64 format\n \
             -s         Print znode stats additionally\n -v <arg>   Set with an expected version\n"
        );
    }

    #[test]
    fn the_deprecated_watch_operand_still_works() {
        let mut advice = String::new();
        let args = find("get").unwrap().parse(&words("get /a true"), |text| advice = text).unwrap();
        assert!(args.has("w") && args.words == ["get", "/a"]);
        assert_eq!(
            advice,
            "'get path [watch]' has been deprecated. Please use 'get [-s] [-w] path' instead."
        );
    }
}
