//! The part of `check` that reports what an operator of a Java server would lose.

use crate::admin::protection::{self, SASL_SUPERUSER};
use crate::config::Config;
use crate::tools::processes::Process;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let needs_identity = config.admin_enable_server && config.admin_require_proven_identity();
    if needs_identity && protection::has_only_sasl_superuser(config) {
        warnings.push(format!("No superuser for backup and history. {SASL_SUPERUSER}"));
    }
    if config.properties.keys().any(|name| name.starts_with("com.sun.management.jmxremote")) {
        warnings.push(
            "JMX is not supported. Move monitoring to Prometheus or the AdminServer".to_owned(),
        );
    }
    warnings
}

/// A service unit or a wrapper script may give the running server properties that no file has.
pub(super) fn lost_properties(config: &Config, server: &Process) -> Option<String> {
    let is_lost = |name: &&str| {
        let is_setting =
            ["zookeeper.", "jute.", "java.security."].iter().any(|it| name.starts_with(it));
        let is_from_script = name.starts_with("zookeeper.log.") || *name == "zookeeper.root.logger";
        is_setting && !is_from_script && config.property(name).is_none()
    };
    let names: Vec<&str> = server.properties().map(|(name, _)| name).filter(is_lost).collect();
    (!names.is_empty()).then(|| {
        format!(
            "The running server has system properties that were not checked: {}. Add them to \
             SERVER_JVMFLAGS in java.env",
            names.join(", ")
        )
    })
}
