# Prometheus alerting rules. The manual's page on monitoring explains the metrics.
# ironkeeper_alert has the verdicts of the server's own health checks, as on its status page.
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
      - alert: IronKeeperFrequentRestarts
        expr: changes(ironkeeper_start_time_seconds[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: The server has restarted more than 3 times in 15 minutes. See the log
      - alert: IronKeeperDiskStalled
        expr: ironkeeper_alert{check="disk_stalled"} == 1
        labels: {severity: warning}
        annotations:
          summary: The server is waiting for its disk
      - alert: IronKeeperRecovering
        expr: ironkeeper_alert{check="recovering"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A recovery has not finished. The status page gives the reason
      - alert: IronKeeperNoLeader
        # A server that waits for its disk gives no verdict. The second part is for when all do.
        expr: ironkeeper_alert{check="no_leader"} == 1
          or on (job, namespace) min by (job, namespace) (without_leader_seconds) > 5
        for: 25s
        labels: {severity: critical}
        annotations:
          summary: There is no leader, so clients are waiting
      - alert: IronKeeperLaterDataIgnored
        expr: ironkeeper_alert{check="later_data_ignored"} == 1
        labels: {severity: critical}
        annotations:
          summary: The ensemble may serve old data after a failback. Run ironkeeper member list
      - alert: IronKeeperWritesDiscarded
        expr: ironkeeper_alert{check="writes_discarded"} == 1
        labels: {severity: critical}
        annotations:
          summary: A failback has discarded the writes of an outage. Run ironkeeper member list
      - alert: IronKeeperVoterUnreachable
        expr: ironkeeper_alert{check="voter_unreachable"} == 1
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
        expr: ironkeeper_alert{check="data_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space is low in dataDir
      - alert: IronKeeperLogDiskLow
        expr: ironkeeper_alert{check="log_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space is low in dataLogDir
      - alert: IronKeeperMemoryLow
        expr: ironkeeper_alert{check="memory_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Memory is nearly full. Run ironkeeper du /
      - alert: IronKeeperSnapshotFailed
        expr: ironkeeper_alert{check="snapshot_failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: The latest snapshot failed. See the log
      - alert: IronKeeperSlowFsync
        expr: ironkeeper_alert{check="slow_fsync"} == 1
        labels: {severity: warning}
        annotations:
          summary: An fsync took longer than fsync.warningthresholdms
      - alert: IronKeeperSetAsideFiles
        expr: set_aside_bytes > 1e9
        labels: {severity: info}
        annotations:
          summary: Set-aside files use more than 1 GB
      - alert: IronKeeperFollowerLag
        expr: ironkeeper_alert{check="follower_lag"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A follower is far behind this leader
      - alert: IronKeeperClientsRefused
        expr: increase(refused_clients_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Client connections were rejected. The key label names the limit
      - alert: IronKeeperCertificateExpires
        expr: ironkeeper_alert{check="certificate_expires"} == 1
        labels: {severity: warning}
        annotations:
          summary: A certificate expires soon. The status page names it
      - alert: IronKeeperSequenceNumbersLow
        expr: ironkeeper_alert{check="sequence_numbers_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: A znode is running out of sequence numbers. Delete and recreate it
      - alert: IronKeeperChildListLarge
        expr: ironkeeper_alert{check="child_list_large"} == 1
        labels: {severity: warning}
        annotations:
          summary: A child list is near jute.maxbuffer. Run ironkeeper du /
      - alert: IronKeeperForwarderMissing
        expr: ironkeeper_alert{check="forwarder_missing"} == 1
        labels: {severity: warning}
        annotations:
          summary: The next restart would run Java. Run ironkeeper migrate again
      - alert: IronKeeperSnapshotsNotPurged
        expr: ironkeeper_alert{check="snapshots_not_purged"} == 1
        labels: {severity: info}
        annotations:
          summary: Old snapshots accumulate. Set autopurge.purgeInterval
      - alert: IronKeeperZxidRollover
        expr: zxids_left < 1e8
        labels: {severity: info}
        annotations:
          summary: A zxid rollover will force a change of leader
