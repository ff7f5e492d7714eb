package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/compute/subscription"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/ranges/split"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/server/transport"
)

// sample holds everything that the metrics are computed from, at one moment.
type sample struct {
	runner        rangerun.Stats
	store         raftstore.Metrics
	transport     transport.Stats
	framed        int64 // streams
	clockRefusals uint64
	clock         raftstore.ClockState
	ahead         time.Duration // of the timestamps
	replicas      int
	leases        int
	leaderless    int
	splitter      split.Stats
	disk          datadir.DiskState
	diskRefusals  uint64
	slowRequests  uint64
	sessions      float64 // how full the fullest session table is, from 0 to 1
	requests      uint64
	runs          gateway.Stats
	shuffle       shuffle.Stats
	procedures    procedure.Stats
	subscribed    *subscription.Service
	working       int // parts of ranges that functions are running on here
	engineBytes   int64
	logBytes      int64
	ready, driver bool
	expires       time.Time     // the node's certificate
	lifetime      time.Duration // of that, from its beginning to its end
	authority     time.Time     // when the authority of that expires
	refusesFiles  bool          // the files of the certificate have changed and can't be used
	// held are the timestamps that this store keeps beyond the retention window; driverHeld are those that the driver
	// knows, if it runs here.
	held, driverHeld heldStats
	history          time.Duration
	// cluster is what the driver knows of the cluster, if it runs here and the nodes have reported to it.
	cluster *locuspb.StatusResponse
	jobs    jobs.Counts // of the jobs that this node coordinates
	// taskWaiters are the requests that are parked here.
	taskWaiters int
	watchers    int           // requests for changes that are parked here
	lag         time.Duration // of the triggers and window jobs in the ranges that are led here
	consumers   jobhost.Consumers
	deadTasks   uint64 // in the ranges that are led here
	checks      *locuspb.Checks
	old         *locuspb.OldTransactions
	flow        raftstore.FlowStats
	tree        engine.CompactionStats
	scrub       engine.ScrubStats
	memory      int64
	auth        auth.Stats
}

// heldStats count held timestamps.
type heldStats struct {
	count int
	age   time.Duration // of the oldest
}

// unixSeconds returns 0 for the zero time.
func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}

// heldBy returns the held timestamps that the driver knows.
func heldBy(d *placement.Driver, now hlc.Timestamp) (h heldStats) {
	count, oldest := d.Held()
	if count > 0 {
		h = heldStats{count, max(0, now.Sub(oldest))}
	}
	return h
}

// backupAge returns the age of the continuous backup that is furthest behind, in seconds.
func backupAge(s *sample) float64 {
	if all := s.cluster.GetBackups(); len(all) > 0 {
		return float64(all[0].AgeMs) / 1000
	}
	return 0
}

func takeSample(n *node) *sample {
	s := &sample{
		store: n.store.Collect(), transport: n.raft.Stats(), clockRefusals: n.receiver.ClockRefusals(), clock: n.store.ClockState(), ahead: n.clock.Ahead(),
		framed:   n.frames.Moved(),
		splitter: n.splitter.Stats(), disk: *n.disk.State(), diskRefusals: n.diskAdmission.Refused.Load(), requests: n.loads.Requests(),
		slowRequests: n.tracker.SlowRequests(),
		engineBytes:  n.engine.Size(), logBytes: n.raftLog.Size(), ready: n.unready() == "", runs: n.gateway.Stats(), shuffle: n.pipelines.Worker.Stats(),
		working: n.runner.Working(), runner: n.runner.Stats(), expires: n.creds.own.Expires(), lifetime: n.creds.own.Lifetime(), authority: n.creds.own.CAExpires(),
		refusesFiles: n.creds.own.ReloadFailed(),
		jobs:         n.jobs.Counts(), taskWaiters: n.store.TaskWaiters(), watchers: n.store.Watchers(),
		lag: n.jobs.Lag(), consumers: n.jobs.Consumers(), checks: n.checks.Info(),
		old: n.inspect.OldTransactions(), flow: n.store.FlowStats(), tree: n.engine.CompactionStats(), scrub: n.engine.ScrubStats(), memory: n.o.Memory,
		auth: n.authority.Stats(), procedures: n.procedures.Stats(), subscribed: n.subscribed,
	}
	t := n.replicaCounter.Totals(n.store)
	s.replicas = t.Replicas
	s.leases = t.Leases
	s.leaderless = t.Leaderless
	s.deadTasks = t.DeadTasks
	s.sessions = t.Sessions
	s.held.count, s.held.age = n.store.Held()
	s.history = n.store.HistoryAge()
	if d, err := n.driverHost.Driver(); err == nil {
		s.driver, s.driverHeld = true, heldBy(d, n.clock.Wall())
		if d.CheckNodesReported() == nil {
			s.cluster, _ = d.Status() // nil if the driver has just lost its term
		}
	}
	return s
}

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// metricTable has the metrics without labels. Collect emits the others (metrics.go). To add a metric:
//
//  1. Expose the value from its component, as raftstore.Store.Metrics does.
//  2. Add a row here, and collect a new component's statistics in takeSample.
//  3. Regenerate docs/reference/metrics.md.
var metricTable = []struct {
	name, help string
	kind       prometheus.ValueType
	value      func(s *sample) float64
}{
	{"locus_evaluate_commands_total", "Commands that sequencers evaluated.", counter, func(s *sample) float64 { return float64(s.store.EvaluatedCommands) }},
	{"locus_evaluate_batches_total", "Batches that sequencers evaluated; commands per batch measures write batching.", counter, func(s *sample) float64 { return float64(s.store.EvaluatedBatches) }},
	{"locus_propose_entries_total", "Entries proposed to Raft.", counter, func(s *sample) float64 { return float64(s.store.ProposedEntries) }},
	{"locus_propose_bytes_total", "Bytes of entries proposed to Raft.", counter, func(s *sample) float64 { return float64(s.store.ProposedBytes) }},
	{"locus_append_frames_total", "Frames appended to the Raft log. A sync follows if anything waits for the frame.", counter, func(s *sample) float64 { return float64(s.store.AppendedFrames) }},
	{"locus_append_writes_total", "Raft group writes appended to the log; writes per frame measures sync batching.", counter, func(s *sample) float64 { return float64(s.store.AppendedWrites) }},
	{"locus_commit_entries_total", "Entries that Raft handed over as committed.", counter, func(s *sample) float64 { return float64(s.store.CommittedEntries) }},
	{"locus_apply_entries_total", "Entries applied to the engine.", counter, func(s *sample) float64 { return float64(s.store.AppliedEntries) }},
	{"locus_write_pressure", "How far the store is behind, from 0 to 1. Above 0 it slows bulk writes and jobs, and above 0.5 all writes.", gauge, func(s *sample) float64 { return s.flow.Pressure }},
	{"locus_writes_delayed_total", "Writes delayed by backpressure from this store or a follower.", counter, func(s *sample) float64 { return float64(s.flow.Delayed) }},
	{"locus_writes_overloaded_total", "Writes that were refused because too many were waiting in the store. Clients retry them.", counter, func(s *sample) float64 { return float64(s.flow.Refused) }},
	{"locus_backlog_dropped_total", "Raft messages that were dropped because too many entries were waiting in the store.", counter, func(s *sample) float64 { return float64(s.flow.Dropped) }},
	{"locus_memory_budget_bytes", "The memory budget of the node (--memory).", gauge, func(s *sample) float64 { return float64(s.memory) }},
	{"locus_expired_records_total", "Expired records that replicas here have deleted.", counter, func(s *sample) float64 { return float64(s.store.ExpiredRecords) }},
	{"locus_scrub_bytes_total", "Bytes of tables whose checksums the scrub has verified.", counter, func(s *sample) float64 { return float64(s.scrub.Bytes) }},
	{"locus_scrub_last_pass_timestamp_seconds", "When the scrub last finished a pass over all tables; 0 if it never has.", gauge, func(s *sample) float64 { return unixSeconds(s.scrub.LastPass) }},
	{"locus_engine_tables", "Table files of the engine. Each takes a file descriptor and a memory mapping.", gauge, func(s *sample) float64 { return float64(s.tree.Tables) }},
	{"locus_engine_level0_tables", "Flushed memtables that are not compacted yet.", gauge, func(s *sample) float64 { return float64(s.tree.Level0Tables) }},
	{"locus_engine_compaction_debt", "Compaction backlog. Compactions start at 1, and writes are throttled from 2.25.", gauge, func(s *sample) float64 { return s.tree.Debt }},
	{"locus_engine_dead_bytes", "Estimated bytes of deleted records whose space can be freed.", gauge, func(s *sample) float64 { return float64(s.flow.DeadBytes) }},
	{"locus_engine_commits_total", "Commits to the storage engine; writes per commit measures apply batching.", counter, func(s *sample) float64 { return float64(s.store.EngineCommits) }},
	{"locus_engine_writes_total", "Keys written to the engine, deletions included.", counter, func(s *sample) float64 { return float64(s.store.EngineWrites) }},
	{"locus_apply_refused_total", "Entries refused at apply, on all replicas alike.", counter, func(s *sample) float64 { return float64(s.store.RefusedEntries) }},
	{"locus_acknowledge_commands_total", "Commands answered.", counter, func(s *sample) float64 { return float64(s.store.AcknowledgedCommands) }},
	{"locus_read_requests_total", "Reads served.", counter, func(s *sample) float64 { return float64(s.store.Reads) }},
	{"locus_transactions_total", "Transactions whose commit this node has evaluated.", counter, func(s *sample) float64 { return float64(s.store.Transactions) }},
	{"locus_transaction_repeats_total", "Transaction attempts that had to release their locks and restart.", counter, func(s *sample) float64 { return float64(s.store.TransactionsRepeated) }},
	{"locus_subscriptions", "Open subscriptions to views.", gauge, func(s *sample) float64 { return float64(s.subscribed.Open.Load()) }},
	{"locus_subscription_runs_total", "Runs of views for subscriptions.", counter, func(s *sample) float64 { return float64(s.subscribed.Runs.Load()) }},
	{"locus_procedures_at_home_total", "Calls of procedures that ran as one command in their home range.", counter, func(s *sample) float64 { return float64(s.procedures.AtHome) }},
	{"locus_procedures_left_home_total", "Calls of procedures that began in their home range's sequencer, and had to run again as a transaction.", counter, func(s *sample) float64 { return float64(s.procedures.Left) }},
	{"locus_procedures_in_loop_total", "Calls of procedures that ran as a transaction, including those that had left their home range.", counter, func(s *sample) float64 { return float64(s.procedures.InLoop) }},
	{"locus_lock_waits_total", "Times that a command or a read waited for the lock of a transaction.", counter, func(s *sample) float64 { return float64(s.store.LockWaits) }},
	{"locus_transaction_conflicts_total", "Times that a transaction was rejected because a key that it had read had changed (locus range hot --by-key).", counter, func(s *sample) float64 { return float64(s.store.Conflicts) }},
	{"locus_reservations_total", "Reservations of keys granted to transactions.", counter, func(s *sample) float64 { return float64(s.store.Reservations) }},
	{"locus_reservation_waits_total", "Times that a request waited for a reserved key.", counter, func(s *sample) float64 { return float64(s.store.ReservationWaits) }},
	{"locus_reservation_wait_seconds_total", "Time that requests waited for reserved keys.", counter, func(s *sample) float64 { return s.store.ReservationWaitTime.Seconds() }},
	{"locus_reservations_lost_total", "Reservations that expired, or were taken by another transaction or write.", counter, func(s *sample) float64 { return float64(s.store.ReservationsLost) }},
	{"locus_locks_abandoned_total", "Locks released because their transaction's coordinator was gone.", counter, func(s *sample) float64 { return float64(s.store.LocksAbandoned) }},
	{"locus_transactions_old", "Transactions that have had a lock or an undelivered write for more than 10 s in ranges led here; at most 100.", gauge, func(s *sample) float64 { return float64(len(s.old.GetAttempts())) }},
	{"locus_watch_changes_total", "Changes sent to watchers, triggers and the coordinators of jobs.", counter, func(s *sample) float64 { return float64(s.store.Changes) }},
	{"locus_watch_waiting", "Requests of watchers and triggers that wait for a change; a watch has one in each of its ranges.", gauge, func(s *sample) float64 { return float64(s.watchers) }},
	{"locus_lease_reads_total", "Reads that a lease confirmed, without asking a quorum.", counter, func(s *sample) float64 { return float64(s.store.LeaseReads) }},
	{"locus_row_cache_hits_total", "Point reads that the row cache answered.", counter, func(s *sample) float64 { return float64(s.store.RowCache.Hits) }},
	{"locus_row_cache_misses_total", "Point reads that looked in the row cache and went to the engine.", counter, func(s *sample) float64 { return float64(s.store.RowCache.Misses) }},
	{"locus_row_cache_bytes", "Memory of the row cache.", gauge, func(s *sample) float64 { return float64(s.store.RowCache.Bytes) }},
	{"locus_scan_cache_hits_total", "Blocks that the scan cache served to functions.", counter, func(s *sample) float64 { return float64(s.store.ScanCache.Hits) }},
	{"locus_scan_cache_misses_total", "Gaps in the scan cache that functions scanned in the engine.", counter, func(s *sample) float64 { return float64(s.store.ScanCache.Misses) }},
	{"locus_scan_cache_bytes", "Memory of the records in the scan cache.", gauge, func(s *sample) float64 { return float64(s.store.ScanCache.Bytes) }},
	{"locus_scan_cache_columns_bytes", "Memory of the cached columns.", gauge, func(s *sample) float64 { return float64(s.store.ScanCache.ColumnBytes) }},
	{"locus_scan_cache_column_records_total", "Records that queries and functions read from cached columns.", counter, func(s *sample) float64 { return float64(s.runner.FromColumns) }},
	{"locus_scan_cache_decoded_records_total", "Records whose fields were decoded, because their columns were not cached.", counter, func(s *sample) float64 { return float64(s.runner.Decoded) }},
	{"locus_scan_cache_results_total", "Parts of the data that a function did not have to read, because its result was cached.", counter, func(s *sample) float64 { return float64(s.store.ScanCache.Remembered) }},
	{"locus_scan_cache_results_bytes", "Memory of the function result cache.", gauge, func(s *sample) float64 { return float64(s.store.ScanCache.CellBytes) }},
	{"locus_read_rounds_total", "ReadIndex rounds; reads per round measures read batching.", counter, func(s *sample) float64 { return float64(s.store.ReadRounds) }},
	{"locus_lease_transfers_total", "Leases transferred to replicas here.", counter, func(s *sample) float64 { return float64(s.store.LeaseTransfers) }},
	{"locus_elections_total", "Elections won by replicas here.", counter, func(s *sample) float64 { return float64(s.store.Elections) }},
	{"locus_fell_quiet_total", "Times that a replica quiesced (stopped ticking) because its range was idle.", counter, func(s *sample) float64 { return float64(s.store.Quiesced) }},
	{"locus_splits_total", "Splits applied here.", counter, func(s *sample) float64 { return float64(s.store.Splits) }},
	{"locus_merges_total", "Range merges applied here.", counter, func(s *sample) float64 { return float64(s.store.Merges) }},
	{"locus_merges_canceled_total", "Range merges that were begun and canceled.", counter, func(s *sample) float64 { return float64(s.store.MergesCanceled) }},
	{"locus_merges_by_snapshot_total", "Replicas that were replaced by a snapshot of the range that they had been merged into.", counter, func(s *sample) float64 { return float64(s.store.MergesBySnapshot) }},
	{"locus_merged_replicas_removed_total", "Replicas that were removed because their range had been merged without this store.", counter, func(s *sample) float64 { return float64(s.store.LeftoversRemoved) }},
	{"locus_requests_per_second", "Sampled estimate of the requests to ranges in about the last second; used for load-based splits.", gauge, func(s *sample) float64 { return float64(s.requests) }},
	{"locus_runs_total", "Runs of range and map functions that this node coordinated as the gateway.", counter, func(s *sample) float64 { return float64(s.runs.Runs) }},
	{"locus_runs_continued_total", "Runs that were resumed from a continuation, after their gateway failed or by a later process of the client.", counter, func(s *sample) float64 { return float64(s.runs.Continued) }},
	{"locus_shuffle_memory_bytes", "Bytes of the rows that pipelines keep in this node's memory between two stages.", gauge, func(s *sample) float64 { return float64(s.shuffle.Memory) }},
	{"locus_shuffle_disk_bytes", "Bytes of the rows that pipelines keep on this node's disk.", gauge, func(s *sample) float64 { return float64(s.shuffle.Disk) }},
	{"locus_shuffle_spilled_bytes_total", "Bytes that pipelines have spilled to this node's disk, because they did not fit into --shuffle-memory.", counter, func(s *sample) float64 { return float64(s.shuffle.Spilled) }},
	{"locus_run_parts_total", "Range parts completed for runs that this node coordinated as the gateway.", counter, func(s *sample) float64 { return float64(s.runs.Parts) }},
	{"locus_run_parts_failed_total", "Requests for parts that failed; they were sent again, or ended the run.", counter, func(s *sample) float64 { return float64(s.runs.Failed) }},
	{"locus_run_parts_working", "Parts of ranges that functions are running on here.", gauge, func(s *sample) float64 { return float64(s.working) }},
	{"locus_range_measures_total", "Ranges led here that were measured because their counted size was above the split size.", counter, func(s *sample) float64 { return float64(s.splitter.Measures) }},
	{"locus_ranges_indivisible", "Ranges led here that are above the split size and hold a single group, which is never split.", gauge, func(s *sample) float64 { return float64(s.splitter.Indivisible) }},
	{"locus_checkpoints_total", "Checkpoints taken.", counter, func(s *sample) float64 { return float64(s.store.Checkpoints) }},
	{"locus_snapshots_sent_total", "Snapshots that the store began to send.", counter, func(s *sample) float64 { return float64(s.store.SnapshotsSent) }},
	{"locus_snapshots_applied_total", "Snapshots applied here.", counter, func(s *sample) float64 { return float64(s.store.SnapshotsApplied) }},
	{"locus_replicas_removed_total", "Replicas removed from this store.", counter, func(s *sample) float64 { return float64(s.store.ReplicasRemoved) }},
	{"locus_recovery_undone_sequences_total", "Apply sequences undone when the store was opened.", counter, func(s *sample) float64 { return float64(s.store.UndoneSequences) }},

	{"locus_replicas", "Replicas on this store.", gauge, func(s *sample) float64 { return float64(s.replicas) }},
	{"locus_leases", "Ranges that this store is the leaseholder of.", gauge, func(s *sample) float64 { return float64(s.leases) }},
	{"locus_replicas_leaderless", "Replicas here that know no leader.", gauge, func(s *sample) float64 { return float64(s.leaderless) }},
	{"locus_replicas_damaged", "Replicas here that differ from the majority of their range, and serve nothing.", gauge, func(s *sample) float64 { return float64(len(s.checks.Damaged)) }},
	{"locus_ranges_unclear", "Ranges led here whose replicas differ and have no agreeing majority.", gauge, func(s *sample) float64 { return float64(len(s.checks.Unclear)) }},
	{"locus_range_check_age_seconds", "Longest time since the last conclusive consistency check of a range led here; excludes ranges with one voter.", gauge, func(s *sample) float64 { return float64(s.checks.OldestMs) / 1000 }},
	{"locus_engine_bytes", "Approximate size of the engine's files in bytes.", gauge, func(s *sample) float64 { return float64(s.engineBytes) }},
	{"locus_engine_compression", "Codec in effect for new files: 0 none, 1 snappy, 2 zstd.", gauge, func(s *sample) float64 { return float64(s.tree.Codec) }},
	{"locus_engine_compression_saved_bytes", "Disk space that compression saves.", gauge, func(s *sample) float64 { return float64(s.tree.SavedBytes) }},
	{"locus_disk_available_bytes", "Bytes that are free for the store.", gauge, func(s *sample) float64 { return float64(s.disk.Available) }},
	{"locus_disk_min_free_bytes", "Bytes that must stay free (see --min-free-bytes).", gauge, func(s *sample) float64 { return float64(s.disk.Limit) }},
	{"locus_disk_nearly_full", "1 if free disk space is below the minimum: ranges with a replica here reject puts.", gauge, func(s *sample) float64 { return boolValue(s.disk.NearlyFull) }},
	{"locus_slow_requests_total", "Requests that took at least --slow-request-threshold, including those that the rate limit kept out of the log.", counter, func(s *sample) float64 { return float64(s.slowRequests) }},
	{"locus_disk_full_refusals_total", "Puts and calls refused here because a disk is nearly full, this store's or another replica's.", counter, func(s *sample) float64 { return float64(s.diskRefusals + s.store.DiskRefusals) }},
	{"locus_session_table_fullest", "Highest session table utilization among ranges led here, from 0 to 1. Also covers the half of a table for commands with request ids or long timeouts. A full table rejects commands.", gauge, func(s *sample) float64 { return s.sessions }},
	{"locus_session_refusals_total", "Commands refused here because the session table of their range was full.", counter, func(s *sample) float64 { return float64(s.store.SessionRefusals) }},
	{"locus_history_seconds", "The part of the retention window whose history this store has not discarded. Ranges that were moved or merged may have less.", gauge, func(s *sample) float64 { return s.history.Seconds() }},
	{"locus_holds", "Timestamps that this store keeps readable beyond the retention window; a younger one counts only if it is held longer than all older ones.", gauge, func(s *sample) float64 { return float64(s.held.count) }},
	{"locus_oldest_hold_age_seconds", "Age of the oldest timestamp that this store keeps beyond the retention window, or 0 if none. Versions overwritten since then use disk space.", gauge, func(s *sample) float64 { return s.held.age.Seconds() }},
	{"locus_log_bytes", "Bytes of the Raft log's segments.", gauge, func(s *sample) float64 { return float64(s.logBytes) }},
	{"locus_jobs", "Unfinished jobs, on the nodes that coordinate them.", gauge, func(s *sample) float64 { return float64(s.jobs.Unfinished) }},
	{"locus_jobs_stuck", "Jobs paused by an error, on the nodes that coordinate them (locus job list).", gauge, func(s *sample) float64 { return float64(s.jobs.Stuck) }},
	{"locus_triggers_paused", "Triggers, window jobs and sinks that are paused, on the nodes that coordinate them.", gauge, func(s *sample) float64 { return float64(s.jobs.NotReading) }},
	{"locus_tasks_dead", "Tasks that have used all their attempts, in the ranges that this node leads (locus task list --dead).", gauge, func(s *sample) float64 { return float64(s.deadTasks) }},
	{"locus_trigger_lag_seconds", "Age of the oldest change that a running trigger or window job is handling in the ranges that are led here; locus job list names the job.", gauge, func(s *sample) float64 { return s.lag.Seconds() }},
	{"locus_sink_lag_seconds", "Age of the oldest saved position of a running sink, on the node that coordinates it. Up to a minute is normal.", gauge, func(s *sample) float64 { return s.consumers.SinkLag.Seconds() }},
	{"locus_jobs_orphaned", "Triggers, schedules, window jobs and sinks that failed within the last hour because a keyspace was replaced, and have not been created again.", gauge, func(s *sample) float64 { return float64(s.consumers.Orphaned) }},
	{"locus_task_waiters", "Requests waiting here until their task has run; beyond 16,384, or 4,096 per stream, clients poll every second.", gauge, func(s *sample) float64 { return float64(s.taskWaiters) }},
	{"locus_ready", "1 if the node takes part in its cluster (see /readyz).", gauge, func(s *sample) float64 { return boolValue(s.ready) }},
	{"locus_tls_certificate_expires_timestamp_seconds", "When the node's certificate expires, in seconds since 1970; 0 without TLS.", gauge, func(s *sample) float64 { return unixSeconds(s.expires) }},
	{"locus_tls_certificate_lifetime_seconds", "Total validity period of the node's certificate; 0 without TLS.", gauge, func(s *sample) float64 { return s.lifetime.Seconds() }},
	{"locus_tls_authority_expires_timestamp_seconds", "When the CA that signed the node's certificate expires, in seconds since 1970; 0 without TLS.", gauge, func(s *sample) float64 { return unixSeconds(s.authority) }},
	{"locus_tls_files_refused", "1 if the files of the node's certificate have changed and can't be used, so that it keeps using the old ones.", gauge, func(s *sample) float64 { return boolValue(s.refusesFiles) }},
	{"locus_auth_enabled", "1 if the node enforces the permissions of users.", gauge, func(s *sample) float64 { return boolValue(s.auth.Enabled) }},
	{"locus_auth_refusals_total", "Requests that were refused for their credentials or permissions.", counter, func(s *sample) float64 { return float64(s.auth.Refused) }},
	{"locus_auth_rate_limited_total", "Requests that were refused because their user had reached a limit.", counter, func(s *sample) float64 { return float64(s.auth.Limited) }},
	{"locus_audit_write_failures_total", "Events that could not be written to the audit log, and went to the node's log instead.", counter, func(s *sample) float64 { return float64(s.auth.AuditFailures) }},
	{"locus_driver", "1 if the placement driver runs here.", gauge, func(s *sample) float64 { return boolValue(s.driver) }},
	{"locus_driver_nodes_silent", "Nodes that have sent no heartbeat for a while, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(s.cluster.GetDeadNodes() + s.cluster.GetSuspectNodes()) }},
	{"locus_driver_ranges", "Ranges of the cluster, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(s.cluster.GetRanges()) }},
	{"locus_driver_ranges_unavailable", "Ranges of the cluster that have no leaseholder, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(s.cluster.GetUnavailable()) }},
	{"locus_driver_ranges_underreplicated", "Ranges of the cluster that have too few replicas on live nodes, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(s.cluster.GetUnderreplicated()) }},
	{"locus_driver_ranges_exposed_to_zone", "Ranges that the loss of one zone would stop although they could survive it, if the placement driver runs here.", gauge, func(s *sample) float64 { return exposed(s.cluster.GetFaultTolerance().GetZone()) }},
	{"locus_driver_ranges_exposed_to_region", "Ranges that the loss of one region would stop although they could survive it, if the placement driver runs here.", gauge, func(s *sample) float64 { return exposed(s.cluster.GetFaultTolerance().GetRegion()) }},
	{"locus_driver_strict_keyspaces_unsatisfied", "Strict keyspaces, up to 5, that lack a node or have replicas outside, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(len(s.cluster.GetStrict())) }},
	{"locus_driver_backup_age_seconds", "Age of the newest restorable moment of the continuous backup that is furthest behind, if the placement driver runs here; 0: none.", gauge, backupAge},
	{"locus_driver_holds", "Timestamps that are held in the whole cluster, if the placement driver runs here.", gauge, func(s *sample) float64 { return float64(s.driverHeld.count) }},
	{"locus_driver_oldest_hold_age_seconds", "Age of the oldest timestamp that is held, if the placement driver runs here; 0: none.", gauge, func(s *sample) float64 { return s.driverHeld.age.Seconds() }},
	{"locus_driver_erased_before_seconds", "Unix time before which all deleted data is erased, if the placement driver runs here; 0: none.", gauge, func(s *sample) float64 {
		return float64(hlc.Timestamp(s.cluster.GetErasure().GetErasure().GetErasedBefore()).Time().Unix())
	}},

	{"locus_transport_envelopes_sent_total", "Raft messages sent to other stores.", counter, func(s *sample) float64 { return float64(s.transport.Sent) }},
	{"locus_transport_envelopes_dropped_total", "Raft messages dropped: the queue was full or the peer not reachable.", counter, func(s *sample) float64 { return float64(s.transport.Dropped) }},
	{"locus_transport_frames_total", "Frames sent; envelopes per frame measures message batching.", counter, func(s *sample) float64 { return float64(s.transport.Frames) }},
	{"locus_transport_bytes_total", "Bytes of frames sent.", counter, func(s *sample) float64 { return float64(s.transport.SentBytes) }},
	{"locus_transport_reconnects_total", "Raft streams reconnected.", counter, func(s *sample) float64 { return float64(s.transport.Reconnects) }},
	{"locus_framed_streams", "Streams of clients and nodes that have moved from gRPC to frames.", gauge,
		func(s *sample) float64 { return float64(s.framed) }},
	{"locus_transport_snapshot_bytes_total", "Bytes of snapshots sent.", counter, func(s *sample) float64 { return float64(s.transport.SnapshotBytes) }},
	{"locus_transport_snapshots_total", "Snapshots that arrived at their receivers.", counter, func(s *sample) float64 { return float64(s.transport.SnapshotsSent) }},
	{"locus_transport_snapshots_failed_total", "Snapshots that did not arrive.", counter, func(s *sample) float64 { return float64(s.transport.SnapshotsFailed) }},
	{"locus_transport_snapshots_in_transit", "Snapshots being sent.", gauge, func(s *sample) float64 { return float64(s.transport.SnapshotsInTransit) }},
	{"locus_timestamps_ahead_seconds", "How far this node's timestamps are ahead of its wall clock; 0 unless that is more than twice the maximum offset.", gauge, func(s *sample) float64 { return s.ahead.Seconds() }},
	{"locus_clock_offset_seconds", "How far this store's wall clock is ahead of the median of the stores it is in contact with.", gauge, func(s *sample) float64 { return s.clock.Ahead.Seconds() }},
	{"locus_clock_off", "1 if this store's wall clock is too far from the others', or confirmed by no other store: it leads no range and proposes nothing.", gauge, func(s *sample) float64 { return boolValue(s.clock.Off) }},
	{"locus_clock_refusals_total", "Frames whose sender's clock was too far ahead, so that this store's clock did not follow it.", counter, func(s *sample) float64 { return float64(s.clockRefusals) }},
}

func exposed(l *locuspb.DomainLoss) float64 { return float64(l.GetRanges() - l.GetConfined()) }
