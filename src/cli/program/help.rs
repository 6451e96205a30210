//! The help of a subcommand. What is particular to the command comes first. Pure.

use super::{Grammar, HELP, JSON, OPERATOR_OPTIONS, Opt, Subcommand, variables};

/// The operand of `ironkeeper help` for the options that operator commands share.
pub(crate) const OPERATOR_TOPIC: &str = "options";

const OPERATOR_NOTE: &str = "
For TLS, credentials, timeouts and the other options that operator commands
share, run 'ironkeeper help options'.
";

impl Subcommand {
    pub fn help(&self) -> String {
        let (first, rest) = self.summary.split_at(1);
        let examples: String = self.examples.iter().map(|line| format!("  {line}\n")).collect();
        let plural = if self.examples.len() > 1 { "s" } else { "" };
        let is_operator = self.grammar == Grammar::Operator;
        let is_common = |it: &&Opt| is_operator && ["server", JSON.long].contains(&it.long);
        let options = self.options.iter().chain(OPERATOR_OPTIONS.iter().filter(is_common));
        format!(
            "{}\n\n{}{rest}.\n\nExample{plural}:\n{examples}\n{}\n{}\n{}",
            self.usage(),
            first.to_uppercase(),
            self.table(options.copied().chain([HELP])),
            self.description,
            if is_operator { OPERATOR_NOTE } else { "" }
        )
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
