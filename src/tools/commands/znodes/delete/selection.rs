//! Chooses the znodes that a recursive deletion removes, children before their parents. Pure.

use crate::tools::operations::subtree::paths;
use crate::wire::Stat;

/// `--empty`, `--older-than`, and the filter of `import --delete`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::tools::commands::znodes) struct Filter {
    pub only_empty: bool,
    /// In ms since 1970.
    pub written_before: Option<i64>,
    /// The other filters imply this.
    pub only_persistent: bool,
}

impl Filter {
    pub fn is_set(self) -> bool {
        self != Self::default()
    }

    /// Whether a znode may be deleted, provided that its children are.
    pub fn admits(self, stat: &Stat) -> bool {
        let is_match = (!self.only_empty || stat.data_length == 0)
            && self.written_before.is_none_or(|time| stat.mtime < time);
        !self.is_set() || (is_match && stat.ephemeral_owner == 0)
    }

    /// Whether a chosen znode may still be deleted. If it had no children, only another client can
    /// have changed them.
    pub fn still_admits(self, chosen: &Stat, live: &Stat) -> bool {
        let is_in_use = self.is_set() && chosen.num_children == 0 && live.pzxid != chosen.pzxid;
        live.mzxid == chosen.mzxid && !is_in_use
    }
}

#[derive(Debug)]
pub(super) struct Chosen {
    pub path: String,
    pub stat: Stat,
}

/// Takes the znodes of a subtree in the order of a walk.
#[derive(Default)]
pub(super) struct Selection {
    /// The last znode and its ancestors, each with whether it can still be deleted.
    open: Vec<(Chosen, bool)>,
    pub chosen: Vec<Chosen>,
}

impl Selection {
    pub fn visit(&mut self, path: String, stat: Stat, is_admitted: bool) {
        while self.open.last().is_some_and(|(last, _)| !paths::is_within(&path, &last.path)) {
            self.close_last();
        }
        self.open.push((Chosen { path, stat }, is_admitted));
    }

    /// The walk has ended.
    pub fn finish(&mut self) {
        while !self.open.is_empty() {
            self.close_last();
        }
    }

    fn close_last(&mut self) {
        match (self.open.pop(), self.open.last_mut()) {
            (Some((znode, true)), _) => self.chosen.push(znode),
            (_, Some((_, is_parent_admitted))) => *is_parent_admitted = false,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_znode_that_stays_keeps_its_ancestors_only() {
        let mut selection = Selection::default();
        for path in ["/t", "/t/a", "/t/a/b", "/t/a/b/stays", "/t/a/c", "/t/ab", "/t/ab/d"] {
            selection.visit(path.into(), Stat::default(), !path.ends_with("stays"));
        }
        selection.finish();
        let chosen = Vec::from_iter(selection.chosen.iter().map(|it| it.path.as_str()));
        assert_eq!(chosen, ["/t/a/c", "/t/ab/d", "/t/ab"]);
    }

    #[test]
    fn all_filters_must_match_and_none_admits_an_ephemeral() {
        let empty = Filter { only_empty: true, ..Filter::default() };
        let old = Filter { written_before: Some(5), ..Filter::default() };
        let filters = [Filter::default(), empty, old, Filter { only_empty: true, ..old }];
        let plain = Stat::default();
        for (stat, expected) in [
            (plain, [true; 4]),
            (Stat { data_length: 1, ..plain }, [true, false, true, false]),
            (Stat { mtime: 5, ..plain }, [true, true, false, false]),
            (Stat { ephemeral_owner: -1, ..plain }, [true, false, false, false]),
        ] {
            assert_eq!(filters.map(|filter| filter.admits(&stat)), expected, "{stat:?}");
        }
    }
}
