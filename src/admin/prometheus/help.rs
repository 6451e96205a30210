//! HELP texts of the metrics that Java's provider does not define.

/// The texts must not contain a backslash or a line feed, since they are not escaped.
pub fn text(metric: &str) -> Option<&'static str> {
    Some(match metric {
        "ironkeeper_build_info" => "Always 1. The labels name the version and the commit.",
        "ironkeeper_alert" => "1 while the server's own health check fails, otherwise 0.",
        "ironkeeper_start_time_seconds" => "Start time of the server as Unix time.",
        "ironkeeper_unplanned_start_time_seconds" => "The start time, or 0 after a clean stop.",
        "ironkeeper_ready" => "1 if the server would serve a new client now, otherwise 0.",
        "ironkeeper_backup_time_seconds" => "Unix time up to which a backup has every write.",
        "ironkeeper_backup_deadline_seconds" => "Unix time by which a backup must have advanced.",
        "ironkeeper_backup_gap_time_seconds" => "Unix time of a backup's latest gap, or else 0.",
        "without_leader_seconds" => "Time that this ensemble member has been without a leader.",
        "unreachable_voters" => "Voters to which this server has no election connection.",
        "unreachable_voters_by_reason" => "Unreachable voters, by reason.",
        "max_follower_lag" => {
            "Transactions that the slowest follower has yet to log (leader only)."
        }
        "max_sequence_number" => "Highest sequence counter of any znode; it ends at 2147483647.",
        "max_child_list_bytes" => "Size of the largest getChildren response that any znode needs.",
        "data_dir_free_bytes" => "Free disk space in the snapshot directory.",
        "log_dir_free_bytes" => "Free disk space in the transaction log directory.",
        "memory_used_bytes" => "Memory in use by the server's own count, by structure.",
        "memory_limit_bytes" => "The memory limit, and the share of it that znodes may use.",
        "snapshot_files" => "Number of snapshot files on disk.",
        "failed_snapshots" => "Snapshots that failed since the last success.",
        "set_aside_bytes" => "Size of the files in set-aside directories.",
        "certificate_end_timestamp_seconds" => {
            "Certificate expiry as Unix time, by keystore setting."
        }
        "zxids_left" => "Transactions left before the zxid counter forces a new leader election.",
        "slow_fsyncs_total" => "Transaction log fsyncs that exceeded fsync.warningthresholdms.",
        "refused_clients_total" => "Client connections and requests rejected, by limit.",
        "process_cpu_seconds_total" => "Total user and system CPU time spent in seconds.",
        "process_start_time_seconds" => {
            "Start time of the process since the Unix epoch in seconds."
        }
        "process_open_fds" => "Number of open file descriptors.",
        "process_max_fds" => "Maximum number of open file descriptors.",
        "process_virtual_memory_bytes" => "Virtual memory size in bytes.",
        "process_resident_memory_bytes" => "Resident memory size in bytes.",
        "ttl_node_created_count" => "TTL znodes created.",
        "ttl_node_deleted_count" => "TTL znodes deleted, by clients or by expiry.",
        _ if metric.starts_with("op_count_") => "Requests from this server's clients.",
        _ => return None,
    })
}
