//! Describes a subcommand of the `ironkeeper` program, and derives its option parser, its help and
//! its usage errors from that description. The commands typed into the shell have their own grammar
//! in `cli::args`.

mod error;
mod help;
mod java;
mod variables;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::process::ExitCode;

use getopts::{HasArg, Matches, Occur};

use super::print::{err, out, out_part};
use crate::admin::Json;
use crate::config::load;

pub(crate) use error::UsageError;
pub(crate) use help::OPERATOR_TOPIC;
pub(crate) use variables::PASSWORD_VARIABLE;

/// Java's exit code for an invalid command line or configuration.
pub(crate) const INVALID_INVOCATION: u8 = 2;

const HELP: Opt = Opt::flag("h", "help", "print this help");

pub(crate) const JSON: Opt = Opt::flag("", "json", "print the result, or the error, as JSON");

/// Alternatives to the operands of the commands that lack the operator options.
pub(crate) const CONFIG: Opt = Opt::value("", "config", "FILE", "the same as the operand CONFIG");
pub(crate) const SERVER: Opt = Opt::value("", "server", "HOST:PORT", "the client port to query");

/// For the commands that operate on a running ensemble. `tools::remote` interprets them.
const OPERATOR_OPTIONS: &[Opt] = &[
    Opt::value(
        "",
        "server",
        "HOST:PORT,...",
        "client port of any member (default: from the installed configuration, or localhost:2181)",
    ),
    Opt::value("", "admin", "URL,...", "AdminServers (default: port 8080 of each member)"),
    Opt::value("", "via", "URL", "reach all members through this AdminServer, as a superuser"),
    Opt::value("", "config", "FILE", "a server's zoo.cfg, for addresses and TLS settings"),
    Opt::value("", "truststore", "FILE", "use TLS, and trust these CA certificates"),
    Opt::value("", "keystore", "FILE", "use TLS, with this private key and certificate"),
    Opt::value("", "key", "FILE", "the PEM private key, if --keystore has only the certificate"),
    Opt::value("", "client-configuration", "FILE", "properties file with TLS and SASL settings"),
    Opt::value("", "user", "NAME", "authenticate with the digest scheme"),
    Opt::value("", "password-file", "FILE", "the user's password (default: prompt for it)"),
    Opt::value("", "timeout", "SECONDS", "how long to wait for a server (default: 10)"),
    JSON,
];

/// The operator options that precede the name of a command.
pub(crate) struct LeadingOptions<'a> {
    pub names: Vec<&'static str>,
    /// With their values.
    pub arguments: &'a [String],
}

impl<'a> LeadingOptions<'a> {
    /// Also returns the remaining arguments.
    pub fn split(arguments: &'a [String]) -> (Self, &'a [String]) {
        let mut names = Vec::new();
        let mut end = 0;
        while let Some(text) = arguments.get(end).and_then(|it| it.strip_prefix("--")) {
            let name = text.split_once('=').map_or(text, |(name, _)| name);
            let Some(option) = OPERATOR_OPTIONS.iter().find(|it| it.long == name) else { break };
            names.push(option.long);
            end += if option.takes_value() && name == text { 2 } else { 1 };
        }
        let (arguments, rest) = arguments.split_at(end.min(arguments.len()));
        (Self { names, arguments }, rest)
    }
}

/// Prints the error of a command that was given `--json`.
pub(crate) fn report_as_json(error: &dyn Display, exit_code: u8) -> ExitCode {
    out!("{}", error_json(error, exit_code));
    ExitCode::from(exit_code)
}

pub(crate) fn error_json(error: &dyn Display, exit_code: u8) -> Json {
    Json::object([("error", error.to_string().into()), ("exit_code", i64::from(exit_code).into())])
}

/// A subcommand.
pub(crate) struct Subcommand {
    pub name: &'static str,
    /// One line for the list of commands.
    pub summary: &'static str,
    /// The arguments of each form of the command. The list of commands shows the first.
    pub forms: &'static [&'static str],
    /// Complete command lines.
    pub examples: &'static [&'static str],
    pub description: &'static str,
    pub options: &'static [Opt],
    /// What the exit codes mean. Not used for operator commands, which all have the same ones.
    pub exit_codes: &'static str,
    pub grammar: Grammar,
    /// With [`Grammar::Operator`], the operands are another command, with options of its own.
    pub wraps_command: bool,
    /// The command is a server, or starts one that outlives it and inherits its OOM score.
    pub starts_server: bool,
    /// Must not have any effect before it returns an error.
    pub run: fn(&Arguments) -> Result<ExitCode, UsageError>,
    /// Reports a usage error. Replacements for Java's tools use those tools' exit codes.
    pub reject: fn(&Subcommand, &UsageError) -> ExitCode,
}

/// The spellings that a command accepts besides those of `getopts`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grammar {
    /// None.
    Getopts,
    /// None, but the command also has the options that all operator commands share.
    Operator,
    /// `-Dname=value` anywhere.
    Properties,
    /// Every unknown option is a JVM option, such as `-Dname=value` or `-Xmx1g`.
    Jvm,
    /// Apache's toolkits: long options may have one dash or be abbreviated, and negative numbers
    /// are operands. With `optional_dashes`, `left` means `--left`.
    Toolkit { optional_dashes: bool },
    /// Apache's shell: long options may have one dash, unknown options are ignored, and the first
    /// operand ends the options.
    Shell,
}

/// An option of a subcommand. Either name may be empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Opt {
    pub short: &'static str,
    pub long: &'static str,
    /// The placeholder for the value in the help. Empty for a flag.
    pub value: &'static str,
    pub help: &'static str,
}

impl Opt {
    pub const fn flag(short: &'static str, long: &'static str, help: &'static str) -> Self {
        Self { short, long, value: "", help }
    }

    pub const fn value(
        short: &'static str,
        long: &'static str,
        value: &'static str,
        help: &'static str,
    ) -> Self {
        Self { short, long, value, help }
    }

    fn takes_value(&self) -> bool {
        !self.value.is_empty()
    }
}

/// A parsed command line.
#[derive(Debug, Clone)]
pub(crate) struct Arguments {
    matches: Matches,
    /// The options that environment variables supply.
    variables: BTreeMap<&'static str, String>,
    /// JVM options, and the options that the shell ignores.
    unknown: Vec<String>,
    pub operands: Vec<String>,
}

impl Arguments {
    pub fn has(&self, option: &str) -> bool {
        self.is_on_command_line(option) || self.variables.contains_key(option)
    }

    pub fn is_on_command_line(&self, option: &str) -> bool {
        self.matches.opt_present(option)
    }

    /// The option, or the variable that supplies it, for an error message.
    pub fn origin(&self, option: &str) -> String {
        match self.variables.contains_key(option) {
            true => variables::name(option),
            false => format!("--{option}"),
        }
    }

    /// The value of an option. If it is repeated, the last one takes precedence.
    pub fn value(&self, option: &str) -> Option<String> {
        self.matches.opt_strs(option).pop().or_else(|| self.variables.get(option).cloned())
    }

    /// The operands, which must be as many as there are `names`.
    pub fn exactly<const N: usize>(
        &self,
        names: [&'static str; N],
    ) -> Result<&[String; N], UsageError> {
        let count = self.operands.len();
        self.operands.as_slice().try_into().map_err(|_| match names.get(count) {
            Some(name) => UsageError::Missing(name),
            None => UsageError::UnexpectedOperand(self.operands[N].clone()),
        })
    }

    /// These arguments, with the value of `--config` as the operand at `index`.
    pub fn with_config_at(&self, index: usize) -> Result<Self, UsageError> {
        let mut arguments = self.clone();
        if let Some(file) = self.value(CONFIG.long) {
            if file.is_empty() || file.starts_with('-') {
                return Err(UsageError::invalid("--config", &file, "expected a file"));
            }
            arguments.operands.insert(index.min(self.operands.len()), file);
        }
        Ok(arguments)
    }

    /// These arguments, with `address` in place of the variables that name addresses.
    pub fn with_server(&self, address: String) -> Self {
        let mut arguments = self.clone();
        arguments.variables.retain(|option, _| !variables::ADDRESSES.contains(option));
        arguments.variables.insert(SERVER.long, address);
        arguments
    }

    /// The JVM options, followed by either `--config` or the operands.
    pub fn for_server(&self) -> Result<Vec<String>, UsageError> {
        if self.has(CONFIG.long) {
            self.exactly([])?;
        }
        Ok(self.jvm_options_and(&self.with_config_at(0)?.operands))
    }

    /// A command that ignored an address as a JVM option would answer for another server.
    pub fn refuse_ignored_address(&self) -> Result<(), UsageError> {
        let mut names = self.unknown.iter().filter_map(|option| option.split('=').next());
        let address = names.find(|name| ["--server", "--admin", "--via"].contains(name));
        address.map_or(Ok(()), |name| Err(UsageError::UnknownOption(name.to_owned())))
    }

    /// The JVM options followed by `operands`, as `config::load` expects them.
    pub fn jvm_options_and(&self, operands: &[String]) -> Vec<String> {
        [&self.unknown, operands].concat()
    }
}

impl Subcommand {
    /// Defaults for the struct update syntax.
    pub const DEFAULT: Self = Self {
        name: "",
        summary: "",
        forms: &[""],
        examples: &[],
        description: "",
        options: &[],
        exit_codes: "0 on success, 1 on failure, 2 for invalid arguments",
        grammar: Grammar::Getopts,
        wraps_command: false,
        starts_server: false,
        run: |_| Ok(ExitCode::SUCCESS),
        reject: Self::report,
    };

    /// Parses the arguments that follow the command's name, then prints the help or runs it.
    pub fn main(&self, arguments: &[String]) -> ExitCode {
        let result = self.parse(arguments).and_then(|arguments| {
            if arguments.has(HELP.long) {
                out_part!("{}", self.help());
                return Ok(ExitCode::SUCCESS);
            }
            // JVM options have one dash, with few exceptions, so this is probably a typo.
            for option in arguments.unknown.iter().filter(|it| it.starts_with("--") && *it != "--")
            {
                err!("ironkeeper {}: ignoring unknown option '{option}'", self.name);
            }
            (self.run)(&arguments)
        });
        // The raw arguments decide, because they may be what cannot be parsed.
        let wants_json = self.all_options().any(|option| option.long == JSON.long)
            && arguments.iter().any(|argument| argument == "--json");
        result.unwrap_or_else(|error| match wants_json {
            true => report_as_json(&error, INVALID_INVOCATION),
            false => (self.reject)(self, &error),
        })
    }

    pub fn parse(&self, arguments: &[String]) -> Result<Arguments, UsageError> {
        let options: Vec<Opt> = self.all_options().collect();
        let java::Translated { options, mut operands, unknown } =
            java::translate(self.grammar, self.wraps_command, &options, arguments)?;
        let mut matches = self.parser(self.all_options()).parse(options)?;
        operands.append(&mut matches.free);
        let is_known = |name: &str| self.all_options().any(|option| option.long == name);
        let is_given = |name: &str| is_known(name) && matches.opt_present(name);
        let mut variables = match self.grammar {
            Grammar::Operator | Grammar::Shell => variables::read(is_given, load::variable),
            _ => BTreeMap::new(),
        };
        variables.retain(|name, _| is_known(name));
        Ok(Arguments { matches, variables, unknown, operands })
    }

    /// Prints a usage error and the command's forms.
    pub fn report(&self, error: &UsageError) -> ExitCode {
        let name = self.name;
        let usage = self.usage();
        err!("ironkeeper {name}: {error}\n{usage}\nRun 'ironkeeper {name} --help' for details.");
        ExitCode::from(INVALID_INVOCATION)
    }

    pub fn all_options(&self) -> impl Iterator<Item = Opt> {
        let shared = if self.grammar == Grammar::Operator { OPERATOR_OPTIONS } else { &[] };
        self.options.iter().chain(shared).copied().chain([HELP])
    }

    fn parser(&self, options: impl Iterator<Item = Opt>) -> getopts::Options {
        // Java's parsers accept a repeated option.
        let occur = if matches!(self.grammar, Grammar::Getopts | Grammar::Operator) {
            Occur::Optional
        } else {
            Occur::Multi
        };
        let mut parser = getopts::Options::new();
        for option in options {
            let has_arg = if option.takes_value() { HasArg::Yes } else { HasArg::No };
            parser.opt(option.short, option.long, option.help, option.value, has_arg, occur);
        }
        parser
    }
}
