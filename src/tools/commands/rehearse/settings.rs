//! The configuration of a rehearsal's observer.

use crate::admin::Json;
use crate::base::whitespace::JavaTrim;
use crate::cli::program::Arguments;
use crate::config::properties;
use crate::tools::console::output::progress;
use crate::tools::operations::members::new_settings;
use crate::tools::operations::members::survey::Survey;
use crate::tools::operations::members::template::Template;
use crate::tools::remote::{LocalServer, Remote, Result};

/// How the names of the settings start that replication needs. Others could open a port, or write
/// outside the observer's directory.
const COPIED: [&str; 17] = [
    "tickTime",
    "initLimit",
    "syncLimit",
    "sslQuorum",
    "ssl.quorum.",
    "quorum.auth.",
    "jute.",
    "digest.enabled",
    "extendedTypesEnabled",
    "emulate353TTLNodes",
    "closeSessionTxn.",
    "multiAddress.",
    "kerberos.",
    "java.net.",
    "java.security.auth.",
    "java.security.krb5.realm",
    "snapCount",
];

const DEFAULTS: [(&str, &str); 3] = [("tickTime", "2000"), ("initLimit", "10"), ("syncLimit", "5")];

/// The observer must be no way around the ensemble's protection. It requires a certificate, which
/// its plaintext port cannot take, so it serves no request.
const FIXED: [(&str, &str); 11] = [
    ("peerType", "observer"),
    ("standaloneEnabled", "false"),
    ("clientPortAddress", "127.0.0.1"),
    ("authProvider.x509", "org.apache.zookeeper.server.auth.X509AuthenticationProvider"),
    ("enforce.auth.enabled", "true"),
    ("enforce.auth.schemes", "x509"),
    ("admin.enableServer", "true"),
    ("admin.serverAddress", "127.0.0.1"),
    ("admin.snapshot.enabled", "false"),
    ("admin.restore.enabled", "false"),
    ("autopurge.purgeInterval", "1"),
];

pub(super) fn derive(arguments: &Arguments, remote: &Remote, survey: &Survey) -> Result<Template> {
    let mut template = if arguments.has("config") {
        let (config, _) = LocalServer::require(arguments)?.examine();
        Template { properties: config.properties, ..from_text(&config.config_text) }
    } else if let Ok((_, template)) = new_settings::fetch_template(remote, survey) {
        template
    } else {
        from_java(remote).unwrap_or_else(|error| {
            progress(format_args!("Using default settings, since there is no --config. {error}"));
            Template::default()
        })
    };
    let is_copied = |name: &str| {
        let key = name.strip_prefix("zookeeper.").unwrap_or(name);
        // A krb5.conf can load libraries, so another host must not choose it.
        let is_own_krb5 = key == "java.security.krb5.conf" && arguments.has("config");
        is_own_krb5 || COPIED.iter().any(|start| key.starts_with(start))
    };
    template.settings.retain(|key, _| is_copied(key));
    template.properties.retain(|name, _| is_copied(name));
    template.withheld.retain(|name| is_copied(name));
    let overrides = new_settings::overrides(arguments)?;
    for (key, _) in &overrides {
        template.settings.remove(key.strip_prefix("zookeeper.").unwrap_or(key));
    }
    template.apply(&overrides)?;
    for (key, value) in DEFAULTS {
        template.settings.entry(key.to_owned()).or_insert(value.to_owned());
    }
    for (key, value) in FIXED {
        set(&mut template, key, value);
    }
    Ok(template)
}

/// Sets what the rehearsal must decide itself.
pub(super) fn set(template: &mut Template, key: &str, value: impl ToString) {
    if template.settings.insert(key.to_owned(), value.to_string()).is_some() {
        progress(format_args!("Warning: a rehearsal sets {key} itself"));
    }
}

fn from_text(text: &str) -> Template {
    let (entries, _) = properties::parse_lines(text);
    let settings =
        entries.into_iter().map(|it| (it.key, it.value.java_trim().to_owned())).collect();
    Template { settings, ..Template::default() }
}

fn from_java(remote: &Remote) -> Result<Template> {
    let admin = remote.any_admin()?;
    let tick = admin.query("configuration")?.at("tick_time").as_i64();
    let settings = tick.iter().map(|ms| ("tickTime".to_owned(), ms.to_string())).collect();
    progress(
        "Java does not publish sslQuorum, quorum.auth.* or initLimit. If they matter, give them \
         as KEY=VALUE, or a copy of a member's zoo.cfg as --config",
    );
    let entry = |(name, value): &(String, Json)| Some((name.clone(), value.as_str()?.to_owned()));
    let properties = admin.query("system_properties")?.fields().iter().filter_map(entry).collect();
    Ok(Template { settings, properties, ..Template::default() })
}
