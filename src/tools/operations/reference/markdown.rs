//! Formats the command table as the manual's page on commands. Pure.

use super::{Section, spellings};
use crate::cli::program::{Grammar, Opt, Subcommand};

const INTRODUCTION: &str = "\
# Commands

Every command accepts `--help`, and long options also take the form `--name=value`. The *operator
commands* act on a running ensemble. On a server's host they need no options; to run them
elsewhere, see [Connecting](connecting.md). One that changes something can be interrupted and run
again, and with `--dry-run` it only runs its checks.

`ironkeeper man --markdown` prints this page.
";

const EXIT_CODES: &str = "
## Exit codes

Results go to standard output, and progress, warnings and errors to standard error. With `--json`,
an error goes to standard output instead, as an object with the keys `error` and `exit_code`.
All operator commands use these exit codes:

| Code | Meaning |
|---|---|
| 0 | Done, or nothing to do |
| 1 | Failed. The message says what was done |
| 2 | Invalid command line, or an unusable file in an option |
| 3 | Refused by a precondition, or not supported by the server. Nothing has changed |
| 4 | Not authorized |
| 5 | A server is unreachable, there is no quorum, or no write commits |
| 6 | A report was printed, but it is incomplete or shows an unhealthy ensemble |
";

const CONNECTION_OPTIONS: &str = "
## Connection options

All operator commands accept these options, before or after the command's name.
";

const OPERATOR_NOTE: &str =
    "Shared: [connection options](#connection-options), [exit codes](#exit-codes).";

pub(super) fn page(sections: &[Section]) -> String {
    let mut text = String::from(INTRODUCTION);
    text += "\n| Group | Commands |\n|---|---|\n";
    for Section { title, commands } in sections {
        let links: Vec<String> = commands.iter().map(|command| link(command.name)).collect();
        text += &format!("| {title} | {} |\n", links.join(", "));
    }
    let operator = Subcommand { grammar: Grammar::Operator, ..Subcommand::DEFAULT };
    text += CONNECTION_OPTIONS;
    text += &options(&Vec::from_iter(operator.all_options()));
    text += EXIT_CODES;
    for Section { title, commands } in sections {
        text += &format!("\n## {title}\n");
        text.extend(commands.iter().map(|it| command(it)));
    }
    text
}

fn link(name: &str) -> String {
    format!("[{name}](#{})", name.replace(' ', "-"))
}

fn command(command: &Subcommand) -> String {
    let name = command.name;
    let form = |form| format!("`{}`", format!("ironkeeper {name} {form}").trim_end());
    let forms: Vec<String> = command.forms.iter().map(form).collect();
    let mut text = format!("\n### {name}\n");
    text += &code_block(command.examples);
    text += &format!("\nUsage: {}\n", forms.join(" or "));
    text += &paragraphs(command.description);
    text += &options(command.options);
    text + &match command.grammar {
        Grammar::Operator => format!("\n{OPERATOR_NOTE}\n"),
        _ => format!("\nExit codes: {}.\n", command.exit_codes),
    }
}

fn options(options: &[Opt]) -> String {
    if options.is_empty() {
        return String::new();
    }
    let mut table = String::from("\n| Option | Meaning |\n|---|---|\n");
    for option in options {
        let usage = format!("{} {}", Vec::from_iter(spellings(option)).join(", "), option.value);
        let cells = [format!("`{}`", usage.trim_end()), escape(option.help)];
        table += &format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    table
}

/// Indented lines, which are tables and examples, keep their layout.
fn paragraphs(description: &str) -> String {
    let mut text = String::new();
    for paragraph in description.split("\n\n") {
        let lines: Vec<&str> = paragraph.lines().collect();
        for run in lines.chunk_by(|a, b| a.starts_with(' ') == b.starts_with(' ')) {
            text += &match run[0].starts_with(' ') {
                true => code_block(run),
                false => format!("\n{}\n", escape(&run.join("\n"))),
            };
        }
    }
    text
}

fn code_block(lines: &[&str]) -> String {
    format!("\n```text\n{}\n```\n", lines.join("\n"))
}

fn escape(text: &str) -> String {
    text.replace('*', "\\*").replace('<', "\\<")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_becomes_markup() {
        assert_eq!(paragraphs("/a/* <b>\n  c * d"), "\n/a/\\* \\<b>\n\n```text\n  c * d\n```\n");
        let table = options(&[Opt::value("s", "sort", "a|b", "a|b")]);
        assert!(table.ends_with("| `-s, --sort a\\|b` | a\\|b |\n"), "{table}");
    }
}
