//! Keeps a `RUST_LOG` working that names modules of release 0.4.0.

/// The old and the new path of each module that logs.
const MOVED: &[(&str, &str)] = &[
    ("replica::admin_restore", "replica::persistence::admin_restore"),
    ("replica::admitting", "replica::ensemble::admission"),
    ("replica::client_handover", "replica::held_connections::handover"),
    ("replica::clients", "replica::requests::clients"),
    ("replica::diverging", "replica::synchronization::divergence"),
    ("replica::ensemble_id", "replica::ensemble::choosing_id"),
    ("replica::local", "replica::sessions::local"),
    ("replica::looking", "replica::election::looking"),
    ("replica::monitoring", "replica::failover::heartbeats"),
    ("replica::observer_master", "replica::observing::observer_master"),
    ("replica::proposing", "replica::requests::proposing"),
    ("replica::reconfiguring", "replica::membership::reconfiguring"),
    ("replica::reconnecting", "replica::sessions::reconnecting"),
    ("replica::transferring", "replica::election::transfer"),
    ("replica::vote_eligibility", "replica::election::vote_eligibility"),
    ("server::memory_detection", "server::memory::detection"),
    ("storage::ensemble_id", "storage::state::ensemble_id"),
    ("storage::epoch_floor", "storage::state::epoch_floor"),
    ("storage::last_log", "storage::state::last_log"),
];

/// Replaces the old paths in a filter of env_logger.
pub(super) fn translate(filter: &str) -> String {
    const SEPARATORS: [char; 4] = [',', '=', '/', ' '];
    let translate = |part: &str| {
        let name = part.trim_end_matches(SEPARATORS).strip_prefix("ironkeeper::");
        let moved = MOVED.iter().find(|(old, _)| name == Some(old));
        moved.map_or(part.to_owned(), |(old, new)| part.replace(old, new))
    };
    filter.split_inclusive(SEPARATORS).map(translate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_old_path_becomes_that_of_an_existing_module() {
        for (old, new) in MOVED {
            let filter = |it| format!("warn,ironkeeper::{it}=off,ironkeeper::net,ironkeeper::{it}");
            assert_eq!(translate(&filter(old)), filter(new));
            assert_eq!(translate(&filter(new)), filter(new));
            let file = format!("{}/src/{}.rs", env!("CARGO_MANIFEST_DIR"), new.replace("::", "/"));
            assert!(std::fs::exists(&file).unwrap(), "{file}");
        }
    }
}
