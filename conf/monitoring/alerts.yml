# Prometheus alerting rules. Each `manual` annotation names a section of the manual, which is in
# conf/docs of the source tree and in docs of an installation.
# ironkeeper_alert has the verdicts of the server's own health checks, as on its status page.
# A sample stands until the next scrape, up to 60 s later, so only a longer `for` filters it out.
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
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperFrequentRestarts
        expr: changes(ironkeeper_start_time_seconds[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: The server has restarted more than 3 times in 15 minutes. See the log
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperDiskStalled
        expr: ironkeeper_alert{check="disk_stalled"} == 1
        labels: {severity: warning}
        annotations:
          summary: The server is waiting for its disk
          manual: reference/monitoring.md#stalled-disks
      - alert: IronKeeperRecovering
        expr: ironkeeper_alert{check="recovering"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A recovery has not finished. The status page gives the reason
          manual: reference/recovery.md#recovering-members
      - alert: IronKeeperNoLeader
        # A server that waits for its disk gives no verdict. The second part is for when all do.
        expr: ironkeeper_alert{check="no_leader"} == 1
          and ignoring (check) without_leader_seconds > 30
          or on (job, namespace) min by (job, namespace) (without_leader_seconds) > 30
        labels: {severity: critical}
        annotations:
          summary: There is no leader, so clients are waiting
          manual: guide/runbooks.md#there-is-no-quorum
      - alert: IronKeeperUnavailable
        # Counts seconds, because servers that keep exiting are ready for a moment after each start.
        # A member without this metric, such as a Java server, counts as ready while it is up.
        # The second part is for a standalone server, which is ready until a write makes it exit.
        # It counts every restart of a release that does not tell which were planned.
        expr: sum_over_time((1 - max by (job, namespace)
          (ironkeeper_ready or up{job=~".*(zookeeper|ironkeeper).*"}))[2m:1s]) > 60
          or min by (job, namespace) (changes(ironkeeper_unplanned_start_time_seconds[10m])
          or changes(ironkeeper_start_time_seconds[10m])) > 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No server is ready for clients, or all keep exiting. See the servers' logs
          manual: guide/runbooks.md#no-server-is-ready
      - alert: IronKeeperWritesRefused
        expr: ironkeeper_alert{check="writes_refused"} == 1
        labels: {severity: critical}
        annotations:
          summary: Memory is full, so writes fail. Run ironkeeper du / --sort memory
          manual: guide/runbooks.md#memory-is-full
      - alert: IronKeeperCertificateExpired
        expr: ironkeeper_alert{check="certificate_expired"} == 1
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: The server's certificate has expired, so clients or peers cannot connect
          manual: guide/secure.md#renew-the-certificates
      - alert: IronKeeperLaterDataIgnored
        expr: ironkeeper_alert{check="later_data_ignored"} == 1
        labels: {severity: critical}
        annotations:
          summary: The ensemble may serve old data after a failback. Run ironkeeper member list
          manual: reference/second-site.md#after-later-data-ignored-or-writes-discarded
      - alert: IronKeeperWritesDiscarded
        expr: ironkeeper_alert{check="writes_discarded"} == 1
        labels: {severity: critical}
        annotations:
          summary: A failback has discarded the writes of an outage. Run ironkeeper member list
          manual: reference/second-site.md#after-later-data-ignored-or-writes-discarded
      - alert: IronKeeperVoterUnreachable
        expr: ironkeeper_alert{check="voter_unreachable"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The server cannot reach another voter. Run ironkeeper member list
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperQuorumPortBlocked
        expr: ironkeeper_alert{check="quorum_port_blocked"} == 1
        labels: {severity: warning}
        annotations:
          summary: A firewall keeps another voter from leading. Run ironkeeper member list
          manual: reference/monitoring.md#blocked-quorum-ports
      - alert: IronKeeperClientPortClosed
        expr: ironkeeper_alert{check="client_port_closed"} == 1
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: The server cannot bind the client port in its server line. See the log
          manual: reference/troubleshooting.md#dynamic-reconfiguration
      - alert: IronKeeperFrequentElections
        expr: increase(election_time_count[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: The server has lost its leader more than 5 times in 15 minutes
          manual: reference/failover.md#failure-detection
      - alert: IronKeeperDataDiskLow
        expr: ironkeeper_alert{check="data_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space or inodes are low in dataDir
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperLogDiskLow
        expr: ironkeeper_alert{check="log_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space or inodes are low in dataLogDir
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperMemoryLow
        expr: ironkeeper_alert{check="memory_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Memory is nearly full. Run ironkeeper du / --sort memory
          manual: guide/runbooks.md#memory-is-full
      - alert: IronKeeperSnapshotFailed
        expr: ironkeeper_alert{check="snapshot_failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: The latest snapshot failed. See the log
          manual: reference/troubleshooting.md#disk-space-and-latency
      - alert: IronKeeperBackupBehind
        # The range outlasts a restart of all members, which forget a backup that has stopped.
        expr: time() - max by (job, namespace, directory)
          (last_over_time(ironkeeper_backup_deadline_seconds[7d])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The backup has stopped or fallen behind. See its log
          manual: guide/back-up.md#monitor-the-backup
      - alert: IronKeeperBackupGap
        expr: time() - max by (job, namespace, directory) (ironkeeper_backup_gap_time_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: The backup has a new gap, whose writes cannot be restored. See its log
          manual: guide/back-up.md#monitor-the-backup
      - alert: IronKeeperSlowFsync
        expr: ironkeeper_alert{check="slow_fsync"} == 1
        labels: {severity: warning}
        annotations:
          summary: An fsync took longer than fsync.warningthresholdms
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperDigestMismatch
        expr: increase(digest_mismatches_count[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A transaction's digest has not matched this server's data
          manual: reference/recovery.md#limits
      - alert: IronKeeperSetAsideFiles
        expr: set_aside_bytes > 1e9
        labels: {severity: info}
        annotations:
          summary: Set-aside files use more than 1 GB
          manual: reference/recovery.md#set-aside-files
      - alert: IronKeeperFollowerLag
        expr: ironkeeper_alert{check="follower_lag"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A follower is far behind this leader
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperClientsRefused
        expr: increase(refused_clients_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Client connections were rejected. The key label names the limit
          manual: reference/troubleshooting.md#clients
      - alert: IronKeeperCertificateRenewalFailed
        expr: ironkeeper_alert{check="certificate_renewal_failed"} == 1
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: A changed keystore or truststore does not work. Run ironkeeper member list
          manual: reference/tls.md#certificate-rotation
      - alert: IronKeeperCertificateExpires
        expr: ironkeeper_alert{check="certificate_expires"} == 1
        labels: {severity: warning}
        annotations:
          summary: A certificate expires soon. The status page names it
          manual: guide/secure.md#renew-the-certificates
      - alert: IronKeeperSequenceNumbersLow
        expr: ironkeeper_alert{check="sequence_numbers_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: A znode is running out of sequence numbers. Delete and recreate it
          manual: reference/monitoring.md#alerts
      - alert: IronKeeperChildListLarge
        expr: ironkeeper_alert{check="child_list_large"} == 1
        labels: {severity: warning}
        annotations:
          summary: A child list is near jute.maxbuffer. Run ironkeeper du /
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperForwarderMissing
        expr: ironkeeper_alert{check="forwarder_missing"} == 1
        labels: {severity: warning}
        annotations:
          summary: The next restart would run Java. Run ironkeeper migrate again
          manual: reference/migration.md#the-forwarder
      - alert: IronKeeperSnapshotsNotPurged
        expr: ironkeeper_alert{check="snapshots_not_purged"} == 1
        labels: {severity: info}
        annotations:
          summary: Old snapshots accumulate. Set autopurge.purgeInterval
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperZxidRollover
        expr: zxids_left < 1e8
        labels: {severity: info}
        annotations:
          summary: A zxid rollover will force a change of leader
          manual: reference/membership.md#transfer-leadership
