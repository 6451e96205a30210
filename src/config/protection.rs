//! What a configuration asks for and this server cannot give yet, above all protection.
//! Pure.

use super::error::ConfigError;
use super::table::Config;
use crate::base::whitespace::JavaTrim;

/// Schemes that need no more than what is built in.
const BUILT_IN_SCHEMES: &[&str] = &["digest", "ip", "sasl", "x509"];

/// A sentence for every protection that is asked for and not there. With any of them a server
/// must not start: it would serve without what its operator relies on.
pub fn unsupported(config: &Config) -> Vec<String> {
    let no_tls = "this build has no TLS support (rebuild with `cargo build --release --features \
                  tls`)";
    let can_tls = cfg!(feature = "tls");
    let port = config.secure_client_address.is_some() && !can_tls;
    let https = config.admin_enable_server && config.admin_force_https;
    let quorum_lacks_tls = config.distributed && !can_tls;
    let metrics_https = config.metrics_https().is_ok_and(|https| https.is_some());
    let asked = [
        (port, "secureClientPort", no_tls),
        (config.client_port_unification && !can_tls, "client.portUnification=true", no_tls),
        (config.ssl_quorum && quorum_lacks_tls, "sslQuorum=true", no_tls),
        (config.port_unification && quorum_lacks_tls, "portUnification=true", no_tls),
        (https && !can_tls, "admin.forceHttps=true", no_tls),
        (metrics_https && !can_tls, "metricsProvider.httpsPort", no_tls),
    ];
    let mut refusals: Vec<String> = asked
        .into_iter()
        .filter(|(asked, _, _)| *asked)
        .map(|(_, setting, why)| refusal(setting, why))
        .collect();
    if config.enforce_auth_enabled {
        let schemes = config.enforce_auth_schemes.as_deref().unwrap_or_default();
        for scheme in schemes.split(',').map(str::java_trim).filter(|scheme| !scheme.is_empty()) {
            if !BUILT_IN_SCHEMES.contains(&scheme) {
                refusals.push(refusal(
                    &format!("enforce.auth.schemes={schemes}"),
                    &format!("the scheme '{scheme}' is not supported"),
                ));
            }
        }
    }
    refusals
}

/// The configuration, unless it asks for protection that is not there.
pub fn refuse_unsupported(config: Config) -> Result<Config, ConfigError> {
    match unsupported(&config).as_slice() {
        [] => Ok(config),
        refusals => Err(ConfigError::other(refusals.join("; "))),
    }
}

fn refusal(setting: &str, why: &str) -> String {
    format!(
        "Unsupported security setting {setting}: {why}. Remove the setting only if the server may \
         run without this protection"
    )
}
