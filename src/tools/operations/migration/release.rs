//! How the releases of the Java server differ from IronKeeper's defaults. Pure.

use std::fmt;

use crate::base::whitespace::JavaTrim;
use crate::config::jvm::Properties;

/// Java has no such property, so it is never compared.
pub const CREATE2: &str = "zookeeper.multi.create2Enabled";
pub const WITHOUT_CREATE2: Setting =
    Setting::new(CREATE2, "false", "Java drops a multi with a create2");
pub const ADMIN_SERVER: &str = "zookeeper.admin.enableServer";
const BEFORE_3_9: [Setting; 2] = [
    Setting::new("zookeeper.admin.snapshot.enabled", "false", "Java has no snapshot command"),
    Setting::new("zookeeper.admin.restore.enabled", "false", "Java has no restore command"),
];
const REVERSE_DNS: &str = "zookeeper.ssl.quorum.allowReverseDnsLookup";
const MULTI_READ_LIMITS: [Setting; 2] = [
    Setting::new("zookeeper.multiRead.maxOps", "1000", "Java limits multiReads"),
    Setting::new("zookeeper.multiRead.maxResponseBytes", "67108864", "Java limits multiReads"),
];
const SINCE_3_10: [Setting; 4] = [
    Setting::new(ADMIN_SERVER, "false", "Java runs no AdminServer by default"),
    Setting::new(REVERSE_DNS, "false", "Java verifies hostnames without reverse DNS"),
    Setting::new(
        "znode.container.maxNeverUsedIntervalMs",
        "300000",
        "Java deletes containers that never had a child",
    ),
    Setting::new("zookeeper.metricsProvider.series", "3.10", "Java has other Prometheus series"),
];
/// The first release whose defaults have not been compared with IronKeeper's.
const FIRST_UNKNOWN: Release = Release([3, 11, 0]);

/// A system property with which IronKeeper behaves as Java does.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    pub name: &'static str,
    pub value: &'static str,
    pub reason: &'static str,
}

impl Setting {
    pub const fn new(name: &'static str, value: &'static str, reason: &'static str) -> Self {
        Self { name, value, reason }
    }
}

/// A line of `zoo.cfg`, or a JVM option if that file cannot express the property.
impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.strip_prefix("zookeeper.") {
            Some(key) => write!(f, "{key}={}", self.value),
            None => write!(f, "-D{}={}", self.name, self.value),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub [u32; 3]);

impl Release {
    /// Ignores what follows the third number, such as a commit or a Debian revision.
    pub fn parse(text: &str) -> Option<Self> {
        let numbers = text.split(|c: char| !c.is_ascii_digit()).take(3).flat_map(str::parse);
        Vec::from_iter(numbers).try_into().ok().map(Self)
    }

    /// ZOOKEEPER-4026.
    pub fn drops_create2_in_multi(self) -> bool {
        self.0 < [3, 7, 2] || ([3, 8, 0]..[3, 8, 2]).contains(&self.0)
    }

    /// ZOOKEEPER-4955.
    pub fn follows_jvm_revocation(self) -> bool {
        self.0 >= [3, 10, 0]
    }

    /// This release ignores these settings, and behaves as if they had these values.
    pub fn missing_features(self) -> &'static [Setting] {
        if self.0 < [3, 9, 0] { &BEFORE_3_9 } else { &[] }
    }

    /// This release has these settings, but with other defaults.
    pub fn changed_defaults(self) -> Vec<Setting> {
        let mut settings = Vec::new();
        if self.0 >= [3, 9, 7] || ([3, 8, 8]..[3, 9, 0]).contains(&self.0) {
            settings.extend(MULTI_READ_LIMITS);
        }
        if self.0 >= [3, 10, 0] {
            settings.extend(SINCE_3_10);
        }
        settings
    }

    /// Before 3.10, Java admits a server whose certificate has the reverse DNS name of any address.
    /// In FIPS mode, the default of 3.9, Java does not use the trust manager that looks it up.
    pub fn reverse_dns(self, properties: &Properties) -> Option<Setting> {
        let named = properties.get("zookeeper.fips-mode").map(|value| is_true(value));
        let is_fips_mode = self.0 >= [3, 8, 2] && named.unwrap_or(self.0 >= [3, 9, 0]);
        let is_used = self.0 < [3, 10, 0] && !is_fips_mode && !properties.contains_key(REVERSE_DNS);
        is_used
            .then(|| Setting::new(REVERSE_DNS, "true", "Java verifies hostnames with reverse DNS"))
    }

    /// What a server needs that replaces this release with its default settings.
    pub fn settings(self) -> Vec<Setting> {
        let mut settings = Vec::from_iter(self.reverse_dns(&Properties::new()));
        settings.extend(self.missing_features());
        settings.extend(self.changed_defaults());
        settings.extend(self.drops_create2_in_multi().then_some(WITHOUT_CREATE2));
        settings
    }

    pub fn warning(self) -> Option<String> {
        (self >= FIRST_UNKNOWN).then(|| {
            format!(
                "Unknown release: ZooKeeper {self} is newer than any that this program knows. \
                 Review its release notes for changed defaults and formats, and run \
                 'ironkeeper rehearse' first"
            )
        })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

/// As Java reads a flag.
pub fn is_true(value: &str) -> bool {
    value.java_trim().eq_ignore_ascii_case("true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_without_the_fix_for_create2_are_recognized() {
        let versions = ["3.6.4", "3.7.1", "3.7.2", "3.8.0", "3.8.1", "3.8.2", "3.9.0", "3.10.0"];
        let old = versions.iter().filter(|it| Release::parse(it).unwrap().drops_create2_in_multi());
        assert_eq!(Vec::from_iter(old.copied()), ["3.6.4", "3.7.1", "3.8.0", "3.8.1"]);
    }

    #[test]
    fn a_debian_version_yields_its_settings() {
        let last = |version| Release::parse(version).unwrap().settings().pop();
        assert_eq!(last("3.8.0-11+deb12u2").unwrap().to_string(), "multi.create2Enabled=false");
        assert_eq!(last("3.8.4-1").unwrap().to_string(), "admin.restore.enabled=false");
        assert!(last("3.9.6-1").is_none());
        assert_eq!(Release::parse("3.9"), None);
    }

    #[test]
    fn reverse_dns_is_kept_only_where_java_uses_it() {
        for (versions, given, expected) in [
            ("3.5.9 3.7.2 3.8.1 3.8.8", "", true),
            ("3.9.0 3.9.5 3.9.7 3.10.0", "", false),
            ("3.8.6 3.9.0 3.9.7", "fips-mode=false", true),
            ("3.10.0", "fips-mode=false", false),
            ("3.8.1", "fips-mode=true", true),
            ("3.8.2 3.8.8", "fips-mode=True", false),
            ("3.8.8", "ssl.quorum.allowReverseDnsLookup=false", false),
        ] {
            let property = |(key, value): (&str, &str)| (format!("zookeeper.{key}"), value.into());
            let properties = Properties::from_iter(given.split_once('=').map(property));
            for version in versions.split(' ') {
                let setting = Release::parse(version).unwrap().reverse_dns(&properties);
                assert_eq!(setting.is_some(), expected, "{version} with {given}");
            }
        }
    }

    #[test]
    fn the_releases_that_limit_multi_reads_keep_their_limits() {
        let limits = |version: &&str| {
            let settings = Release::parse(version).unwrap().settings();
            MULTI_READ_LIMITS.iter().all(|limit| settings.iter().any(|it| it.name == limit.name))
        };
        let versions = ["3.8.7", "3.8.8", "3.9.0", "3.9.6", "3.9.7", "3.10.0"];
        let limited = Vec::from_iter(versions.into_iter().filter(limits));
        assert_eq!(limited, ["3.8.8", "3.9.7", "3.10.0"]);
    }
}
