//! Finds settings that restrict access, but leave the server unprotected because of a mistake in
//! their value, name or place. Java starts with those. The tables of settings say which they are.
//! Pure.

use super::advice::{PREFIX, is_slip};
use super::restriction::{By, Mistake, Remedy, Restriction, refusal};
use super::rule::{Place, means};
use super::table::{self, Config};
use super::tls::{TLS_KEYS, TlsFamily, TlsSettings};

/// A system property by its full name, or an option of the metrics provider, that is refused.
pub(super) struct Mistyped<'a> {
    pub name: String,
    pub value: &'a str,
    pub reason: String,
}

/// A restriction that would apply, but is not in effect.
struct Missing {
    name: String,
    place: Place,
    by: By,
    remedy: Remedy,
}

pub(super) fn mistyped(config: &Config, file_has: impl Fn(&str) -> bool) -> Vec<Mistyped<'_>> {
    let properties = config.properties.iter().map(|(name, value)| (name.clone(), value));
    let options = config.metrics_options.iter();
    let options = options.map(|(name, value)| (format!("metricsProvider.{name}"), value));
    let settings = Vec::from_iter(properties.chain(options));
    let mut found = Vec::new();
    for Missing { name, place, by, remedy } in missing(config) {
        let property = place.property(&name);
        let is_property = place != Place::File;
        let is_set = file_has(&name) || is_property && config.properties.contains_key(&property);
        for (written, value) in &settings {
            // The right name overrules a wrong one, except that the file has precedence over the
            // command line, which includes the properties that a migration has saved.
            let bare = written.strip_prefix(PREFIX).unwrap_or(written);
            let is_in_file = file_has(bare);
            let counts = match file_has(&name) || is_set && !is_in_file {
                true => is_property && *written == property,
                false => is_slip(written.trim_start_matches(PREFIX), &name),
            };
            let intended = match by {
                By::Switch(state) if counts && !means(value, !state) => state.to_string(),
                By::Text if counts && !is_set && !is_unrestricted(value) => value.to_string(),
                _ => continue,
            };
            let mistake = match place {
                _ if is_in_file || bare != name => Mistake::Typo,
                Place::File => Mistake::NotInFile,
                Place::Property | Place::FileOrProperty if *written == name => Mistake::NoPrefix,
                _ => Mistake::Typo,
            };
            let reason = refusal(mistake, &format!("{name}={intended}"), remedy);
            found.push(Mistyped { name: written.clone(), value, reason });
        }
    }
    found
}

fn missing(config: &Config) -> Vec<Missing> {
    let mut missing = Vec::new();
    for row in table::all() {
        let Some(Restriction { by, applies, remedy }) = row.restriction else { continue };
        let is_in_effect = matches!(by, By::Switch(on) if (row.show)(config) == on.to_string());
        if applies(config) && !is_in_effect {
            missing.push(Missing { name: row.name.to_owned(), place: row.place, by, remedy });
        }
    }
    for tls in tls_in_use(config) {
        for key in TLS_KEYS {
            let Some(Restriction { by, applies, remedy }) = key.restriction else { continue };
            if applies(&tls) {
                let name = format!("{}{}", tls.prefix, key.name);
                missing.push(Missing { name, place: Place::Property, by, remedy });
            }
        }
    }
    missing
}

/// One for each prefix. Invalid settings are reported when the keystores are loaded.
fn tls_in_use(config: &Config) -> impl Iterator<Item = TlsSettings> {
    let of = |family, is_in_use| config.tls_settings(family).ok().filter(|_| is_in_use);
    let clients = of(TlsFamily::Clients, config.has_client_tls() || config.may_add_tls_port());
    let servers = of(TlsFamily::Servers, config.has_quorum_tls());
    let admin = config.https().ok().flatten();
    let metrics = config.metrics_https().ok().flatten().map(|(_, tls)| tls);
    [clients, servers.or(admin), metrics].into_iter().flatten()
}

/// Whether a value is empty, as a template leaves it, or stands for all addresses.
fn is_unrestricted(value: &str) -> bool {
    ["", "*", "0.0.0.0", "::"].contains(&value.trim().trim_matches(['"', '\'', '[', ']']))
}
