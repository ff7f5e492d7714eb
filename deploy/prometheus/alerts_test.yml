# For promtool test rules. Each alert is asked for when it is to fire, and for a neighbour that is well.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: one of three nodes is gone, and has run the driver
    interval: 1m
    input_series:
      - {series: 'up{job="locus", instance="a"}', values: "1 0x20"}
      - {series: 'up{job="locus", instance="b"}', values: "1x20"}
      - {series: 'locus_ready{job="locus", instance="b"}', values: "0x20"}
      - {series: 'locus_ready{job="locus", instance="c"}', values: "1x20"}
      - {series: 'locus_driver{job="locus", instance="b"}', values: "0x20"}
      - {series: 'locus_driver{job="locus", instance="c"}', values: "0x20"}
      - {series: 'locus_replicas_leaderless{job="locus", instance="b"}', values: "2x20"}
      - {series: 'locus_replicas_leaderless{job="locus", instance="c"}', values: "0x20"}
    alert_rule_test:
      - {alertname: LocusNodeDown, eval_time: 1m}
      - alertname: LocusNodeDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus, instance: a}
            exp_annotations: {summary: "a does not answer"}
      - alertname: LocusNodeNotReady
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus, instance: b}
            exp_annotations: {summary: "b takes no part in its cluster; its /readyz says why"}
      - alertname: LocusNoDriver
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: locus}
            exp_annotations: {summary: "No node runs the placement driver: nothing is moved or repaired, and no keyspace can be created"}
      - alertname: LocusReplicasLeaderless
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: locus, instance: b}
            exp_annotations: {summary: "2 replicas on b know no leader"}

  - name: the driver misses replicas; nodes without the driver say 0
    interval: 1m
    input_series:
      - {series: 'locus_driver{job="locus", instance="a"}', values: "1x20"}
      - {series: 'locus_driver{job="locus", instance="b"}', values: "0x20"}
      - {series: 'locus_driver_ranges_unavailable{job="locus", instance="a"}', values: "4x20"}
      - {series: 'locus_driver_ranges_unavailable{job="locus", instance="b"}', values: "0x20"}
      - {series: 'locus_driver_ranges_underreplicated{job="locus", instance="a"}', values: "7x20"}
      - {series: 'locus_driver_ranges_underreplicated{job="locus", instance="b"}', values: "0x20"}
    alert_rule_test:
      - {alertname: LocusNoDriver, eval_time: 20m}
      - alertname: LocusRangesUnavailable
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: locus}
            exp_annotations: {summary: "4 ranges have no leaseholder and take no requests"}
      - {alertname: LocusRangesUnderreplicated, eval_time: 9m}
      - alertname: LocusRangesUnderreplicated
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus}
            exp_annotations: {summary: "7 ranges have too few replicas"}

  - name: replicas are in the wrong places for longer than their moves take
    interval: 1m
    input_series:
      - {series: 'locus_driver_ranges_exposed_to_zone{job="locus", instance="a"}', values: "2x40"}
      - {series: 'locus_driver_ranges_exposed_to_region{job="locus", instance="a"}', values: "2x40"}
      - {series: 'locus_driver_strict_keyspaces_unsatisfied{job="locus", instance="a"}', values: "2x40"}
    alert_rule_test:
      - {alertname: LocusZoneLossNotSurvived, eval_time: 29m}
      - alertname: LocusZoneLossNotSurvived
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus}
            exp_annotations: {summary: "The loss of one zone would stop 2 ranges"}
      - {alertname: LocusRegionLossNotSurvived, eval_time: 29m}
      - alertname: LocusRegionLossNotSurvived
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus}
            exp_annotations: {summary: "The loss of one region would stop 2 ranges"}
      - {alertname: LocusStrictKeyspace, eval_time: 14m}
      - alertname: LocusStrictKeyspace
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus}
            exp_annotations: {summary: "2 strict keyspaces lack a node or have replicas outside; locus status names them"}

  - name: disks, of which one is full, one fills up, and one is as it was
    interval: 1m
    input_series:
      - {series: 'locus_disk_nearly_full{instance="full"}', values: "1x1000"}
      - {series: 'locus_disk_nearly_full{instance="well"}', values: "0x1000"}
      - {series: 'locus_disk_available_bytes{instance="filling"}', values: "4096000000-2048000x1000"} # 2 GB in 1,000 minutes
      - {series: 'locus_disk_available_bytes{instance="well"}', values: "2500000000x1000"}
      - {series: 'locus_disk_min_free_bytes{instance="filling"}', values: "1024000000x1000"}
      - {series: 'locus_disk_min_free_bytes{instance="well"}', values: "1024000000x1000"}
    alert_rule_test:
      - alertname: LocusDiskNearlyFull
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: critical, instance: full}
            exp_annotations: {summary: "The disk of full is nearly full: ranges with a replica there take no puts"}
      - {alertname: LocusDiskFillsUp, eval_time: 400m} # there is still room for a day
      - alertname: LocusDiskFillsUp
        eval_time: 1000m
        exp_alerts:
          - exp_labels: {severity: warning, instance: filling}
            exp_annotations: {summary: "The disk of filling will be nearly full within a day"}

  - name: a slow node
    interval: 1m
    input_series:
      - {series: 'locus_node_slow{instance="a"}', values: "1x10"}
      - {series: 'locus_node_slow{instance="b"}', values: "0x10"}
    alert_rule_test:
      - alertname: LocusNodeSlow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a has slow links or a slow disk, and gets no leases: see locus status"}

  - name: clocks
    interval: 1m
    input_series:
      - {series: 'locus_clock_off{instance="a"}', values: "1x10"}
      - {series: 'locus_clock_off{instance="b"}', values: "0x10"}
      - {series: 'locus_clock_offset_seconds{instance="a"}', values: "-0.125x10"}
      - {series: 'locus_clock_offset_seconds{instance="b"}', values: "0.01x10"}
      - {series: 'locus_timestamps_ahead_seconds{instance="a"}', values: "5x10"}
      - {series: 'locus_timestamps_ahead_seconds{instance="b"}', values: "90x10"}
    alert_rule_test:
      - alertname: LocusTimestampsAhead
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "The timestamps of b are 1m 30s ahead: no record expires, and no task is due"}
      - alertname: LocusClockOff
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The clock of a is wrong or not confirmed by another node: it leads no range"}
      - alertname: LocusClockDrifts
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The clock of a is 125ms from the others; at 250ms the node leads no range"}

  - name: certificates that end after 2, 20 and 40 days, and a node without TLS; the time begins at 0
    interval: 1m
    input_series:
      - {series: 'locus_tls_certificate_expires_timestamp_seconds{instance="soon"}', values: "172800"}
      - {series: 'locus_tls_certificate_expires_timestamp_seconds{instance="later"}', values: "1728000"}
      - {series: 'locus_tls_certificate_expires_timestamp_seconds{instance="well"}', values: "3456000"}
      - {series: 'locus_tls_certificate_expires_timestamp_seconds{instance="without"}', values: "0"}
      - {series: 'locus_tls_authority_expires_timestamp_seconds{instance="soon"}', values: "172800"}
      - {series: 'locus_tls_authority_expires_timestamp_seconds{instance="well"}', values: "3456000"}
      - {series: 'locus_tls_authority_expires_timestamp_seconds{instance="without"}', values: "0"}
      - {series: 'locus_tls_files_refused{instance="soon"}', values: "1x6"}
      - {series: 'locus_tls_files_refused{instance="well"}', values: "1 0x5"}
    alert_rule_test:
      - alertname: LocusCertificateFilesRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: soon}
            exp_annotations: {summary: "The changed certificate files of soon can't be used; a restart would cut the node off"}
      - alertname: LocusAuthorityEnds
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: critical, instance: soon}
            exp_annotations: {summary: "The CA certificate of soon expires in 2d 0h 0m 0s; then nobody can connect to it"}
      - alertname: LocusCertificateEnds
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, instance: soon}
            exp_annotations: {summary: "The certificate of soon expires in 2d 0h 0m 0s"}
          - exp_labels: {severity: warning, instance: later}
            exp_annotations: {summary: "The certificate of later expires in 20d 0h 0m 0s"}
      - alertname: LocusCertificateEndsSoon
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: critical, instance: soon}
            exp_annotations: {summary: "The certificate of soon expires in 2d 0h 0m 0s; then nobody can connect to it"}

  - name: a certificate for 12 hours, which is not renewed
    interval: 10m
    input_series:
      - {series: 'locus_tls_certificate_expires_timestamp_seconds{instance="a"}', values: "43200x80"}
      - {series: 'locus_tls_certificate_lifetime_seconds{instance="a"}', values: "43200x80"}
    alert_rule_test:
      - {alertname: LocusCertificateEnds, eval_time: 7h, exp_alerts: []}
      - {alertname: LocusCertificateEndsSoon, eval_time: 9h, exp_alerts: []}
      - alertname: LocusCertificateEnds
        eval_time: 9h
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The certificate of a expires in 3h 0m 0s"}
      - alertname: LocusCertificateEndsSoon
        eval_time: 11h
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The certificate of a expires in 1h 0m 0s; then nobody can connect to it"}
      - alertname: LocusCertificateEndsSoon
        eval_time: 13h
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The certificate of a has expired: nobody can connect to it"}

  - name: busy nodes
    interval: 1m
    input_series:
      - {series: 'locus_session_table_fullest{instance="a"}', values: "0.9x60"}
      - {series: 'locus_session_table_fullest{instance="b"}', values: "0.3x60"}
      - {series: 'locus_triggers_paused{job="well", instance="a"}', values: "0x60"}
      - {series: 'locus_triggers_paused{job="bad", instance="a"}', values: "2x60"}
      - {series: 'locus_jobs_stuck{job="well", instance="a"}', values: "0x60"}
      - {series: 'locus_jobs_stuck{job="bad", instance="a"}', values: "0x60"}
      - {series: 'locus_jobs_stuck{job="bad", instance="b"}', values: "2x60"}
      - {series: 'locus_trigger_lag_seconds{job="well", instance="a"}', values: "2x60"}
      - {series: 'locus_trigger_lag_seconds{job="bad", instance="a"}', values: "0x60"}
      - {series: 'locus_trigger_lag_seconds{job="bad", instance="b"}', values: "900x60"}
      - {series: 'locus_tasks_dead{job="well", instance="a"}', values: "0x60"}
      - {series: 'locus_tasks_dead{job="bad", instance="a"}', values: "1x60"}
      - {series: 'locus_tasks_dead{job="bad", instance="b"}', values: "2x60"}
      - {series: 'locus_driver_ranges{job="bad", instance="a"}', values: "10x60"}
      - {series: 'locus_driver_ranges{job="well", instance="a"}', values: "10x60"}
      - {series: 'locus_elections_total{job="bad", instance="a"}', values: "0+4x60"}
      - {series: 'locus_elections_total{job="well", instance="a"}', values: "0+1x60"}
      - {series: 'locus_append_duration_seconds_bucket{instance="a", le="0.4096"}', values: "0+90x60"}
      - {series: 'locus_append_duration_seconds_bucket{instance="a", le="0.8192"}', values: "0+100x60"}
      - {series: 'locus_append_duration_seconds_bucket{instance="a", le="+Inf"}', values: "0+100x60"}
      - {series: 'locus_append_duration_seconds_bucket{instance="b", le="0.4096"}', values: "0+100x60"}
      - {series: 'locus_append_duration_seconds_bucket{instance="b", le="+Inf"}', values: "0+100x60"}
    alert_rule_test:
      - alertname: LocusSessionTableFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "A range on a has room for few more results of writes; at 100% it refuses writes"}
      - alertname: LocusJobStuck
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "2 jobs are paused by an error: locus job list"}
      - alertname: LocusTriggerBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "A trigger or a window job is 15m 0s behind: locus job list"}
      - alertname: LocusTriggerPaused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "2 triggers, window jobs or sinks are paused: locus job list"}
      - alertname: LocusTasksDead
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "3 tasks or messages have failed too often, and have not run: locus task list --dead"}
      - alertname: LocusElections
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "Ranges keep changing their leaders: the machines are overloaded, or the network is bad"}
      - alertname: LocusSlowDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "One in a hundred fsyncs on a takes longer than 778.2ms: writes wait for them"}
  - name: transactions do not end
    interval: 1m
    input_series:
      - {series: 'locus_transactions_old{job="stuck", instance="a"}', values: "0 2x5"}
      - {series: 'locus_transactions_old{job="failover", instance="a"}', values: "0 2 0x4"}
    alert_rule_test:
      - alertname: LocusTransactionsStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: stuck}
            exp_annotations: {summary: "Transactions do not end, and requests for their keys time out: locus status"}
  - name: replicas differ, or are not compared
    interval: 1m
    input_series:
      - {series: 'locus_replicas_damaged{job="waits", instance="a"}', values: "0 1x130"}
      - {series: 'locus_replicas_damaged{job="repaired", instance="a"}', values: "0x130"}
      - {series: 'locus_range_checks_total{job="repaired", instance="a", result="damaged"}', values: "0 1x130"}
      - {series: 'locus_range_checks_total{job="well", instance="a", result="damaged"}', values: "0x130"}
      - {series: 'locus_range_checks_total{job="well", instance="a", result="equal"}', values: "0+1x130"}
      - {series: 'locus_ranges_unclear{job="bad", instance="a"}', values: "2x130"}
      - {series: 'locus_ranges_unclear{job="well", instance="a"}', values: "0x130"}
      - {series: 'locus_range_check_age_seconds{job="bad", instance="a"}', values: "345600x130"}
      - {series: 'locus_range_check_age_seconds{job="well", instance="a"}', values: "90000x130"}
    alert_rule_test:
      - {alertname: LocusReplicaDamaged, eval_time: 0m}
      - alertname: LocusReplicaDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: waits}
            exp_annotations: {summary: "A replica has differed from the majority of its range: locus status, and the nodes' logs"}
          - exp_labels: {severity: warning, job: repaired}
            exp_annotations: {summary: "A replica has differed from the majority of its range: locus status, and the nodes' logs"}
      - alertname: LocusReplicaDamaged
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: warning, job: waits}
            exp_annotations: {summary: "A replica has differed from the majority of its range: locus status, and the nodes' logs"}
      - alertname: LocusRangesUnclear
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations: {summary: "The replicas of 2 ranges differ without a majority, and clients may get wrong answers: locus status"}
      - {alertname: LocusRangesUnchecked, eval_time: 59m}
      - alertname: LocusRangesUnchecked
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "The replicas of a range have not been compared for 4d 0h 0m 0s: locus range check"}

  - name: stalls and write pressure
    interval: 1m
    input_series:
      - {series: 'locus_stall_seconds_total{instance="a", stage="log"}', values: 0x10 30x20}
      - {series: 'locus_stall_seconds_total{instance="b", stage="log"}', values: 0x10 2x20}
      - {series: 'locus_write_pressure{instance="a"}', values: 0.7x10}
      - {series: 'locus_write_pressure{instance="b"}', values: 0.3x10}
      - {series: 'locus_engine_tables{instance="a"}', values: 700 900}
      - {series: 'process_max_fds{instance="a"}', values: 1024 1024}
      - {series: 'locus_engine_tables{instance="large"}', values: 90000 90000}
      - {series: 'process_max_fds{instance="large"}', values: 1048576 1048576}
    alert_rule_test:
      - {alertname: LocusManyTables, eval_time: 0m}
      - alertname: LocusManyTables
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a is close to its limit of open files"}
      - alertname: LocusStoreStalls
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, stage: log}
            exp_annotations: {summary: "a was stalled in stage log for more than 10 s within 10 minutes"}
      - {alertname: LocusStoreStalls, eval_time: 25m}
      - {alertname: LocusWritesSlowed, eval_time: 4m}
      - alertname: LocusWritesSlowed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The compactions of a do not keep up, so all writes are slowed"}

  - name: service discovery loses one pod of a cluster, and all pods of another
    interval: 1m
    input_series:
      - {series: 'up{job="locus", instance="a"}', values: 1x10}
      - {series: 'up{job="locus", instance="b"}', values: 1 stale}
      - {series: 'locus_driver_nodes_silent{job="locus", instance="a"}', values: 0 1x9}
      - {series: 'up{job="locus-eu", instance="c"}', values: 1 stale}
    alert_rule_test:
      - {alertname: LocusNodeMissing, eval_time: 2m}
      - alertname: LocusNodeMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: locus}
            exp_annotations: {summary: "1 members of the cluster send no heartbeats: locus node list"}
      - {alertname: LocusClusterAbsent, eval_time: 2m}
      - alertname: LocusClusterAbsent
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: locus-eu}
            exp_annotations: {summary: "Prometheus finds no node of the cluster, so no other alert can fire"}

  - name: no node has ever been discovered
    interval: 1m
    input_series:
      - {series: 'up{job="other", instance="a"}', values: 1x10}
    alert_rule_test:
      - alertname: LocusClusterAbsent
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "Prometheus finds no node of the cluster, so no other alert can fire"}

  - name: a sink delivers nothing, and a restore has ended jobs
    interval: 1m
    input_series:
      - {series: 'locus_sink_lag_seconds{job="bad", instance="a"}', values: 0+60x20}
      - {series: 'locus_sink_lag_seconds{job="well", instance="a"}', values: 45x20}
      - {series: 'locus_jobs_orphaned{job="bad", instance="a"}', values: 2x20}
      - {series: 'locus_jobs_orphaned{job="well", instance="a"}', values: 2 2 0x18}
    alert_rule_test:
      - {alertname: LocusSinkBehind, eval_time: 11m}
      - alertname: LocusSinkBehind
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "A sink is 12m 0s behind: locus job list"}
      - alertname: LocusJobOrphaned
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations: {summary: "2 continuous jobs have ended because a keyspace was replaced: locus job list"}

  - name: a queue has no workers, and its lease moves
    interval: 1m
    input_series:
      - {series: 'locus_queue_oldest_ready_seconds{job="bad", instance="a", queue="mail"}', values: 0+60x12 stale}
      - {series: 'locus_queue_oldest_ready_seconds{job="bad", instance="b", queue="mail"}', values: _x13 780+60x7}
      - {series: 'locus_queue_oldest_ready_seconds{job="well", instance="a", queue="mail"}', values: 30x20}
      - {series: 'locus_queue_jobs{job="bad", instance="a", queue="mail", state="ready"}', values: 60000x20}
      - {series: 'locus_queue_jobs{job="well", instance="a", queue="mail", state="delayed"}', values: 60000x20}
      - {series: 'locus_queue_dead_letters{job="bad", instance="a", queue="mail"}', values: 3x20}
      - {series: 'locus_queue_dead_letters{job="well", instance="a", queue="mail"}', values: 1 1 0x18}
    alert_rule_test:
      - {alertname: LocusQueueStalled, eval_time: 15m}
      - alertname: LocusQueueStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, queue: mail}
            exp_annotations: {summary: "A job of the queue mail has waited for 16m 0s: locus queue list"}
      - alertname: LocusQueueDeep
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, queue: mail}
            exp_annotations: {summary: "The queue mail has 60000 ready jobs: locus queue list"}
      - alertname: LocusQueueDeadLetters
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, queue: mail}
            exp_annotations: {summary: "The queue mail has 3 dead letters: locus queue dead"}

  - name: a limit fills, and a node gets no answers
    interval: 1m
    input_series:
      - {series: 'locus_limit_fullness{job="bad", instance="a", limit="quota bytes", object="shop"}', values: 0.9x10}
      - {series: 'locus_limit_fullness{job="well", instance="a", limit="holds"}', values: 1 1 0.5x8}
      - {series: 'locus_limit_fullness{job="bad", instance="a", limit="bytes of unread changes"}', values: 0.3x10}
      - {series: 'locus_limit_fullness{job="well", instance="a", limit="bytes of unread changes"}', values: 0.2x10}
      - {series: 'locus_limit_fullness{job="bad", instance="a", limit="bytes of memory"}', values: 1.5x10}
      - {series: 'locus_limit_fullness{job="well", instance="a", limit="bytes of memory"}', values: _x4 1.1 stale}
      - {series: 'locus_nodes_cut_off{job="bad", instance="a"}', values: 1x10}
      - {series: 'locus_heartbeat_unanswered_seconds{job="well", instance="a"}', values: 0 40 0x8}
    alert_rule_test:
      - alertname: LocusUnreadChanges
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: a, limit: bytes of unread changes}
            exp_annotations: {summary: "Unread changes use 30% of their budget on a, and are lost beyond it: locus status"}
      - alertname: LocusOverMemoryBudget
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: a, limit: bytes of memory}
            exp_annotations: {summary: "a uses 150% of its memory budget, and may get killed: locus activity"}
      - alertname: LocusLimitNearlyReached
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: a, limit: quota bytes, object: shop}
            exp_annotations: {summary: "The limit of quota bytes shop is 90% used: locus status, locus activity"}
      - alertname: LocusNodeGetsNoAnswers
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: a}
            exp_annotations: {summary: "a gets no answers from the placement driver or from another live node: locus status"}

  - name: a continuous backup stops, the placement driver moves, and an operator removes the position
    interval: 1m
    input_series:
      - {series: 'locus_driver_backup_age_seconds{job="bad", instance="a"}', values: 0+60x15 0x15}
      - {series: 'locus_driver_backup_age_seconds{job="bad", instance="b"}', values: 0x16 1020+60x3 0x10}
      - {series: 'locus_driver_backup_age_seconds{job="well", instance="a"}', values: 7x30}
    alert_rule_test:
      - {alertname: LocusBackupBehind, eval_time: 10m}
      - alertname: LocusBackupBehind
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations: {summary: "A continuous backup can restore nothing of the last 15m 0s: locus status"}
      - {alertname: LocusBackupBehind, eval_time: 23m}
