//! How many more failures an ensemble tolerates. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::QuorumConfig;
use crate::quorum::QuorumVerifier;

/// The largest number of voters in `up` that can fail, whichever they are, without losing the
/// quorum. `None` if `up` is no quorum.
pub(super) fn failures_tolerated(config: &QuorumConfig, up: &BTreeSet<i64>) -> Option<usize> {
    // Groups count equally, so the worst case disables those that take the fewest failures.
    let mut groups: Vec<Vec<i64>> = groups(config).map(|it| worst_failures(it, up)).collect();
    groups.sort_by_key(Vec::len);
    let order = groups.concat();
    let verifier = QuorumVerifier::new(Arc::new(config.clone()));
    failures_to_lose_quorum(&verifier, up, &order).checked_sub(1)
}

/// Each group as a configuration of its own. A majority quorum is one group.
fn groups(config: &QuorumConfig) -> impl Iterator<Item = QuorumConfig> {
    let ids: BTreeSet<Option<i64>> = match &config.hierarchy {
        Some(hierarchy) => hierarchy.group_of.values().copied().map(Some).collect(),
        None => [None].into(),
    };
    ids.into_iter().map(|id| {
        let mut group = config.clone();
        if let Some(hierarchy) = &mut group.hierarchy {
            hierarchy.group_of.retain(|_, of| Some(*of) == id);
            group.servers.retain(|server, _| hierarchy.group_of.contains_key(server));
        }
        group
    })
}

/// The fewest voters whose failure costs a group its majority: the heaviest ones.
fn worst_failures(group: QuorumConfig, up: &BTreeSet<i64>) -> Vec<i64> {
    let verifier = QuorumVerifier::new(Arc::new(group));
    let mut order: Vec<i64> = verifier.voters().filter(|id| up.contains(id)).collect();
    order.sort_by_key(|id| Reverse(verifier.weight(*id)));
    order.truncate(failures_to_lose_quorum(&verifier, up, &order));
    order
}

fn failures_to_lose_quorum(verifier: &QuorumVerifier, up: &BTreeSet<i64>, order: &[i64]) -> usize {
    let survives =
        |n: &usize| verifier.is_quorum(|id| up.contains(&id) && !order[..*n].contains(&id));
    (0..=order.len()).take_while(survives).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(voters: i64, more: &str) -> QuorumConfig {
        let lines: String = (1..=voters).map(|id| format!("server.{id}=h{id}:1:2\n")).collect();
        QuorumConfig::parse(&(lines + more), false).unwrap()
    }

    fn subset(mask: u32) -> BTreeSet<i64> {
        (1..=8).filter(|id| mask & (1 << (id - 1)) != 0).collect()
    }

    #[test]
    fn observers_do_not_count() {
        let config = config(3, "server.4=h4:1:2:observer\nserver.5=h5:1:2:observer");
        assert_eq!(failures_tolerated(&config, &[1, 2, 3, 4, 5].into()), Some(1));
        assert_eq!(failures_tolerated(&config, &[1, 2, 4, 5].into()), Some(0));
        assert_eq!(failures_tolerated(&config, &[1, 4, 5].into()), None);
    }

    #[test]
    fn the_result_equals_an_exhaustive_search() {
        for more in [
            "",
            "group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7",
            "group.1=1:2:3:4:5:6:7\nweight.2=5\nweight.6=0",
            "group.1=1:2:3\ngroup.2=4:5\ngroup.3=6:7\nweight.3=2\nweight.6=0\nweight.7=0",
        ] {
            let config = config(7, more);
            let verifier = QuorumVerifier::new(Arc::new(config.clone()));
            for up in 0..128u32 {
                let is_fatal = |failed: &u32| {
                    let left = subset(up & !failed);
                    !verifier.is_quorum(|id| left.contains(&id))
                };
                let fewest = (0..128).filter(is_fatal).map(u32::count_ones).min().unwrap();
                let expected = (fewest as usize).checked_sub(1);
                assert_eq!(failures_tolerated(&config, &subset(up)), expected, "{more} {up:b}");
            }
        }
    }
}
