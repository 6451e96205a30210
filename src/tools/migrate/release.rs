//! How earlier releases of the Java server differ from IronKeeper's defaults. Pure.

use std::fmt;

/// Java has no such property, so it is never compared.
pub const CREATE2: &str = "zookeeper.multi.create2Enabled";
const FALSE_BEFORE_3_9: [(&str, &str); 3] = [
    ("zookeeper.admin.snapshot.enabled", "Java has no snapshot command"),
    ("zookeeper.admin.restore.enabled", "Java has no restore command"),
    ("zookeeper.fips-mode", "Java verifies hostnames in quorum TLS by default"),
];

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

    /// The properties that must be false for IronKeeper to behave as this release does, and why.
    pub fn disabled(self) -> &'static [(&'static str, &'static str)] {
        if self.0 < [3, 9, 0] { &FALSE_BEFORE_3_9 } else { &[] }
    }

    /// The lines of `zoo.cfg` for a server that replaces this release.
    pub fn settings(self) -> impl Iterator<Item = String> {
        let names = self.disabled().iter().map(|(name, _)| *name);
        let names = names.chain(self.drops_create2_in_multi().then_some(CREATE2));
        names.map(|name| format!("{}=false", name.trim_start_matches("zookeeper.")))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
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
        let last = |version| Release::parse(version).unwrap().settings().last();
        assert_eq!(last("3.8.0-11+deb12u2").unwrap(), "multi.create2Enabled=false");
        assert_eq!(last("3.8.4-1").unwrap(), "fips-mode=false");
        assert_eq!(last("3.9.3-1"), None);
        assert_eq!(Release::parse("3.9"), None);
    }
}
