# Prometheus alerting rules. Each `manual` annotation names a section of the manual, which is in
# conf/docs of the source tree and in docs of an installation. The manual's page on alerts is
# generated from the annotations.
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
          description: >-
            Prometheus has been unable to scrape the server for 2 minutes
          metrics: up
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperFrequentRestarts
        expr: changes(ironkeeper_start_time_seconds[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: The server has restarted more than 3 times in 15 minutes. See the log
          description: >-
            Prometheus has seen more than 3 restarts in 15 minutes
          metrics: ironkeeper_start_time_seconds
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperDiskStalled
        expr: ironkeeper_alert{check="disk_stalled"} == 1
        labels: {severity: warning}
        annotations:
          summary: The server is waiting for its disk
          description: >-
            A call to the disk has taken 10 s, and the server is still waiting for it
          manual: reference/monitoring.md#stalled-disks
      - alert: IronKeeperRecovering
        expr: ironkeeper_alert{check="recovering"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A recovery has not finished. The status page gives the reason
          description: >-
            For 5 minutes, the server has been waiting to replace incomplete data with the leader's,
            or has logged "No intact quorum"
          manual: reference/recovery.md#recovering-members
      - alert: IronKeeperNoLeader
        # A server that waits for its disk gives no verdict. The second part is for when all do.
        expr: ironkeeper_alert{check="no_leader"} == 1
          and ignoring (check) without_leader_seconds > 30
          or on (job, namespace) min by (job, namespace) (without_leader_seconds) > 30
        labels: {severity: critical}
        annotations:
          summary: There is no leader, so clients are waiting
          description: >-
            A server has had no leader for 30 s, so it serves no clients. The alert does not fire
            while a server is still copying the data from a leader
          metrics: without_leader_seconds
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
          description: >-
            No server has been ready for clients during most of the last 2 minutes, and that has
            lasted a minute. Typical causes are a lost quorum, stalled disks or a connection limit.
            The alert also fires if every server has restarted more than 3 times in 10 minutes
            without a clean stop, as with a full disk
          metrics: ironkeeper_ready, ironkeeper_unplanned_start_time_seconds
          manual: guide/runbooks.md#no-server-is-ready
      - alert: IronKeeperWritesRefused
        expr: ironkeeper_alert{check="writes_refused"} == 1
        labels: {severity: critical}
        annotations:
          summary: Memory is full, so writes fail. Run ironkeeper du / --sort memory
          description: >-
            The leader has refused a write at its memory limit in the last 10 minutes, and its
            memory is still low
          manual: guide/runbooks.md#memory-is-full
      - alert: IronKeeperCertificateExpired
        expr: ironkeeper_alert{check="certificate_expired"} == 1
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: The server's certificate has expired, so clients or peers cannot connect
          description: >-
            The certificate that the server presents to clients or peers has expired, or an
            intermediate CA in its chain has expired and is not in the truststore
          metrics: certificate_end_timestamp_seconds
          manual: guide/secure.md#renew-the-certificates
      - alert: IronKeeperLaterDataIgnored
        expr: ironkeeper_alert{check="later_data_ignored"} == 1
        labels: {severity: critical}
        annotations:
          summary: The ensemble may serve old data after a failback. Run ironkeeper member list
          description: >-
            Servers have returned from an outage with old data, and the ensemble ignores a member
            that has newer writes
          manual: reference/second-site.md#after-later-data-ignored-or-writes-discarded
      - alert: IronKeeperWritesDiscarded
        expr: ironkeeper_alert{check="writes_discarded"} == 1
        labels: {severity: critical}
        annotations:
          summary: A failback has discarded the writes of an outage. Run ironkeeper member list
          description: >-
            Servers have returned from an outage with old data, and a member has replaced its newer
            writes with that data. The member has kept a copy of those writes
          manual: reference/second-site.md#after-later-data-ignored-or-writes-discarded
      - alert: IronKeeperVoterUnreachable
        expr: ironkeeper_alert{check="voter_unreachable"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The server cannot reach another voter. Run ironkeeper member list
          description: >-
            The server has been unable to reach another voter for 5 minutes. The label "key" of
            unreachable_voters_by_reason gives the cause. The cause hangs_up means that the other
            voter rejects this server, or cannot connect back to it
          metrics: unreachable_voters, unreachable_voters_by_reason
          manual: guide/runbooks.md#a-server-is-down
      - alert: IronKeeperQuorumPortBlocked
        expr: ironkeeper_alert{check="quorum_port_blocked"} == 1
        labels: {severity: warning}
        annotations:
          summary: A firewall keeps another voter from leading. Run ironkeeper member list
          description: >-
            The server cannot connect to the quorum port of a follower
          manual: reference/monitoring.md#blocked-quorum-ports
      - alert: IronKeeperClientPortClosed
        expr: ironkeeper_alert{check="client_port_closed"} == 1
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: The server cannot bind the client port in its server line. See the log
          description: >-
            For 90 s, the server has been unable to bind the client port that a reconfiguration gave
            it
          manual: reference/troubleshooting.md#dynamic-reconfiguration
      - alert: IronKeeperFrequentElections
        expr: increase(election_time_count[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: The server has lost its leader more than 5 times in 15 minutes
          description: >-
            There were more than 5 elections in 15 minutes
          metrics: election_time_count
          manual: reference/failover.md#failure-detection
      - alert: IronKeeperDataDiskLow
        expr: ironkeeper_alert{check="data_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space or inodes are low in dataDir
          description: >-
            Less than 512 MB is free in dataDir, or both fewer than 10,000 and less than 10% of its
            inodes
          metrics: data_dir_free_bytes
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperLogDiskLow
        expr: ironkeeper_alert{check="log_disk_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Disk space or inodes are low in dataLogDir
          description: >-
            Less than 512 MB is free in dataLogDir, or both fewer than 10,000 and less than 10% of
            its inodes
          metrics: log_dir_free_bytes
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperMemoryLow
        expr: ironkeeper_alert{check="memory_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: Memory is nearly full. Run ironkeeper du / --sort memory
          description: >-
            The znodes have reached 80% of the size at which writes fail, or the server uses 7/8 of
            its memory limit. The label "key" of memory_used_bytes shows what takes the memory
          metrics: memory_used_bytes, memory_limit_bytes
          manual: guide/runbooks.md#memory-is-full
      - alert: IronKeeperSnapshotFailed
        expr: ironkeeper_alert{check="snapshot_failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: The latest snapshot failed. See the log
          description: >-
            The latest snapshot failed
          metrics: failed_snapshots
          manual: reference/troubleshooting.md#disk-space-and-latency
      - alert: IronKeeperSessionKeyNotSaved
        expr: ironkeeper_alert{check="session_key_not_saved"} == 1
        labels: {severity: warning}
        annotations:
          summary: The server cannot save the session key. See the log
          description: >-
            The server could not write the session key, which protects sessions from takeover, to
            its disk
          manual: reference/session-secrets.md#if-a-server-cannot-save-the-key
      - alert: IronKeeperBackupBehind
        # The range outlasts a restart of all members, which forget a backup that has stopped.
        expr: time() - max by (job, namespace, directory)
          (last_over_time(ironkeeper_backup_deadline_seconds[7d])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The backup has stopped or fallen behind. See its log
          description: >-
            For 2 minutes, a backup has been further behind the ensemble than its option
            --alert-after allows. The label "directory" names the backup
          metrics: ironkeeper_backup_deadline_seconds, ironkeeper_backup_time_seconds
          manual: guide/back-up.md#monitor-the-backup
      - alert: IronKeeperBackupGap
        expr: time() - max by (job, namespace, directory) (ironkeeper_backup_gap_time_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: The backup has a new gap, whose writes cannot be restored. See its log
          description: >-
            In the last hour, a backup has missed some transactions, so some points in time cannot
            be restored
          metrics: ironkeeper_backup_gap_time_seconds
          manual: guide/back-up.md#monitor-the-backup
      - alert: IronKeeperSlowFsync
        expr: ironkeeper_alert{check="slow_fsync"} == 1
        labels: {severity: warning}
        annotations:
          summary: An fsync took longer than fsync.warningthresholdms
          description: >-
            In the last 10 minutes, an fsync of the transaction log took longer than
            fsync.warningthresholdms
          metrics: slow_fsyncs_total
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperDigestMismatch
        # The second name is that of metricsProvider.series=3.10.
        expr: increase(digest_mismatches_count[10m]) > 0
          or increase(digest_mismatches_count_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A transaction's digest has not matched this server's data
          description: >-
            In the last 10 minutes, a checksum has shown that the server's data may differ from the
            leader's
          metrics: digest_mismatches_count, digest_mismatches_count_total
          manual: reference/recovery.md#a-digest-does-not-match
      - alert: IronKeeperSetAsideFiles
        expr: set_aside_bytes > 1e9
        labels: {severity: info}
        annotations:
          summary: Set-aside files use more than 1 GB
          description: >-
            The old data that the server has kept from before a resync or a restore (its set-aside
            files) takes more than 1 GB
          metrics: set_aside_bytes
          manual: reference/recovery.md#set-aside-files
      - alert: IronKeeperFollowerLag
        expr: ironkeeper_alert{check="follower_lag"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A follower is far behind this leader
          description: >-
            A follower has been more than 100,000 transactions behind for 2 minutes
          metrics: max_follower_lag
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperClientsRefused
        expr: increase(refused_clients_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Client connections were rejected. The key label names the limit
          description: >-
            Client connections were rejected in the last 10 minutes. The key label names the limit,
            and the log names the address that is the likely cause
          metrics: refused_clients_total
          manual: reference/troubleshooting.md#clients
      - alert: IronKeeperCertificateRenewalFailed
        expr: ironkeeper_alert{check="certificate_renewal_failed"} == 1
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: A changed keystore or truststore does not work. Run ironkeeper member list
          description: >-
            A keystore or truststore has changed, and the new file does not work
          manual: reference/tls.md#certificate-rotation
      - alert: IronKeeperCertificateExpires
        expr: ironkeeper_alert{check="certificate_expires"} == 1
        labels: {severity: warning}
        annotations:
          summary: A certificate expires soon. The status page names it
          description: >-
            A certificate in a chain that the server has loaded expires within 30 days, and has less
            than a quarter of its lifetime left. The key label of the metric names its keystore
            setting
          metrics: certificate_end_timestamp_seconds
          manual: guide/secure.md#renew-the-certificates
      - alert: IronKeeperSequenceNumbersLow
        expr: ironkeeper_alert{check="sequence_numbers_low"} == 1
        labels: {severity: warning}
        annotations:
          summary: A znode is running out of sequence numbers
          description: >-
            A znode has used 80% of its sequence numbers. The log names it
          metrics: max_sequence_number
          manual: reference/limits.md#sequence-numbers
      - alert: IronKeeperChildListLarge
        expr: ironkeeper_alert{check="child_list_large"} == 1
        labels: {severity: warning}
        annotations:
          summary: A child list is near jute.maxbuffer. Run ironkeeper du /
          description: >-
            A child list is near the server's jute.maxbuffer, beyond which clients cannot list it
          metrics: max_child_list_bytes
          manual: guide/runbooks.md#requests-are-slow
      - alert: IronKeeperForwarderMissing
        expr: ironkeeper_alert{check="forwarder_missing"} == 1
        labels: {severity: warning}
        annotations:
          summary: The next restart would run Java. Run ironkeeper migrate again
          description: >-
            Java's launch script has been replaced since the migration, so the next start would run
            Java instead of IronKeeper
          manual: reference/migration.md#the-forwarder
      - alert: IronKeeperSnapshotsNotPurged
        expr: ironkeeper_alert{check="snapshots_not_purged"} == 1
        labels: {severity: info}
        annotations:
          summary: Old snapshots accumulate. Set autopurge.purgeInterval
          description: >-
            There are more than 20 snapshots, and autopurge.purgeInterval is not set
          metrics: snapshot_files
          manual: guide/runbooks.md#a-disk-is-full
      - alert: IronKeeperZxidRollover
        expr: zxids_left < 1e8
        labels: {severity: info}
        annotations:
          summary: A zxid rollover will force a change of leader
          description: >-
            Fewer than 100 million transactions are left before a zxid rollover forces a change of
            leader
          metrics: zxids_left
          manual: reference/membership.md#transfer-leadership
