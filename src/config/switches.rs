//! Finds security switches that the operator has set, but that leave the server unprotected because
//! of a mistake in their value or name. Java starts with those. Pure.

use super::advice::{PREFIX, is_slip};
use super::rule::{Place, means, mistyped_switch};
use super::table::{self, Config, Setting};

/// A boolean setting that protects.
struct Switch {
    name: &'static str,
    /// The value that gives the protection.
    protects: bool,
    /// Whether the server has what it protects.
    applies: fn(&Config) -> bool,
}

const fn switch(name: &'static str, applies: fn(&Config) -> bool) -> Switch {
    Switch { name, protects: true, applies }
}

const SWITCHES: [Switch; 11] = [
    switch("enforce.auth.enabled", |_| true),
    switch("sessionRequireClientSASLAuth", |_| true),
    switch("audit.enable", |_| true),
    switch("digest.enabled", |_| true),
    switch("admin.forceHttps", |config| config.admin_enable_server),
    switch("admin.needClientAuth", |config| config.admin_enable_server),
    Switch { protects: false, ..switch("admin.enableServer", |_| true) },
    switch("sslQuorum", |config| config.distributed),
    switch("quorum.auth.enableSasl", |config| config.distributed),
    switch("quorum.auth.learnerRequireSasl", |config| config.distributed),
    switch("quorum.auth.serverRequireSasl", |config| config.distributed),
];

/// The full name of each mistyped system property, and the reason to refuse it.
pub(super) fn mistyped(config: &Config, file_has: impl Fn(&str) -> bool) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    for Switch { name, protects, applies } in SWITCHES {
        let is_open =
            |row: &&Setting| applies(config) && (row.show)(config) != protects.to_string();
        let Some(row) = table::all().find(|row| row.name == name).filter(is_open) else { continue };
        let property = row.place.property(name);
        let is_property = row.place != Place::File;
        let is_set = file_has(name) || is_property && config.properties.contains_key(&property);
        for (written, value) in &config.properties {
            // The right name overrules any wrong one.
            let counts = match is_set {
                true => is_property && *written == property,
                false => is_slip(written.trim_start_matches(PREFIX), name),
            };
            if counts && !means(value, !protects) {
                found.push((written.as_str(), mistyped_switch(&format!("{name}={protects}"))));
            }
        }
    }
    found
}
