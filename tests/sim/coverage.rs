//! What the histories have gone through. A run that has seen too little is no proof, and fails.

use std::ops::AddAssign;

macro_rules! coverage {
    ($($name:ident: $least:literal),* $(,)?) => {
        /// How often each thing happened.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct Coverage {
            $(pub $name: u64,)*
        }

        impl AddAssign for Coverage {
            fn add_assign(&mut self, other: Self) {
                $(self.$name += other.$name;)*
            }
        }

        impl Coverage {
            /// What happened less often than once in so many histories; nothing is asked of those
            /// with 0.
            pub fn lacking(&self, histories: u64) -> Vec<String> {
                let mut lacking = Vec::new();
                $(if $least > 0 && self.$name < histories * $least / 100 {
                    lacking.push(format!("{}: {}", stringify!($name), self.$name));
                })*
                lacking
            }
        }

        impl std::fmt::Display for Coverage {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                $(writeln!(f, "{:>22} {:>10}", stringify!($name).replace('_', " "), self.$name)?;)*
                Ok(())
            }
        }
    };
}

// The number: the least expected in a hundred histories.
coverage! {
    leaders: 200,
    epochs_used_up: 5,
    diffs: 100,
    truncs: 5,
    log_searches: 50,
    diffs_from_disk: 50,
    snaps: 50,
    observer_masters: 20,
    recreated_containers: 5,
    kills: 50,
    power_cuts: 50,
    crashes_in_disk_op: 20,
    crashes_between_outputs: 20,
    partitions: 50,
    links_cut: 20,
    pauses: 20,
    long_batches: 20,
    disk_hangs: 20,
    slow_disks: 20,
    flaps: 20,
    stops: 20,
    operator_closes: 5,
    blackouts: 10,
    restarts: 200,
    reloads: 5,
    snapshots: 100,
    acked_writes: 10_000,
    unknown_writes: 100,
    failed_writes: 100,
    refused_for_memory: 1,
    reads: 1_000,
    watch_events: 100,
    sessions: 200,
    sessions_moved: 50,
    sessions_expired: 5,
    connections_lost: 100,
    resumed_connections: 50,
    transfers: 10,
    reconfigs: 50,
    role_changes: 10,
    lost_in_reconfig: 5,
    locked_out: 5,
    outages: 0,
    damages: 0,
    started_recovering: 0,
    no_intact_quorum: 0,
    losses_accepted: 0,
    failbacks: 0,
    edits: 0,
    moves: 0,
    clones: 0,
    wrong_disks: 0,
    empty_quorums: 0,
    diverged_leaders: 0,
    diverged_learners: 0,
    diverged_snapshots: 0,
    copied_unnoticed: 0,
    mismatch_reloads: 0,
    mismatch_resyncs: 0,
    mismatch_snapshots: 0,
    truncations_refused: 0,
    snapshots_refused: 0,
    corrupt_reloads: 0,
    epochs_refused: 0,
    read_only_servers: 0,
}
