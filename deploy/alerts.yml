# Prometheus alerting rules; load them with rule_files: [alerts.yml]. They expect the job "lsnode"
# to scrape /metrics at each node's --http address, at least once a minute.
groups:
  - name: lsnode
    rules:
      # This rule covers the problems of every kind. The other rules add urgency, details and early warnings.
      - alert: LsnodeProblem
        expr: lsnode_problems > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a problem of kind {{ $labels.kind }}"
          description: "Run lsnode health --cluster on that node to see the problem and its remedy."

      - alert: LsnodeDown
        expr: up{job="lsnode"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "lsnode on {{ $labels.instance }} does not respond"
          description: "The cluster stays available while a majority of the voters is up. Check the service's log."

      # The first part names the cluster. The second also works if service discovery has dropped all targets.
      - alert: LsnodeAllDown
        expr: >-
          (group by (cluster) (last_over_time(lsnode_info[1d]) and on (instance) up{job="lsnode"} == 0)
          unless group by (cluster) (lsnode_info))
          or on () absent(lsnode_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} responds"
          description: "Nothing is replicated or archived. Start the nodes, or if all hosts are lost, recover from the archive."

      # The delay spans two scrapes, because one can fall into a switchover.
      - alert: LsnodeNoPrimary
        expr: >-
          max by (cluster) (lsnode_has_primary * on (instance) group_left (cluster) lsnode_info) == 0
          or max by (cluster) (lsnode_role{role="candidate"} * on (instance) group_left (cluster) lsnode_info) == 1
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no primary; writes are unavailable"
          description: "Too few voters are up to elect a primary, or they cannot reach each other. Run lsnode status on each node. If the majority is permanently lost, run lsnode recover on a surviving node."

      # Nodes are scraped at different times, and a removed target keeps its last values. A node therefore counts only
      # if it held the lease of one epoch in scrapes both before and after the instant one minute ago.
      - alert: LsnodeTwoPrimaries
        expr: >-
          count by (cluster) (lsnode_info
          and on (instance) lsnode_role{role="primary"} == 1
          and on (instance) min_over_time(lsnode_lease_remaining_seconds[1m]) > 0
          and on (instance) lsnode_lease_remaining_seconds offset 1m > 0
          and on (instance) lsnode_epoch == lsnode_epoch offset 1m) > 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of cluster {{ $labels.cluster }} report that they are writable"
          description: "This should never happen. Preserve the data directories, and compare the nodes with lsnode verify."

      - alert: LsnodeTwoClusters
        expr: lsnode_problems{kind="cluster"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met another cluster with the same token"
          description: "Both may accept writes. Run lsnode status on that node to see the other cluster's address and the remedy."

      - alert: LsnodeOneMoreFailureStopsWriting
        expr: lsnode_hosts_may_fail == 0 and on (instance) (lsnode_nodes{voter="true",alive="false"} > 0 or lsnode_problems{kind="network"} > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that one more voter failure will stop all writes"
          description: "A voter is down, or cannot connect to another. Run lsnode status on that node for the remedy."

      - alert: LsnodeFailoverPaused
        expr: max by (cluster) (lsnode_problems{kind="pause"} * on (instance) group_left (cluster) lsnode_info) > 0
        labels: {severity: warning}
        annotations:
          summary: "Failover of cluster {{ $labels.cluster }} has been paused for over an hour"
          description: "If the primary fails, no node takes over. Run lsnode resume."

      - alert: LsnodeApplicationDown
        expr: lsnode_application_up == 0 or lsnode_application_failures >= 3
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The --{{ $labels.process }} process on {{ $labels.instance }} is down or keeps exiting"
          description: "Run lsnode status on that node to see the last failure, and check the service's log for the process's output."

      # A renewal begins when a third of the lifetime is left. LsnodeProblem reports its failure at a quarter,
      # and this rule at a sixth, but at most ten days before the end.
      - alert: LsnodeCertificateExpiring
        expr: >-
          min by (cluster, name) ((lsnode_certificate_expiry_timestamp_seconds - time()
          < (lsnode_certificate_expiry_timestamp_seconds - lsnode_certificate_start_timestamp_seconds) / 6 < 10 * 86400)
          * on (instance) group_left (cluster) lsnode_info)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.name }} is not renewed, and expires in {{ $value | humanizeDuration }}"
          description: "Browsers will then reject the site. Run lsnode health --cluster to see the cause and its remedy."

      - alert: LsnodeDatabaseNotServed
        expr: max by (instance, database) (lsnode_database_state{state=~"primary|streaming"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is neither primary nor streaming"
          description: "Run lsnode status on that node to see the state and the reason."

      - alert: LsnodeDatabaseError
        expr: lsnode_database_error == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} has an error"
          description: "Run lsnode status on that node to see the cause, such as a full disk."

      - alert: LsnodeDiskAlmostFull
        expr: lsnode_disk_free_bytes < 0.05 * lsnode_disk_size_bytes
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B are left on the disk of {{ $labels.path }} on {{ $labels.instance }}"
          description: "When the disk is full, the application's commits fail on that host, and a follower stalls. Free some space; no restart is needed."

      - alert: LsnodeDiskFailing
        expr: lsnode_disk_failing == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "Nothing can be written to the disk of {{ $labels.path }} on {{ $labels.instance }}"
          description: "The disk is read-only, failing or hung. Check lsnode status on that node and the kernel log. Another node takes over as primary if possible. Repair or replace the disk, and restart lsnode."

      - alert: LsnodeLag
        expr: lsnode_lag_seconds > 10 and on (instance, database) lsnode_database_state{state="primary"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "The node's network or disk cannot keep up, or the node is disconnected from the primary."

      - alert: LsnodeFailover
        expr: increase(lsnode_failovers_total[5m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has become primary in a failover"
          description: "Run lsnode history, and investigate why the previous primary failed."

      # The limit lies between three and four, because increase extrapolates.
      - alert: LsnodeUnstable
        expr: sum by (cluster) (increase(lsnode_failovers_total[30m]) * on (instance) group_left (cluster) lsnode_info) > 3.5
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has had {{ $value | printf \"%.0f\" }} failovers in half an hour"
          description: "Hosts that stall or a network that loses packets make nodes miss their lease. lsnode status shows the timing level: unless it is fixed, it rises automatically up to wan."

      - alert: LsnodeQuarantine
        expr: lsnode_quarantine_commits > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} commits of {{ $labels.database }} are in quarantine on {{ $labels.instance }}"
          description: "A failed primary committed them but did not replicate them. Run lsnode quarantine list, then show, export or drop."

      - alert: LsnodeDamage
        expr: increase(lsnode_damaged_pages_total[1h]) > 0 or lsnode_unrepaired_pages > 0
        labels: {severity: critical}
        annotations:
          summary: "Damaged pages were found in {{ $labels.database }} on {{ $labels.instance }}"
          description: "lsnode repairs them from another node if possible. The disk may be failing; run lsnode verify --deep."

      - alert: LsnodeChecksumMismatch
        expr: increase(lsnode_checksum_mismatches_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The replica of {{ $labels.database }} on {{ $labels.instance }} did not match its checksum"
          description: "lsnode repairs it from the primary. Either another process writes to the file, or the memory or disk is failing."

      - alert: LsnodeNoGuard
        expr: lsnode_guard_alive == 0 unless on (instance) lsnode_role{role="witness"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "lsnode on {{ $labels.instance }} has no guard"
          description: "If lsnode dies while the host stays up, applications may continue to make commits that are never replicated. Run lsnode status to see why there is no guard."

      - alert: LsnodeArchiveFailing
        expr: max by (instance) (lsnode_archive_state{state="failing"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to the archive, or cannot confirm that it is restorable"
          description: "Commits continue and are retained in the log. Run lsnode status to see the store's error or the problem with the archive."

      - alert: LsnodeArchiveUnknown
        expr: lsnode_archive_state{state="unknown"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no evidence that the archive is being written"
          description: "Run lsnode status on that node to see the reason. It may be unable to read the store or to reach the primary."

      - alert: LsnodeArchiveNotExpiring
        expr: lsnode_archive_expiry_blocked == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} reports that old archive objects are not being deleted"
          description: "Restores work, but the archive grows. Run lsnode status to see the reason."

      # The delay allows for changing a setting one node at a time.
      - alert: LsnodeSettingDiffers
        expr: max by (cluster, setting, node) (lsnode_setting_differs * on (instance) group_left (cluster) lsnode_info) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "--{{ $labels.setting }} differs on node {{ $labels.node }} of cluster {{ $labels.cluster }}"
          description: "The cluster may behave differently after a failover. Use the same value on all nodes."

      # The archive is verified once a day, even if nothing is written.
      - alert: LsnodeArchiveUnproven
        expr: time() - lsnode_archive_proven_timestamp_seconds > 2 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.database }} has not passed a completeness check for {{ $value | humanizeDuration }}"
          description: "The primary checks at least once a day. Run lsnode status on the primary to see the cause."

      # The threshold is twice --archive-test-interval, plus one day.
      - alert: LsnodeArchiveUntested
        expr: time() - lsnode_archive_tested_timestamp_seconds > 15 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last successful test restore of {{ $labels.database }} was {{ $value | humanizeDuration }} ago"
          description: "Check the primary's log for the cause. Run lsnode archive test to test now; a large archive may need a higher --archive-test-rate."

      - alert: LsnodeArchiveBehind
        expr: lsnode_archive_backlog_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The oldest unarchived commit of {{ $labels.database }} is {{ $value | humanizeDuration }} old"
          description: "If all nodes were lost now, a restore would lack the commits of that period. The store is slow or unreachable."

      - alert: LsnodeArchivePlaceBehind
        expr: lsnode_archive_place_backlog_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Archive destination {{ $labels.place }} is {{ $value | humanizeDuration }} behind for {{ $labels.database }}"
          description: "One archive destination is slow or unreachable. Until it catches up, recent commits can be restored only from the other destinations."

      - alert: LsnodeSinkStalled
        expr: lsnode_changes_waiting_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Changes of {{ $labels.database }} have not reached sink {{ $labels.receiver }} for {{ $value | humanizeDuration }}"
          description: "The sink is failing, or delivery is paused to protect excluded values. Run lsnode status on the primary to see the reason."

      - alert: LsnodeLogDroppedEarly
        expr: increase(lsnode_log_early_dropped_commits_total[1h]) > 0 unless on (instance) lsnode_archive_state{state="off"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The log on {{ $labels.instance }} reached its size limit and dropped unarchived commits"
          description: "Some points in time cannot be restored. Raise --log-bytes, or find out why the archive is behind."

      - alert: LsnodeWALGrows
        expr: lsnode_wal_bytes > 1e9 and lsnode_wal_kept_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A reader prevents the WAL of {{ $labels.database }} on {{ $labels.instance }} from restarting: {{ $value | humanize1024 }}B"
          description: "An application has a long-running read transaction on that host. End it before the disk fills up."
