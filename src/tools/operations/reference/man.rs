//! Formats the command table as a man page. Pure.

use super::spellings;
use crate::cli::program::{Grammar, Opt, Subcommand};

/// The page without its commands, which replace the line `COMMANDS_HERE`.
const TEMPLATE: &str = include_str!("ironkeeper.1");

pub(super) fn page(commands: &[&Subcommand]) -> String {
    let summary = |command: &&Subcommand| {
        format!(".TP 20\n.B {}\n{}\n", escape(command.name), escape(command.summary))
    };
    let (summaries, sections): (String, String) =
        commands.iter().map(|command| (summary(command), section(command))).unzip();
    let operator = Subcommand { grammar: Grammar::Operator, ..Subcommand::DEFAULT };
    let shared: String = operator.all_options().map(|it| option(&it)).collect();
    let commands = format!(".PD 0\n{summaries}.PD\n{sections}.SH OPERATOR OPTIONS\n{shared}");
    TEMPLATE
        .replace("VERSION_HERE", env!("CARGO_PKG_VERSION"))
        .replace("COMMANDS_HERE\n", &commands)
}

fn section(command: &Subcommand) -> String {
    let name = escape(command.name);
    let mut text = format!(".SS {name}\n");
    for form in command.forms {
        text += &format!("\\fBironkeeper {name}\\fR {}\n.br\n", escape(form));
    }
    text += &paragraphs(command.description);
    text += &paragraphs(&format!("For example:\n  {}", command.examples.join("\n  ")));
    if command.grammar == Grammar::Operator {
        text += ".PP\nAccepts the OPERATOR OPTIONS.\n";
    } else {
        text += &paragraphs(&format!("Exit codes: {}.", command.exit_codes));
    }
    text.extend(command.options.iter().map(option));
    text
}

fn option(option: &Opt) -> String {
    let names: Vec<_> = spellings(option).map(|it| format!("\\fB{}\\fR", escape(&it))).collect();
    let (value, help) = (escape(option.value), escape(option.help));
    format!(".TP 8\n{} \\fI{value}\\fR\n{help}\n", names.join(", "))
}

/// Indented lines, which are tables and examples, keep their layout. All others are filled.
fn paragraphs(description: &str) -> String {
    let mut text = String::new();
    for paragraph in description.split("\n\n") {
        text += ".PP\n";
        let lines: Vec<&str> = paragraph.lines().collect();
        for run in lines.chunk_by(|a, b| a.starts_with(' ') == b.starts_with(' ')) {
            let body: String = run.iter().map(|line| escape(line) + "\n").collect();
            text += &if run[0].starts_with(' ') { format!(".nf\n{body}.fi\n") } else { body };
        }
    }
    text
}

/// Escapes one line, so that roff prints it as it is and examples can be copied.
fn escape(line: &str) -> String {
    let mut text = String::from(if line.starts_with('.') { "\\&" } else { "" });
    for c in line.chars() {
        match c {
            '\\' => text += "\\e",
            '-' => text += "\\-",
            '\'' => text += "\\(aq",
            '"' => text += "\\(dq",
            '`' => text += "\\(ga",
            '^' => text += "\\(ha",
            '~' => text += "\\(ti",
            '\n' => text.push(' '),
            _ if c.is_ascii() => text.push(c),
            _ => text += &format!("\\[u{:04X}]", u32::from(c)),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_becomes_a_request() {
        assert_eq!(
            paragraphs(".so \\n\n'a' …\n  b -c\n\nd"),
            ".PP\n\\&.so \\en\n\\(aqa\\(aq \\[u2026]\n.nf\n  b \\-c\n.fi\n.PP\nd\n"
        );
    }
}
