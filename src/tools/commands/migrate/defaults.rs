//! The settings with which IronKeeper behaves as a running Java server does. They follow from
//! Java's release, and from what can be observed of its process.

use std::path::Path;

use super::status;
use crate::config::jvm::{Jvm, Properties};
use crate::config::{ClientAuth, Config, TlsFamily, load};
use crate::tools::host::running::{self, Server};
use crate::tools::operations::migration::error::{Context, Refusal, Result};
use crate::tools::operations::migration::release::{ADMIN_SERVER, Release, Setting, is_true};

/// The properties for CRLs and for OCSP, of the client port and between servers.
const REVOCATION: [(TlsFamily, &str, &str); 2] = [
    (TlsFamily::Clients, "zookeeper.ssl.crl", "zookeeper.ssl.ocsp"),
    (TlsFamily::Servers, "zookeeper.ssl.quorum.crl", "zookeeper.ssl.quorum.ocsp"),
];
/// Where the JDK has its security properties: since Java 9, in a JRE 8, and in a JDK 8.
const SECURITY_FILES: [&str; 3] =
    ["conf/security/java.security", "lib/security/java.security", "jre/lib/security/java.security"];

/// If the operator has set one of them, that value has no effect on Java but will on IronKeeper.
pub fn of(java: &Server, release: Release) -> Result<Vec<Setting>> {
    let config = &java.setup.config;
    let properties = &config.properties;
    let mut settings = Vec::new();
    // Java serves without it if Jetty is not on the class path, as in Debian's package.
    if !java.process.has_port(config.admin_server_port) {
        settings.push(Setting::new(ADMIN_SERVER, "false", "Java runs no AdminServer"));
    }
    settings.extend(release.missing_features());
    // TLS that is enabled later gets the secure default.
    if config.has_quorum_tls() {
        settings.extend(release.reverse_dns(properties));
    }
    for setting in release.changed_defaults() {
        // The port is better evidence, and Java applies the operator's value of the others.
        if setting.name != ADMIN_SERVER && !properties.contains_key(setting.name) {
            settings.push(setting);
        }
    }
    let has_ocsp = java.account.act(|| enables_ocsp(java)).at(java.setup.config_file())?;
    settings.extend(revocation(release, properties, has_ocsp, &|it| checks_chains(config, it))?);
    Ok(settings)
}

/// Whether a port validates certificates with the settings of `family`.
fn checks_chains(config: &Config, family: TlsFamily) -> bool {
    match family {
        TlsFamily::Clients => {
            let is_waived = config.tls(family).is_ok_and(|tls| tls.client_auth == ClientAuth::None);
            config.has_client_tls() && !is_waived
        }
        TlsFamily::Servers => {
            let https = config.https().ok().flatten();
            config.has_quorum_tls() || https.is_some_and(|tls| tls.client_auth != ClientAuth::None)
        }
    }
}

/// Whether a member may drop a transaction unless `multi.create2Enabled` is false.
pub fn any_member_drops_create2(java: &Server) -> Result<bool> {
    let members = status::of_members(java)?;
    Ok(members.values().any(|member| member.release.drops_create2_in_multi()))
}

/// Java takes these defaults from the JVM. IronKeeper cannot do that by itself: a server of 3.9
/// accepts certificates without a CRL although its JVM has `checkRevocation`.
fn revocation(
    release: Release,
    properties: &Properties,
    has_ocsp: bool,
    is_in_use: &dyn Fn(TlsFamily) -> bool,
) -> Result<Vec<Setting>> {
    let flag = |name: &str| properties.get(name).map(|value| is_true(value));
    let by_default =
        release.follows_jvm_revocation() && flag("com.sun.net.ssl.checkRevocation") == Some(true);
    let mut settings = Vec::new();
    for (family, crl, ocsp) in REVOCATION {
        let is_checked = flag(crl).unwrap_or(by_default);
        if is_checked && flag(crl).is_none() {
            settings.push(Setting::new(crl, "true", "Java has com.sun.net.ssl.checkRevocation"));
        }
        if is_checked && has_ocsp && flag(ocsp).is_none() {
            settings.push(Setting::new(ocsp, "true", "Java has ocsp.enable"));
        }
        // A saved property cannot override the operator's.
        let is_ignored = !is_checked && release.follows_jvm_revocation();
        if is_ignored && flag(ocsp) == Some(true) && is_in_use(family) {
            return Err(Refusal::OcspWithoutCrl(family.prefix()).into());
        }
    }
    Ok(settings)
}

/// Call this as the server's user. The JDK's own file is the usual place for `ocsp.enable`.
fn enables_ocsp(java: &Server) -> bool {
    let read = |path: &Path| running::read_file(&java.setup.working_dir.join(path));
    let program = java.process.program().unwrap_or_default();
    let home = program.ancestors().nth(2).unwrap_or(&program);
    let own_file = SECURITY_FILES.iter().find_map(|name| read(&home.join(name)).ok());
    let mut system = load::predefined_properties();
    system.insert("java.home".into(), home.display().to_string());
    system.extend(java.setup.config.properties.clone());
    let security = Jvm::security_properties(system, &own_file.unwrap_or_default(), &read);
    security.get("ocsp.enable").is_some_and(|value| is_true(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::operations::migration::error::Error;

    fn properties(given: &str) -> Properties {
        let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.into(), value.into())).collect()
    }

    #[test]
    fn revocation_is_checked_wherever_java_checks_it() {
        let jvm = "com.sun.net.ssl.checkRevocation=true";
        let no_quorum = format!("{jvm} zookeeper.ssl.quorum.crl=false");
        let no_ocsp = format!("{no_quorum} zookeeper.ssl.ocsp=false");
        for (minor, given, has_ocsp, expected) in [
            (10, jvm, false, "ssl.crl=true ssl.quorum.crl=true"),
            (10, &no_quorum, true, "ssl.crl=true ssl.ocsp=true"),
            (10, &no_ocsp, true, "ssl.crl=true"),
            (10, "", true, ""),
            (10, "zookeeper.ssl.ocsp=true zookeeper.ssl.crl=true", false, ""),
            (9, jvm, true, ""),
            (9, "zookeeper.ssl.ocsp=true", false, ""),
            (9, "zookeeper.ssl.quorum.crl=true", true, "ssl.quorum.ocsp=true"),
        ] {
            let release = Release([3, minor, 0]);
            let settings = revocation(release, &properties(given), has_ocsp, &|_| true).unwrap();
            let lines = Vec::from_iter(settings.iter().map(Setting::to_string));
            assert_eq!(lines.join(" "), expected, "3.{minor} with {given}");
        }
    }

    #[test]
    fn ocsp_that_java_ignores_is_refused_where_it_would_apply() {
        for (family, _, ocsp) in REVOCATION {
            let properties = properties(&format!("{ocsp}=true"));
            let with = |in_use: &dyn Fn(_) -> _| {
                revocation(Release([3, 10, 0]), &properties, false, in_use)
            };
            let refusal = with(&|it| it == family).unwrap_err();
            assert!(matches!(refusal, Error::Refused(Refusal::OcspWithoutCrl(_))));
            assert!(with(&|it| it != family).unwrap().is_empty());
        }
    }
}
