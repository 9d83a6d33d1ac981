# Prometheus alerting rules; load them with rule_files: [alerts.yml]. They expect the job "lsnode"
# to scrape /metrics at each node's --http address.
groups:
  - name: lsnode
    rules:
      - alert: LsnodeDown
        expr: up{job="lsnode"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "lsnode on {{ $labels.instance }} doesn't answer"
          description: "While a majority of the voters is left, the others go on. Look at the log of its service."

      - alert: LsnodeNoPrimary
        expr: (max by (cluster) (lsnode_role{role="primary"} * on (instance) group_left (cluster) lsnode_info)) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} is primary: nothing can be written"
          description: "Either too few voters are alive to elect one, or they can't reach each other: lsnode status on each. If the majority is lost for good: lsnode recover on a survivor."

      - alert: LsnodeTwoPrimaries
        expr: count by (cluster) (lsnode_info and on (instance) lsnode_role{role="primary"} == 1 and on (instance) lsnode_lease_remaining_seconds > 0) > 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of cluster {{ $labels.cluster }} say that they may write"
          description: "This must not be. Keep the data directories, and compare the nodes with lsnode verify."

      - alert: LsnodeOneMoreFailureStopsWriting
        expr: lsnode_hosts_may_fail == 0 and on (instance) lsnode_nodes{voter="true",alive="false"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees so few voters that one more failure stops all writing"
          description: "Bring the dead one back. If it is gone for good take it out with lsnode remove NAME while there is a majority, and let a new one join."

      - alert: LsnodeDatabaseNotServed
        expr: max by (instance, database) (lsnode_database_state{state=~"primary|streaming"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is neither primary nor streaming"
          description: "lsnode status there says which state it is in, and why."

      - alert: LsnodeDatabaseError
        expr: lsnode_database_error == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Something stands in the way of {{ $labels.database }} on {{ $labels.instance }}"
          description: "A full disk, say: lsnode status there has the words."

      - alert: LsnodeDiskAlmostFull
        expr: lsnode_disk_free_bytes < 0.05 * lsnode_disk_size_bytes
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B are left on the disk of {{ $labels.path }} on {{ $labels.instance }}"
          description: "Once it is full, the application's commits fail there, and a follower stands still. Make room; nothing has to be restarted."

      - alert: LsnodeDiskFailing
        expr: lsnode_disk_failing == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "Nothing can be written to the disk of {{ $labels.path }} on {{ $labels.instance }}"
          description: "It is read-only, fails or doesn't answer: lsnode status there says which, and the kernel's log why. Another node is primary, if one can be. Mend or replace the disk, and start lsnode again."

      - alert: LsnodeLag
        expr: lsnode_lag_seconds > 10 and on (instance, database) lsnode_database_state{state="primary"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "The network or the disk there can't keep up, or it has no connection to the primary."

      - alert: LsnodeFailover
        expr: increase(lsnode_role_changes_total{role="primary"}[5m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has become primary"
          description: "Nothing to do if it was planned. Otherwise look why the one before has gone."

      - alert: LsnodeUnstable
        expr: sum(increase(lsnode_role_changes_total{role="primary"}[30m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The primary has changed {{ $value | humanize }} times in half an hour"
          description: "Hosts that stall or a network that loses packets make nodes miss their lease. lsnode status shows the timing level: unless it is fixed, it rises automatically up to wan."

      - alert: LsnodeQuarantine
        expr: lsnode_quarantine_commits > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} commits of {{ $labels.database }} are in quarantine on {{ $labels.instance }}"
          description: "A failed primary had made them and not shipped them: lsnode quarantine list, then show, export or drop."

      - alert: LsnodeDamage
        expr: increase(lsnode_damaged_pages_total[1h]) > 0 or lsnode_unrepaired_pages > 0
        labels: {severity: critical}
        annotations:
          summary: "Pages of {{ $labels.database }} on {{ $labels.instance }} were not what was written"
          description: "They are repaired from another node where that is possible. The disk there may be failing: lsnode verify --deep."

      - alert: LsnodeChecksumMismatch
        expr: increase(lsnode_checksum_mismatches_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The copy of {{ $labels.database }} on {{ $labels.instance }} was not what its checksum says"
          description: "It is repaired from the primary. Something else than lsnode writes that file, or the memory or disk is failing."

      - alert: LsnodeNoGuard
        expr: lsnode_guard_alive == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "lsnode on {{ $labels.instance }} has no guard"
          description: "If lsnode alone dies there, applications may go on writing what is never shipped. The status says why it has none."

      - alert: LsnodeArchiveFailing
        expr: max by (instance) (lsnode_archive_state{state="failing"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't write to the archive, or doesn't know whether it can be restored"
          description: "Commits go on, and wait in the log: lsnode status says what the store has answered, or what is wrong with the archive."

      # The archive is verified once a day, even if nothing is written.
      - alert: LsnodeArchiveUnproven
        expr: time() - lsnode_archive_proven_timestamp_seconds > 2 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "For {{ $value | humanizeDuration }} nobody has seen that {{ $labels.database }} can be restored from the archive"
          description: "The primary looks at least once a day: lsnode status there says what is in the way."

      # The threshold is twice --archive-test-interval, plus one day.
      - alert: LsnodeArchiveUntested
        expr: time() - lsnode_archive_tested_timestamp_seconds > 15 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} was last restored from the archive to try it out {{ $value | humanizeDuration }} ago"
          description: "The log of the primary says why it can't be. lsnode archive test does it now; a large archive may need a higher --archive-test-rate."

      - alert: LsnodeArchiveBehind
        expr: lsnode_archive_backlog_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The oldest commit of {{ $labels.database }} that isn't archived is {{ $value | humanizeDuration }} old"
          description: "Were everything lost now, so much would be missing after a restore. The store is slow or absent."

      - alert: LsnodeArchivePlaceBehind
        expr: lsnode_archive_place_backlog_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.place }} lacks commits of {{ $labels.database }} for {{ $value | humanizeDuration }}"
          description: "One of several places of the archive is slow or away. Until it is back the others are all there is to restore from."

      - alert: LsnodeLogDroppedEarly
        expr: increase(lsnode_log_early_dropped_commits_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} has dropped commits before they were old"
          description: "With an archive, a part of the past can't be restored. Raise --log-bytes, or see why the archive is behind."

      - alert: LsnodeWALGrows
        expr: lsnode_wal_bytes > 1e9 and lsnode_wal_kept_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A reader keeps the WAL of {{ $labels.database }} on {{ $labels.instance }} from restarting: {{ $value | humanize1024 }}B"
          description: "A read transaction of an application is open there all that time: end it before the disk is full."
