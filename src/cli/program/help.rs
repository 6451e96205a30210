//! The help of a subcommand. What is particular to the command comes first. Pure.

use super::{Grammar, HELP, JSON, OPERATOR_OPTIONS, Opt, Subcommand, variables};
use crate::cli::wrap;

/// The columns of a terminal that all help fits.
const WIDTH: usize = 80;

/// The operand of `ironkeeper help` for the options that operator commands share.
pub(crate) const OPERATOR_TOPIC: &str = "options";

const OPERATOR_NOTE: &str = "
For TLS, credentials, timeouts and the other options that operator commands
share, run 'ironkeeper help options'.
";

/// An indented command line, which is continued with backslashes if it is long.
fn example(line: &str) -> String {
    let line = format!("  {line}");
    let width = if line.len() > WIDTH { WIDTH - " \\".len() } else { WIDTH };
    wrap::lines(&line, width, "    ").replace('\n', " \\\n") + "\n"
}

impl Subcommand {
    pub(super) fn usage(&self) -> String {
        let line = |form| format!("ironkeeper {} {form}", self.name).trim_end().to_owned();
        let forms = self.forms.iter().map(line).collect::<Vec<_>>().join("\n       ");
        wrap::lines(&format!("usage: {forms}"), WIDTH, "           ")
    }

    pub fn help(&self) -> String {
        let (first, rest) = self.summary.split_at(1);
        let examples: String = self.examples.iter().copied().map(example).collect();
        let plural = if self.examples.len() > 1 { "s" } else { "" };
        let is_operator = self.grammar == Grammar::Operator;
        let is_common = |it: &&Opt| is_operator && ["server", JSON.long].contains(&it.long);
        let options = self.options.iter().chain(OPERATOR_OPTIONS.iter().filter(is_common));
        format!(
            "{}\n\n{}{rest}.\n\nExample{plural}:\n{examples}\n{}\n{}\n{}",
            self.usage(),
            first.to_uppercase(),
            self.table(options.copied().chain([HELP])),
            wrap::paragraphs(self.description, WIDTH),
            if is_operator { OPERATOR_NOTE } else { "" }
        )
    }

    /// The command's line in a list: its name, as many operands as fit, and its summary.
    pub fn row(&self) -> String {
        const FORM_WIDTH: usize = 26;
        let without_option = |part: &'static str| {
            part.find("[-").or(part.find("[OPTIONS]")).map_or(part, |start| &part[..start])
        };
        let operands: String = self.forms[0].split_inclusive(']').map(without_option).collect();
        let mut words = Vec::from_iter([self.name].into_iter().chain(operands.split_whitespace()));
        let mut form = words.join(" ");
        while form.len() > FORM_WIDTH && words.pop().is_some() {
            form = words.join(" ") + " ...";
        }
        format!("  {form:<FORM_WIDTH$}  {}\n", self.summary)
    }

    /// The help for [`OPERATOR_TOPIC`].
    pub fn operator_help() -> String {
        let table = Self::DEFAULT.table(OPERATOR_OPTIONS.iter().copied());
        format!("Every operator command accepts these options.\n\n{table}\n{}\n", variables::HELP)
    }

    fn table(&self, options: impl Iterator<Item = Opt>) -> String {
        self.parser(options).usage("").trim_start().to_owned()
    }
}
