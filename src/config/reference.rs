//! The reference of all settings, printed from the table. Pure.

use std::fmt::Write as _;

use super::rule::Place;
use super::table::{Config, FAMILIES, IGNORED, Setting, TABLE};
use super::tls::TLS_KEYS;

const INTRODUCTION: &str = "\
# Settings

Set a value in `zoo.cfg` as `name=value`, or as a system property (`-Dname=value`) in
`SERVER_JVMFLAGS`. Each entry says which forms it accepts. If both are present, `zoo.cfg` takes
precedence. Changes take effect when the server restarts.

`ironkeeper config-reference` prints this page.
";

const TLS: &str = "
## TLS keystores, truststores and protocols

Prefix each name with `ssl.` for client connections, or with `ssl.quorum.` for connections between
servers. Set them in `zoo.cfg`, or as system properties (`-Dzookeeper.ssl.…`).

";

const IGNORED_SETTINGS: &str = "
## Ignored settings

These settings tune internals of the Java server. They are accepted, listed in the log at startup,
and ignored.

";

/// What `ironkeeper config-reference` prints, in Markdown.
pub fn reference() -> String {
    let defaults = Config::defaults();
    let mut out = String::from(INTRODUCTION);
    for section in TABLE {
        out.push_str(&format!("\n## {}\n\n", section.title));
        for setting in section.settings {
            describe(&mut out, setting, &defaults);
        }
    }
    for (heading, settings) in
        [(TLS, TLS_KEYS), ("\n## Membership and other settings\n\n", FAMILIES)]
    {
        out.push_str(heading);
        for (name, meaning) in settings {
            out.push_str(&format!("- **{name}** – {meaning}.\n"));
        }
    }
    out.push_str(IGNORED_SETTINGS);
    for name in IGNORED {
        out.push_str(&format!("- {name}\n"));
    }
    out
}

fn describe(out: &mut String, setting: &Setting, defaults: &Config) {
    let name = setting.name;
    let place = match setting.place {
        Place::File => "zoo.cfg".to_owned(),
        Place::FileOrProperty | Place::Property => format!("zoo.cfg or -Dzookeeper.{name}"),
        Place::PropertyOrBare => format!("zoo.cfg, -Dzookeeper.{name} or -D{name}"),
        Place::Bare => format!("-D{name} only"),
    };
    let (meaning, allowed, default) =
        (setting.meaning, (setting.allowed)(), (setting.show)(defaults));
    let default = if default.is_empty() { "none" } else { &default };
    // Writing to a String cannot fail.
    let _ = writeln!(
        out,
        "- **{name}** – {meaning}.\n  Default: {default}. Allowed: {allowed}. Set in: {place}."
    );
}
