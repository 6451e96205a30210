//! The table of the metrics that an operator would use. It gives them their HELP texts, and
//! generates the manual's page on metrics.

/// The name, the type and the HELP text. A name that ends in `*` is a prefix. The text must not
/// contain a backslash or a line feed, since it is not escaped.
type Row = (&'static str, &'static str, &'static str);

const SECTIONS: &[(&str, &[Row])] = &[
    ("Health", HEALTH),
    ("Requests of this server's clients", REQUESTS),
    ("Connections and sessions", SESSIONS),
    ("Data of the whole ensemble", DATA),
    ("Replication", REPLICATION),
    ("Disk", DISK),
    ("Backups", BACKUPS),
    ("Process", PROCESS),
];

const HEALTH: &[Row] = &[
    ("ironkeeper_ready", "gauge", "1 if the server would serve a new client now, otherwise 0."),
    ("ironkeeper_alert", "gauge", "1 while the server's own health check fails, otherwise 0."),
    ("ironkeeper_build_info", "gauge", "Always 1. The labels name the version and the commit."),
    ("ironkeeper_start_time_seconds", "gauge", "Start time of the server as Unix time."),
    (
        "ironkeeper_unplanned_start_time_seconds",
        "gauge",
        "The start time, or 0 after a clean stop.",
    ),
    ("uptime", "gauge", "Time since the server started, in ms."),
    (
        "certificate_end_timestamp_seconds",
        "gauge",
        "Certificate expiry as Unix time, by keystore setting.",
    ),
];

const REQUESTS: &[Row] = &[
    ("updatelatency", "summary", "Time from receiving a write to queuing its reply, in ms."),
    ("readlatency", "summary", "Time from receiving a read to queuing its reply, in ms."),
    ("avg_latency", "gauge", "Mean latency of all requests since the start or srst, in ms."),
    ("min_latency", "gauge", "Lowest latency of any request since the start or srst, in ms."),
    ("max_latency", "gauge", "Highest latency of any request since the start or srst, in ms."),
    ("outstanding_requests", "gauge", "Requests that have been received and not yet answered."),
    ("op_count_*", "counter", "Requests from this server's clients."),
    ("packets_received", "gauge", "Messages received from clients since the start or srst."),
    ("packets_sent", "gauge", "Replies and watch events sent since the start or srst."),
    ("bytes_received_count", "counter", "Bytes received from clients."),
    ("response_bytes", "counter", "Bytes of replies to clients."),
    ("watch_bytes", "counter", "Bytes of watch events to clients."),
    ("max_client_response_size", "gauge", "Largest reply since the start or srst, in bytes."),
    ("read_per_namespace", "summary", "Bytes of each read, by top-level znode."),
];

const SESSIONS: &[Row] = &[
    ("num_alive_connections", "gauge", "Client connections to this server."),
    ("global_sessions", "gauge", "Sessions of the whole ensemble, except local ones."),
    ("local_sessions", "gauge", "Sessions that only this server knows."),
    ("watch_count", "gauge", "Watches of this server's clients."),
    (
        "stale_sessions_expired",
        "counter",
        "Sessions that have expired. The leader counts global sessions.",
    ),
    ("connection_request_count", "counter", "Requests to open or resume a session."),
    (
        "connection_drop_count",
        "counter",
        "Connections that a client has dropped without closing its session.",
    ),
    ("refused_clients_total", "counter", "Client connections and requests rejected, by limit."),
    (
        "cnxn_closed_without_zk_server_running",
        "counter",
        "Connections closed because the server was not serving.",
    ),
    ("auth_failed_count", "gauge", "Failed authentications since the start."),
    ("unsuccessful_handshake", "counter", "TLS handshakes of clients that have failed."),
    ("outstanding_tls_handshake", "gauge", "TLS handshakes of clients that are in progress."),
];

const DATA: &[Row] = &[
    ("znode_count", "gauge", "Znodes in the tree."),
    ("ephemerals_count", "gauge", "Ephemeral znodes in the tree."),
    ("approximate_data_size", "gauge", "Total size of all paths and values, in bytes."),
    ("write_per_namespace", "summary", "Bytes of each write, by top-level znode."),
    (
        "max_sequence_number",
        "gauge",
        "Highest sequence counter of any znode; it ends at 2147483647.",
    ),
    (
        "max_child_list_bytes",
        "gauge",
        "Size of the largest getChildren response that any znode needs.",
    ),
    ("ttl_node_created_count", "counter", "TTL znodes created."),
    ("ttl_node_deleted_count", "counter", "TTL znodes deleted, by clients or by expiry."),
    (
        "quota_count_usage_per_namespace",
        "gauge",
        "Znodes that count towards a quota, by top-level znode.",
    ),
    ("quota_count_limit_per_namespace", "gauge", "The quota on znodes, by top-level znode."),
    (
        "quota_bytes_usage_per_namespace",
        "gauge",
        "Bytes that count towards a quota, by top-level znode.",
    ),
    ("quota_bytes_limit_per_namespace", "gauge", "The quota on bytes, by top-level znode."),
    (
        "quota_exceeded_error_per_namespace",
        "counter",
        "Writes that this server, as leader, refused at a hard quota or the memory limit.",
    ),
];

const REPLICATION: &[Row] = &[
    ("quorum_size", "gauge", "Voters in the membership."),
    ("unreachable_voters", "gauge", "Voters to which this server has no election connection."),
    ("unreachable_voters_by_reason", "gauge", "Unreachable voters, by reason."),
    (
        "without_leader_seconds",
        "gauge",
        "Time that this ensemble member has been without a leader.",
    ),
    ("looking_count", "counter", "Elections that this server has entered."),
    ("election_time", "summary", "Duration of each election, in ms."),
    ("unavailable_time", "summary", "Time from losing a leader to serving again, in ms."),
    (
        "follower_sync_time",
        "summary",
        "Duration of each sync of this follower with a leader, in ms.",
    ),
    (
        "digest_mismatches_count",
        "counter",
        "Times that this server's data did not match the leader's digest.",
    ),
    ("leader_uptime", "gauge", "Time for which this server has led, in ms (leader only)."),
    ("learners", "gauge", "Followers and observers that are connected (leader only)."),
    ("synced_followers", "gauge", "Voting followers that are in sync (leader only)."),
    (
        "synced_observers",
        "gauge",
        "Observers that are in sync with this leader or observer master.",
    ),
    (
        "max_follower_lag",
        "gauge",
        "Transactions that the slowest follower has yet to log (leader only).",
    ),
    ("proposal_count", "counter", "Transactions that this server has proposed as leader."),
    (
        "quorum_ack_latency",
        "summary",
        "Time from proposing a transaction to committing it, in ms (leader only).",
    ),
    (
        "ack_latency",
        "summary",
        "Time that each follower takes to log a proposal, in ms (leader only).",
    ),
    ("diff_count", "counter", "Learners that this server has synced with recent transactions."),
    ("snap_count", "counter", "Learners that this server has synced with a whole snapshot."),
    (
        "zxids_left",
        "gauge",
        "Transactions left before the zxid counter forces a new leader election.",
    ),
];

const DISK: &[Row] = &[
    ("fsynctime", "summary", "Duration of each fsync of the transaction log, in ms."),
    (
        "fsync_seconds_total",
        "counter",
        "Time spent in fsyncs of the transaction log, without rounding.",
    ),
    (
        "slow_fsyncs_total",
        "counter",
        "Transaction log fsyncs that exceeded fsync.warningthresholdms.",
    ),
    ("sync_processor_batch_size", "summary", "Transactions that each fsync of the log covers."),
    ("snapshottime", "summary", "Time to write each snapshot, in ms."),
    ("dbinittime", "summary", "Time to load the data at startup, in ms."),
    ("snapshot_files", "gauge", "Number of snapshot files on disk."),
    ("failed_snapshots", "gauge", "Snapshots that failed since the last success."),
    ("data_dir_free_bytes", "gauge", "Free disk space in the snapshot directory."),
    ("log_dir_free_bytes", "gauge", "Free disk space in the transaction log directory."),
    ("set_aside_bytes", "gauge", "Size of the files in set-aside directories."),
];

const BACKUPS: &[Row] = &[
    ("ironkeeper_backup_time_seconds", "gauge", "Unix time up to which a backup has every write."),
    (
        "ironkeeper_backup_deadline_seconds",
        "gauge",
        "Unix time by which a backup must have advanced.",
    ),
    (
        "ironkeeper_backup_gap_time_seconds",
        "gauge",
        "Unix time of a backup's latest gap, or else 0.",
    ),
];

const PROCESS: &[Row] = &[
    ("memory_used_bytes", "gauge", "Memory in use by the server's own count, by structure."),
    ("memory_limit_bytes", "gauge", "The memory limit, and the share of it that znodes may use."),
    ("open_file_descriptor_count", "gauge", "Open file descriptors. Each connection takes one."),
    ("max_file_descriptor_count", "gauge", "The limit on open file descriptors."),
    ("process_cpu_seconds_total", "counter", "Total user and system CPU time spent in seconds."),
    (
        "process_start_time_seconds",
        "gauge",
        "Start time of the process since the Unix epoch in seconds.",
    ),
    ("process_open_fds", "gauge", "Number of open file descriptors."),
    ("process_max_fds", "gauge", "Maximum number of open file descriptors."),
    ("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes."),
    ("process_resident_memory_bytes", "gauge", "Resident memory size in bytes."),
];

pub fn text(metric: &str) -> Option<&'static str> {
    let is_named = |name: &str| {
        name.strip_suffix('*').map_or(name == metric, |prefix| metric.starts_with(prefix))
    };
    let mut rows = SECTIONS.iter().flat_map(|(_, rows)| *rows);
    rows.find(|(name, ..)| is_named(name)).map(|(.., text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../conf/docs/reference/metrics.md");

    #[test]
    fn the_page_on_metrics_ends_in_the_table() {
        let mut tables = String::new();
        for (title, rows) in SECTIONS {
            tables += &format!("\n## {title}\n\n| Metric | Type | Meaning |\n|---|---|---|\n");
            for (name, kind, text) in *rows {
                tables += &format!("| `{name}` | {kind} | {text} |\n");
            }
        }
        assert!(PAGE.ends_with(&tables), "metrics.md is outdated. It must end in:\n{tables}");
    }
}
