//! The facts that a migration preserves, with what it knows about each of them.

use std::collections::BTreeMap;

use crate::config::jvm::Properties;
use crate::tools::operations::migration::facts::{self, Facts, PROPERTY};

/// How a system property was supplied when the migration was planned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// By `saved.options`, if Java had it. Every fact that is no property counts as this too.
    #[default]
    Java,
    /// Java had it from a source that IronKeeper reads too.
    Unsaved,
    /// The migration added it, with this value. Java does not need it.
    Added(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Fact {
    /// `None` if today's files do not set it.
    pub value: Option<String>,
    pub origin: Origin,
    /// The supervisor supplies it, so no file predicts it.
    pub is_inherited: bool,
    /// The operator has changed it since the migration, so Java must have the change too.
    pub is_edited: bool,
}

/// Methods that concern only system properties take their names without the `-D`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FactTable(BTreeMap<String, Fact>);

impl FactTable {
    pub fn new(values: Facts) -> Self {
        let fact = |value| Fact { value: Some(value), ..Fact::default() };
        Self(values.into_iter().map(|(name, value)| (name, fact(value))).collect())
    }

    pub(super) fn entry(&mut self, name: &str) -> &mut Fact {
        self.0.entry(name.into()).or_default()
    }

    fn property(&mut self, name: &str) -> &mut Fact {
        self.entry(&format!("{PROPERTY}{name}"))
    }

    pub(super) fn names(&self, is_wanted: impl Fn(&Fact) -> bool) -> Vec<String> {
        self.0.iter().filter(|(_, fact)| is_wanted(fact)).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn properties(&self) -> impl Iterator<Item = (&str, &Fact)> {
        self.0.iter().filter_map(|(name, fact)| Some((name.strip_prefix(PROPERTY)?, fact)))
    }

    pub(super) fn values(&self) -> Facts {
        self.0.iter().filter_map(|(name, fact)| Some((name.clone(), fact.value.clone()?))).collect()
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.value.as_deref()
    }

    pub fn set_unsaved(&mut self, property: &str) {
        self.property(property).origin = Origin::Unsaved;
    }

    pub fn set_added(&mut self, property: &str, value: &str) {
        self.property(property).origin = Origin::Added(value.into());
    }

    pub fn set_inherited(&mut self, property: &str) {
        self.property(property).is_inherited = true;
    }

    pub fn is_added(&self, property: &str) -> bool {
        self.properties()
            .any(|(name, it)| name == property && matches!(it.origin, Origin::Added(_)))
    }

    /// Leaves to the supervisor each unsaved property that the files do not predict.
    pub(super) fn inherit_all_but(&mut self, predicted: &Properties) {
        for (name, fact) in &mut self.0 {
            let is_predicted =
                name.strip_prefix(PROPERTY).is_some_and(|it| predicted.contains_key(it));
            fact.is_inherited |= fact.origin == Origin::Unsaved && !is_predicted;
        }
    }

    /// What the migration has left in `saved.options`, given Java's properties.
    pub fn saved(&self, mut java: Properties) -> Properties {
        for (name, fact) in self.properties() {
            if let Origin::Added(value) = &fact.origin {
                java.insert(name.into(), value.clone());
            } else if fact.origin == Origin::Unsaved || fact.is_inherited {
                java.remove(name);
            }
        }
        java
    }

    /// The names of the facts that `other` contradicts.
    pub fn differences(&self, other: &Facts) -> Vec<String> {
        let mut names = facts::differences(&self.values(), other);
        names.retain(|name| self.0.get(name).is_none_or(|fact| !fact.is_inherited));
        names
    }

    /// Takes the values that today's files give, and notes which of them the operator has edited.
    pub(super) fn update(&mut self, current: &Facts) {
        for name in current.keys() {
            self.entry(name).is_inherited = false;
        }
        for name in self.differences(current) {
            let is_setting = name.starts_with(PROPERTY) || name == facts::CONFIG_FILE;
            let fact = self.entry(&name);
            fact.is_edited |= is_setting && !matches!(fact.origin, Origin::Added(_));
        }
        for (name, fact) in &mut self.0 {
            fact.value = current.get(name).cloned();
        }
    }

    pub fn edited(&self) -> Vec<String> {
        self.names(|fact| fact.is_edited)
    }

    pub fn forget_edits(&mut self) {
        self.0.values_mut().for_each(|fact| fact.is_edited = false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    /// Each property is named after its source.
    fn table() -> FactTable {
        let names = ["dataDir", "-Dsaved", "-Dfile", "-Dwrapper", "-Dadded"];
        let mut table = FactTable::new(map(&names.map(|name| (name, "1"))));
        table.set_unsaved("file");
        table.set_unsaved("wrapper");
        table.set_added("added", "1");
        table.inherit_all_but(&map(&[("file", "1")]));
        table
    }

    #[test]
    fn only_changes_of_javas_own_settings_are_edits() {
        let mut table = table();
        let current = map(&[("dataDir", "2"), ("-Dfile", "1"), ("-Dadded", "2"), ("-Dnew", "2")]);
        assert_eq!(table.differences(&current), ["-Dadded", "-Dnew", "-Dsaved", "dataDir"]);
        table.update(&current);
        assert_eq!(table.values(), current);
        assert_eq!(table.edited(), ["-Dnew", "-Dsaved"]);

        // Once a file sets it, it is no longer left to the supervisor.
        table.update(&current.into_iter().chain(map(&[("-Dwrapper", "2")])).collect());
        assert_eq!(table.edited(), ["-Dnew", "-Dsaved", "-Dwrapper"]);
    }

    #[test]
    fn the_saved_properties_are_those_without_another_source() {
        let mut table = table();
        table.set_inherited("redundant");
        table.update(&map(&[("-Dadded", "2")]));
        let java = map(&["saved", "file", "wrapper", "redundant"].map(|name| (name, "1")));
        assert_eq!(table.saved(java), map(&[("added", "1"), ("saved", "1")]));
    }
}
