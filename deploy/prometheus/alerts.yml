# Alerts for Locus. docs/operations/runbook.md says what to do about each.
# The expressions keep all labels but instance, so that one Prometheus can watch several clusters, by job or by a label.
groups:
  - name: locus
    rules:
      - alert: LocusNodeDown
        expr: up{job=~"locus.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: LocusNodeMissing
        # Service discovery removes a pod that has no address, so its series "up" ends instead of becoming 0.
        expr: max without (instance) (locus_driver_nodes_silent) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of the cluster send no heartbeats: locus node list"
      - alert: LocusClusterAbsent
        # The first part finds one of several clusters for a day; the second fires as long as there is none at all.
        expr: |
          (count without (instance) (count_over_time(up{job=~"locus.*"}[1d])) unless count without (instance) (up{job=~"locus.*"}))
          or on () absent(up{job=~"locus.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no node of the cluster, so no other alert can fire"
      - alert: LocusNodeNotReady
        expr: locus_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes no part in its cluster; its /readyz says why"
      - alert: LocusNoDriver
        expr: sum without (instance) (locus_driver) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node runs the placement driver: nothing is moved or repaired, and no keyspace can be created"
      - alert: LocusRangesUnavailable
        expr: max without (instance) (locus_driver_ranges_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} ranges have no leaseholder and take no requests"
      - alert: LocusReplicasLeaderless
        expr: locus_replicas_leaderless > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} know no leader"
      - alert: LocusRangesUnderreplicated
        expr: max without (instance) (locus_driver_ranges_underreplicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} ranges have too few replicas"
      - alert: LocusZoneLossNotSurvived
        expr: max without (instance) (locus_driver_ranges_exposed_to_zone) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one zone would stop {{ $value }} ranges"
      - alert: LocusRegionLossNotSurvived
        expr: max without (instance) (locus_driver_ranges_exposed_to_region) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one region would stop {{ $value }} ranges"
      - alert: LocusStrictKeyspace
        expr: max without (instance) (locus_driver_strict_keyspaces_unsatisfied) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} strict keyspaces lack a node or have replicas outside; locus status names them"
      - alert: LocusDiskNearlyFull
        expr: locus_disk_nearly_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: ranges with a replica there take no puts"
      - alert: LocusDiskFillsUp
        expr: |
          predict_linear(locus_disk_available_bytes[6h], 24 * 3600) < locus_disk_min_free_bytes
          and locus_disk_available_bytes < 3 * locus_disk_min_free_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be nearly full within a day"
      - alert: LocusClockOff
        expr: locus_clock_off == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong or not confirmed by another node: it leads no range"
      - alert: LocusClockDrifts
        expr: abs(locus_clock_offset_seconds) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} from the others; at 250ms the node leads no range"
      - alert: LocusTimestampsAhead
        expr: locus_timestamps_ahead_seconds > 0 and locus_clock_off == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The timestamps of {{ $labels.instance }} are {{ $value | humanizeDuration }} ahead: no record expires, and no task is due"
      - alert: LocusCertificateEnds
        # A short-lived certificate is to be renewed when a third of its life is left.
        expr: |
          (locus_tls_certificate_expires_timestamp_seconds > 0) - time() < 30 * 86400
          unless locus_tls_certificate_expires_timestamp_seconds - time() > locus_tls_certificate_lifetime_seconds / 3
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
      - alert: LocusCertificateEndsSoon
        expr: |
          (locus_tls_certificate_expires_timestamp_seconds > 0) - time() < 3 * 86400
          unless locus_tls_certificate_expires_timestamp_seconds - time() > locus_tls_certificate_lifetime_seconds / 6
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}; then nobody can connect to it{{ else }}has expired: nobody can connect to it{{ end }}"
      - alert: LocusAuthorityEnds
        expr: (locus_tls_authority_expires_timestamp_seconds > 0) - time() < 30 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The CA certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}; then nobody can connect to it{{ else }}has expired: nobody can connect to it{{ end }}"
      - alert: LocusCertificateFilesRefused
        expr: locus_tls_files_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The changed certificate files of {{ $labels.instance }} can't be used; a restart would cut the node off"
      - alert: LocusNodeSlow
        expr: locus_node_slow == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has slow links or a slow disk, and gets no leases: see locus status"
      - alert: LocusStoreStalls
        expr: increase(locus_stall_seconds_total[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was stalled in stage {{ $labels.stage }} for more than 10 s within 10 minutes"
      - alert: LocusWritesSlowed
        expr: locus_write_pressure > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The compactions of {{ $labels.instance }} do not keep up, so all writes are slowed"
      - alert: LocusManyTables
        expr: locus_engine_tables > 0.8 * process_max_fds
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its limit of open files"
      - alert: LocusReplicaDamaged
        # The counter shows damage that was repaired between two scrapes: the disk or the memory is still to be looked at.
        expr: sum without (instance) (locus_replicas_damaged) > 0 or sum without (instance, result) (increase(locus_range_checks_total{result="damaged"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A replica has differed from the majority of its range: locus status, and the nodes' logs"
      - alert: LocusRangesUnclear
        expr: sum without (instance) (locus_ranges_unclear) > 0
        labels: {severity: critical}
        annotations:
          summary: "The replicas of {{ $value }} ranges differ without a majority, and clients may get wrong answers: locus status"
      - alert: LocusRangesUnchecked
        # Three times the default of --check-period.
        expr: max without (instance) (locus_range_check_age_seconds) > 3 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The replicas of a range have not been compared for {{ $value | humanizeDuration }}: locus range check"
      - alert: LocusTransactionsStuck
        expr: sum without (instance) (locus_transactions_old) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Transactions do not end, and requests for their keys time out: locus status"
      - alert: LocusSessionTableFull
        expr: locus_session_table_fullest > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A range on {{ $labels.instance }} has room for few more results of writes; at 100% it refuses writes"
      - alert: LocusJobStuck
        expr: sum without (instance) (locus_jobs_stuck) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs are paused by an error: locus job list"
      - alert: LocusTriggerBehind
        expr: max without (instance) (locus_trigger_lag_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A trigger or a window job is {{ $value | humanizeDuration }} behind: locus job list"
      - alert: LocusSinkBehind
        expr: max without (instance) (locus_sink_lag_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A sink is {{ $value | humanizeDuration }} behind: locus job list"
      - alert: LocusBackupBehind
        # Raise the limit if "backup follow --once" runs from cron. The two minutes bridge a change of the placement driver.
        expr: max without (instance) (max_over_time(locus_driver_backup_age_seconds[2m])) > 600
        labels: {severity: critical}
        annotations:
          summary: "A continuous backup can restore nothing of the last {{ $value | humanizeDuration }}: locus status"
      - alert: LocusJobOrphaned
        expr: sum without (instance) (locus_jobs_orphaned) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} continuous jobs have ended because a keyspace was replaced: locus job list"
      - alert: LocusTriggerPaused
        expr: sum without (instance) (locus_triggers_paused) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} triggers, window jobs or sinks are paused: locus job list"
      - alert: LocusTasksDead
        expr: sum without (instance) (locus_tasks_dead) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} tasks or messages have failed too often, and have not run: locus task list --dead"
      - alert: LocusQueueStalled
        # A queue moves with its lease. Queues beyond the 100 that a node names have no labels.
        expr: max without (instance) (locus_queue_oldest_ready_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A job of the queue {{ $labels.queue }} has waited for {{ $value | humanizeDuration }}: locus queue list"
      - alert: LocusQueueDeep
        expr: max without (instance, state) (locus_queue_jobs{state="ready"}) > 50000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} has {{ $value }} ready jobs: locus queue list"
      - alert: LocusQueueDeadLetters
        expr: max without (instance) (locus_queue_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} has {{ $value }} dead letters: locus queue dead"
      - alert: LocusElections
        expr: sum without (instance) (increase(locus_elections_total[15m])) > 3 * max without (instance) (locus_driver_ranges)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Ranges keep changing their leaders: the machines are overloaded, or the network is bad"
      - alert: LocusSlowDisk
        expr: histogram_quantile(0.99, rate(locus_append_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred fsyncs on {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}: writes wait for them"
      - alert: LocusUnreadChanges
        expr: locus_limit_fullness{limit="bytes of unread changes"} >= 0.25
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Unread changes use {{ $value | humanizePercentage }} of their budget on {{ $labels.instance }}, and are lost beyond it: locus status"
      - alert: LocusOverMemoryBudget
        expr: locus_limit_fullness{limit="bytes of memory"} > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory budget, and may get killed: locus activity"
      - alert: LocusLimitNearlyReached
        expr: locus_limit_fullness{limit!="bytes of memory"} >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The limit of {{ $labels.limit }} {{ $labels.object }} is {{ $value | humanizePercentage }} used: locus status, locus activity"
      - alert: LocusNodeGetsNoAnswers
        expr: locus_heartbeat_unanswered_seconds > 30 or locus_nodes_cut_off > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets no answers from the placement driver or from another live node: locus status"
