//! Tab completion of commands, options and znode paths. Pure. Java: `JLineZNodeCompleter`.

use crate::base::whitespace::is_space;
use crate::cli::{commands, words};

/// A replacement for the end of a line.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Completion {
    /// The byte offset at which the replacement starts.
    pub from: usize,
    /// The unambiguous part of the completion.
    pub text: String,
    /// The candidates, if there are several.
    pub choices: Vec<String>,
}

/// Completes a line that ends at the cursor. `children` returns the child names of a znode.
pub fn complete(line: &str, children: impl Fn(&str) -> Vec<String>) -> Completion {
    let begin = words::last(line);
    let quote = line[begin..].chars().next().filter(|c| matches!(c, '"' | '\''));
    let from = begin + quote.map_or(0, char::len_utf8);
    let word = &line[from..];
    let (text, choices) = match words::split(&line[..begin]).first() {
        None => choose(commands::names().map(String::from), word, " "),
        Some(command) if word.starts_with('-') => {
            let options = commands::find(command).map_or(&[][..], |command| command.options);
            choose(options.iter().map(|option| format!("-{}", option.name)), word, " ")
        }
        Some(command) if word.is_empty() && commands::takes_path(command) => {
            ("/".into(), Vec::new())
        }
        Some(_) if word.starts_with('/') => path(word, quote, children),
        Some(_) => (word.to_owned(), Vec::new()),
    };
    Completion { from, text, choices }
}

fn path(
    word: &str,
    quote: Option<char>,
    children: impl Fn(&str) -> Vec<String>,
) -> (String, Vec<String>) {
    let slash = word.rfind('/').unwrap_or_default();
    let (parent, name) = (&word[..slash], &word[slash + 1..]);
    let (rest, choices) =
        choose(children(if parent.is_empty() { "/" } else { parent }).into_iter(), name, "");
    let path = format!("{parent}/{rest}");
    if !choices.is_empty() || rest.is_empty() {
        return (with_opening_quote(&path, quote), choices);
    }
    // The name is complete, so only a child can follow.
    if path == word && !children(word).is_empty() {
        return (format!("{word}/"), choices);
    }
    let closing = quote.or_else(|| quote_for(&path));
    (
        with_opening_quote(&path, quote) + closing.map(String::from).unwrap_or_default().as_str(),
        choices,
    )
}

/// Adds an opening quote if the path needs one and has none yet.
fn with_opening_quote(path: &str, quote: Option<char>) -> String {
    match quote_for(path).filter(|_| quote.is_none()) {
        Some(quote) => format!("{quote}{path}"),
        None => path.to_owned(),
    }
}

/// The quote for a path that contains whitespace.
fn quote_for(path: &str) -> Option<char> {
    let quote = if path.contains('"') { '\'' } else { '"' };
    path.contains(is_space).then_some(quote)
}

/// Returns the common prefix of the names that start with `word`, and those names if there are
/// several. A single match is followed by `end`.
fn choose(names: impl Iterator<Item = String>, word: &str, end: &str) -> (String, Vec<String>) {
    let mut choices: Vec<String> = names.filter(|name| name.starts_with(word)).collect();
    choices.sort_unstable();
    let (Some(first), Some(last)) = (choices.first(), choices.last()) else {
        return (word.to_owned(), choices);
    };
    if choices.len() == 1 {
        return (format!("{first}{end}"), Vec::new());
    }
    // The names are sorted, so the common prefix of the first and the last is common to all.
    let common = first.chars().zip(last.chars()).take_while(|(a, b)| a == b).map(|(c, _)| c);
    (common.collect(), choices)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line after Tab, and the choices.
    fn tab(line: &str) -> (String, Vec<String>) {
        let children = |path: &str| match path {
            "/" => ["zookeeper", "a", "app 1", "app 2", "\"q\" x"].map(String::from).into(),
            "/zookeeper" => ["quota", "config"].map(String::from).into(),
            _ => Vec::new(),
        };
        let Completion { from, text, choices } = complete(line, children);
        (format!("{}{text}", &line[..from]), choices)
    }

    #[test]
    fn unambiguous_input_is_completed() {
        for (line, expected) in [
            ("cr", "create "),
            ("quit", "quit "),
            ("nonsense", "nonsense"),
            ("addauth ", "addauth "),
            ("ls ", "ls /"),
            ("ls /z", "ls /zookeeper"),
            ("ls /zookeeper", "ls /zookeeper/"),
            ("ls /zookeeper/q", "ls /zookeeper/quota"),
            ("ls /zookeeper/quota", "ls /zookeeper/quota"),
            ("ls /none/x", "ls /none/x"),
            ("set '/z", "set '/zookeeper'"),
            ("ls /ap", "ls \"/app "),
            ("ls \"/app 1", "ls \"/app 1\""),
            ("ls /\"", "ls '/\"q\" x'"),
            ("reconfig -f", "reconfig -file "),
        ] {
            assert_eq!(tab(line).0, expected, "{line}");
        }
    }

    #[test]
    fn ambiguous_input_lists_the_candidates() {
        let list = |line: &str| tab(line).1.join(" ");
        assert_eq!(tab("get").0, "get");
        assert_eq!(list("get"), "get getAcl getAllChildrenNumber getEphemerals");
        assert_eq!(list("ls /app"), "app 1,app 2".replace(',', " "));
        assert_eq!(list("ls /zookeeper/"), "config quota");
        assert_eq!(list("get -"), "-b -s -w -x");
        assert_eq!(list("ls /zookeeper/c"), "");
    }
}
