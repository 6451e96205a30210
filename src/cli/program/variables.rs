//! Environment variables that supply the connection options of operator commands and of the
//! shell. Pure.

use std::collections::BTreeMap;

/// It has no option, because other users can see a command line.
pub(crate) const PASSWORD_VARIABLE: &str = "IRONKEEPER_PASSWORD";

pub(super) const HELP: &str = "\
Options default to the environment variables IRONKEEPER_SERVER,
IRONKEEPER_ADMIN, IRONKEEPER_VIA, IRONKEEPER_USER, IRONKEEPER_PASSWORD_FILE,
IRONKEEPER_TRUSTSTORE, IRONKEEPER_KEYSTORE, IRONKEEPER_KEY and
IRONKEEPER_CLIENT_CONFIGURATION.";

/// Any of these overrides all address variables, which may name another ensemble.
pub(super) const ADDRESSES: &[&str] = &["server", "admin", "via", "config"];

/// Each option that has a variable, and the other options that override that variable.
const OPTIONS: [(&str, &[&str]); 9] = [
    ("server", ADDRESSES),
    ("admin", ADDRESSES),
    ("via", ADDRESSES),
    ("truststore", &[]),
    ("keystore", &[]),
    ("key", &["keystore"]),
    ("client-configuration", &[]),
    ("user", &[]),
    ("password-file", &[]),
];

pub(super) fn name(option: &str) -> String {
    format!("IRONKEEPER_{}", option.to_uppercase().replace('-', "_"))
}

/// The values that apply, by option. An empty variable counts as unset.
pub(super) fn read(
    is_given: impl Fn(&str) -> bool,
    variable: impl Fn(&str) -> String,
) -> BTreeMap<&'static str, String> {
    OPTIONS
        .into_iter()
        .filter(|(option, others)| !is_given(option) && !others.iter().any(|it| is_given(it)))
        .map(|(option, _)| (option, variable(&name(option))))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}
