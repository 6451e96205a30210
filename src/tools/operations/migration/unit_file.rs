//! The settings of a unit as the operator wrote them. `systemctl show` loses the quoting of a
//! command, and hides the commands that our drop-in has replaced. Pure.

/// The settings of one or more files, in the order in which they apply.
#[derive(Default)]
pub struct UnitFile(Vec<(String, String)>);

impl UnitFile {
    pub fn parse(text: &str) -> Self {
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
        let joined = Vec::from_iter(lines).join("\n").replace("\\\n", " ");
        let settings = joined.lines().filter_map(|line| line.split_once('='));
        Self(settings.map(|(name, value)| (name.trim().into(), value.trim().into())).collect())
    }

    pub fn last(&self, name: &str) -> Option<&str> {
        self.list(name).pop()
    }

    /// The values of a setting such as `ExecStart`, where an empty one clears those before it.
    pub fn list(&self, name: &str) -> Vec<&str> {
        let mut values = Vec::new();
        for (_, value) in self.0.iter().filter(|(it, _)| it == name) {
            match value.as_str() {
                "" => values.clear(),
                value => values.push(value),
            }
        }
        values
    }
}

/// A word of a command without its quotes, and without prefixes such as `-` for a program.
pub fn bare(word: &str) -> &str {
    word.trim_start_matches(['-', '+', '!', ':']).trim_matches(['"', '\'', ';'])
}

/// Replaces the programs that `command` calls, also in the argument of `sh -c` or `su -c`.
/// `replacement` gets a path and its first argument.
pub fn replace_calls(command: &str, replacement: impl Fn(&str, &str) -> Option<String>) -> String {
    let mut result = String::new();
    let mut rest = command;
    while let Some((word, following)) = rest.split_once([' ', '\t']) {
        let path = bare(word);
        let argument = following.split_ascii_whitespace().next().unwrap_or_default();
        match replacement(path, argument.trim_matches(['"', '\'', ';'])) {
            // The replacement has several words, so the quotes around the path alone must go.
            Some(new) => {
                let quoted = [format!("\"{path}\""), format!("'{path}'")];
                let old = quoted.iter().find(|it| word.contains(*it)).map_or(path, String::as_str);
                result += &word.replacen(old, &new, 1);
            }
            None => result += word,
        }
        result += &rest[word.len()..=word.len()];
        rest = following;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_continued_and_cleared() {
        let file = UnitFile::parse("A=1\r\nA=\n# A=2\n A = 3\\\r\n; comment\n  B=4\nA=5");
        assert_eq!(file.list("A"), ["3 B=4", "5"]);
        assert!(file.list("B").is_empty());
    }

    #[test]
    fn only_the_program_of_a_call_changes() {
        let replacement = |path: &str, argument: &str| {
            (path == "/zk" && ["start", "stop"].contains(&argument)).then(|| "/new run".into())
        };
        for (command, expected) in [
            ("-/zk \t stop $FILE", "-/new run \t stop $FILE"),
            ("+\"/zk\" \"start\"", "+/new run \"start\""),
            ("su - zk -c '/zk start'", "su - zk -c '/new run start'"),
            ("sh -c '/zk stop; \"/zk\" start'", "sh -c '/new run stop; /new run start'"),
            ("sh -c 'test -x /zk && /a/zk start'", "sh -c 'test -x /zk && /a/zk start'"),
        ] {
            assert_eq!(replace_calls(command, replacement), expected);
        }
    }
}
