//! Interprets the properties of a systemd unit. Pure.

use std::path::PathBuf;

use super::error::Obstacle;
use super::unit_file::UnitFile;
use crate::config::jvm_options::split_argfile;
use crate::tools::host::running::Variables;

const SHELLS: [&str; 3] = ["sh", "bash", "dash"];
pub const USER_SWITCHES: [&str; 3] = ["su", "runuser", "sudo"];

#[derive(Default)]
pub struct Unit {
    pub name: String,
    /// The output of `systemctl show`.
    pub properties: String,
    /// Its files, without our drop-in.
    pub file: UnitFile,
    /// A drop-in that applies after ours sets `ExecStart`.
    pub overrides_our_start: bool,
}

impl Unit {
    fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.properties.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    pub fn get(&self, name: &'static str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// Why a restart would affect more than the server. `ancestors` are the programs of the
    /// server's ancestors within the unit, and `others` counts the unit's remaining processes.
    pub fn obstacle(&self, ancestors: &[PathBuf], others: usize) -> Option<Obstacle> {
        // These may stand between a unit and its server without being a supervisor.
        let is_wrapper =
            |program: &PathBuf| SHELLS.iter().chain(&USER_SWITCHES).any(|it| program.ends_with(it));
        // Otherwise the server may be a leftover of a script such as rc.local.
        let is_managed = self.get("MainPID") != "0" || !self.get("ExecStop").is_empty();
        let has_one_command = self.all("ExecStart").count() == 1;
        if others > 0 || !ancestors.iter().all(is_wrapper) || !is_managed || !has_one_command {
            Some(Obstacle::OtherProcesses(self.name.clone()))
        } else if self.get("Transient") == "yes" || self.get("DynamicUser") == "yes" {
            Some(Obstacle::Transient(self.name.clone()))
        } else {
            // systemd would stop these units, and never start them again.
            let bound = self.get("BoundBy");
            (!bound.is_empty()).then(|| Obstacle::BoundBy(bound.into()))
        }
    }

    /// The command line of a setting such as `ExecStart`.
    pub fn command(&self, name: &'static str) -> &str {
        let rest = self.get(name).split_once("argv[]=").unwrap_or_default().1;
        rest.rsplit_once(" ; ignore_errors=").unwrap_or_default().0
    }

    /// What `%i` stands for in a template.
    pub fn instance(&self) -> &str {
        self.name.trim_end_matches(".service").split_once('@').unwrap_or_default().1
    }

    /// Whether this entry of a unit directory is its file, or has drop-ins for it: its own, or
    /// those of its template, of a prefix of its name, or of all services.
    pub fn is_configured_by(&self, entry: &str) -> bool {
        let name = entry.strip_suffix(".d").unwrap_or(entry);
        let is_prefix = |stem: &str| stem.ends_with(['@', '-']) && self.name.starts_with(stem);
        name == self.name
            || name == "service"
            || name.strip_suffix(".service").is_some_and(is_prefix)
    }

    pub fn environment_files(&self) -> Vec<PathBuf> {
        let entries = self.all("EnvironmentFiles").chain(self.all("EnvironmentFile"));
        entries.filter_map(|it| Some(it.rsplit_once(" (ignore_errors=")?.0.into())).collect()
    }

    /// `None` if `systemctl show` has mangled a value with a space: systemd 219 does not quote it,
    /// and 239 prints `[unprintable]`.
    pub fn shown_environment(&self) -> Option<Vec<String>> {
        let entries = split_argfile(self.get("Environment"));
        let is_intact = |it: &String| it.split_once('=').is_some_and(|(name, _)| is_name(name));
        entries.iter().all(is_intact).then_some(entries)
    }

    /// Its name on D-Bus.
    pub fn object_path(&self) -> String {
        let escape = |byte: u8| match byte.is_ascii_alphabetic() {
            true => char::from(byte).to_string(),
            false => format!("_{byte:02x}"),
        };
        format!(
            "/org/freedesktop/systemd1/unit/{}",
            String::from_iter(self.name.bytes().map(escape))
        )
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
}

/// `entries` are those of `Environment`, and `files` the contents of the environment files.
pub fn environment(entries: &[String], files: impl Iterator<Item = String>) -> Variables {
    let pairs = entries.iter().filter_map(|entry| entry.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    pairs.chain(files.flat_map(|text| parse_environment_file(&text))).collect()
}

/// The strings in the output of `busctl`, which has the syntax of C.
pub fn parse_strings(output: &[u8]) -> Option<Vec<String>> {
    let (mut strings, mut bytes) = (Vec::new(), output.iter().copied());
    while bytes.any(|byte| byte == b'"') {
        let mut string = Vec::new();
        loop {
            string.push(match bytes.next()? {
                b'"' => break,
                b'\\' => match bytes.next()? {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    first @ b'0'..=b'3' => {
                        let digits = [first, bytes.next()?, bytes.next()?];
                        u8::from_str_radix(str::from_utf8(&digits).ok()?, 8).ok()?
                    }
                    other => other.is_ascii_punctuation().then_some(other)?,
                },
                other => other,
            });
        }
        strings.push(String::from_utf8(string).ok()?);
    }
    Some(strings)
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
        Unit { name: "a.service".into(), properties: properties.into(), ..Unit::default() }
    }

    #[test]
    fn environment_files_are_not_shell_scripts() {
        let file = "#A='\nexport B=1\nC = $A \"x\" \r\nD=\"1 \\\n2\n\\$\\3\"\nE='\\' 1\\\n2";
        let entries = unit("Environment=\"A=1 2\" C=3").shown_environment().unwrap();
        let found = environment(&entries, [file.to_owned()].into_iter());
        let found = Vec::from_iter(found.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(found, ["A=1 2", "C=$A \"x\"", "D=1 2\n$\\3", "E=\\12"]);
    }

    #[test]
    fn a_unit_with_another_purpose_is_not_taken_over() {
        let simple = unit("MainPID=7\nExecStart=a");
        let shared = Some(Obstacle::OtherProcesses("a.service".into()));
        assert_eq!(simple.obstacle(&["/bin/bash".into()], 0), None);
        assert_eq!(simple.obstacle(&["/usr/bin/python3".into()], 0), shared);
        assert_eq!(simple.obstacle(&[], 1), shared);
        for (properties, expected) in [
            ("MainPID=0\nExecStop=b", None),
            ("MainPID=0", shared),
            ("MainPID=7\nTransient=yes", Some(Obstacle::Transient("a.service".into()))),
            ("MainPID=7\nBoundBy=b.service", Some(Obstacle::BoundBy("b.service".into()))),
        ] {
            assert_eq!(unit(&format!("ExecStart=a\n{properties}")).obstacle(&[], 0), expected);
        }
    }

    #[test]
    fn a_mangled_environment_is_not_trusted() {
        assert_eq!(unit("Environment=A=1 [unprintable]").shown_environment(), None);
        assert_eq!(unit("Environment=A=-Xmx1g -Da=b").shown_environment(), None);
        let output = br#"as 2 "A=-Xmx1g -Da=\"b\\" "B=\303\251\t""#;
        assert_eq!(parse_strings(output).unwrap(), ["A=-Xmx1g -Da=\"b\\", "B=\u{e9}\t"]);
    }
}
