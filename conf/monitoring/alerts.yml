# Prometheus alerting rules. The manual's page on monitoring explains the metrics.
groups:
  - name: ironkeeper
    rules:
      - alert: IronKeeperDown
        # The second part is for a job that has lost all its targets, as when no pod is scheduled.
        expr: up{job=~".*(zookeeper|ironkeeper).*"} == 0
          or (group by (job, namespace) (last_over_time(up{job=~".*(zookeeper|ironkeeper).*"}[1h]))
          unless on (job, namespace) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape the server
      - alert: IronKeeperNoLeader
        expr: without_leader_seconds > 30
        labels: {severity: critical}
        annotations:
          summary: There is no leader, so clients are waiting
      - alert: IronKeeperVoterUnreachable
        expr: unreachable_voters > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The server cannot reach another voter. Run ironkeeper member list
      - alert: IronKeeperFrequentElections
        expr: increase(election_time_count[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: The server has lost its leader more than 5 times in 15 minutes
      - alert: IronKeeperDataDiskLow
        expr: data_dir_free_bytes < 1e9
        labels: {severity: warning}
        annotations:
          summary: Less than 1 GB is free in dataDir
      - alert: IronKeeperLogDiskLow
        expr: log_dir_free_bytes < 1e9
        labels: {severity: warning}
        annotations:
          summary: Less than 1 GB is free in dataLogDir
      - alert: IronKeeperMemoryLow
        expr: memory_used_bytes > 0.8 * memory_limit_bytes
        labels: {severity: warning}
        annotations:
          summary: The znodes use 80% of their memory limit. Run ironkeeper du /
      - alert: IronKeeperSnapshotFailed
        expr: failed_snapshots > 0
        labels: {severity: warning}
        annotations:
          summary: The latest snapshot failed. See the log
      - alert: IronKeeperSlowFsync
        expr: increase(slow_fsyncs_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: An fsync took longer than fsync.warningthresholdms
      - alert: IronKeeperSetAsideFiles
        expr: set_aside_bytes > 1e9
        labels: {severity: info}
        annotations:
          summary: Set-aside files use more than 1 GB
      - alert: IronKeeperFollowerLag
        expr: max_follower_lag > 100000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A follower is more than 100,000 transactions behind this leader
      - alert: IronKeeperClientsRefused
        expr: increase(refused_clients_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Client connections were rejected. The key label names the limit
      - alert: IronKeeperCertificateExpires
        expr: certificate_end_timestamp_seconds < time() + 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 30 days
      - alert: IronKeeperSequenceNumbersLow
        expr: max_sequence_number > 1.7e9
        labels: {severity: warning}
        annotations:
          summary: A znode has used 80% of its sequence numbers. Delete and recreate it
      - alert: IronKeeperChildListLarge
        expr: max_child_list_bytes > 0.8 * 1048575
        labels: {severity: warning}
        annotations:
          summary: A child list is near the default jute.maxbuffer. Run ironkeeper du /
      - alert: IronKeeperSnapshotsNotPurged
        expr: snapshot_files > 20
        labels: {severity: info}
        annotations:
          summary: Old snapshots accumulate. Set autopurge.purgeInterval
      - alert: IronKeeperZxidRollover
        expr: zxids_left < 1e8
        labels: {severity: info}
        annotations:
          summary: A zxid rollover will force a change of leader
