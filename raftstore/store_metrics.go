package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/histogram"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/gapcache"
	"github.com/locuskv/locus/raftstore/rowcache"
	"github.com/locuskv/locus/raftstore/scancache"
)

// Metrics has the counters of a store since it was opened, named by the verbs of the write path.
type Metrics struct {
	EvaluatedCommands    uint64
	EvaluatedBatches     uint64
	ProposedEntries      uint64
	ProposedBytes        uint64
	AppendedFrames       uint64
	AppendedWrites       uint64
	CommittedEntries     uint64
	AppliedEntries       uint64
	AppliedBytes         uint64
	RefusedEntries       uint64
	EngineCommits        uint64 // transactions of the engine
	EngineWrites         uint64 // keys in them
	AcknowledgedCommands uint64
	Reads                uint64
	ReadRounds           uint64
	LeaseReads           uint64
	RowCache             rowcache.Stats
	ScanCache            scancache.Stats
	Gaps                 gapcache.Stats
	Elections            uint64
	ExpiredRecords       uint64 // deleted by replicas of this store
	LeaseTransfers       uint64 // to replicas of this store
	Quiesced             uint64
	OptimisticRuns       uint64
	OptimisticReruns     uint64
	Splits               uint64
	SnapshotsSent        uint64
	SnapshotsApplied     uint64
	Checkpoints          uint64
	ReplicasRemoved      uint64
	UndoneSequences      uint64
	// Merges and MergesCanceled count the outcomes of merges that this store has applied. MergesBySnapshot counts the
	// merges that reached it in a snapshot, and LeftoversRemoved the replicas that had missed the merge of their range.
	Merges, MergesCanceled, MergesBySnapshot, LeftoversRemoved uint64
	// SessionRefusals counts the commands that were refused because their range's session table, or the half of it for
	// long-lived commands, was full.
	SessionRefusals uint64
	// DiskRefusals counts the commands and locks that were refused because a disk is nearly full.
	DiskRefusals uint64
	// Changes counts the changes that were sent to watchers and triggers.
	Changes uint64
	// Transactions counts the commits that were evaluated here, and TransactionsRepeated the attempts that had to give up their
	// locks. LockWaits counts how often a command or a read waited for a lock, and LocksAbandoned the locks that ended because
	// their coordinator was gone.
	Transactions, TransactionsRepeated, LockWaits, LocksAbandoned uint64
	// FollowersLeftBehind counts how often a leader has quiesced without a follower on an absent store (rule D9).
	FollowersLeftBehind uint64
	// LeaseTicksKept counts the ticks for which leaders have kept a lease for recurring reads (rule D11), and
	// ClosedForReaders the timestamps that they have closed for recurring stale reads (rule D12).
	LeaseTicksKept, ClosedForReaders uint64
	// CohortWaits counts how often a sequencer has found that it must wait for other ranges (rule A13), and Rides the
	// unlocks that have waited for another entry (rule T34).
	CohortWaits, Rides uint64
	// Conflicts counts the validations that found a read of a transaction outdated.
	Conflicts uint64
	// Reservations counts those that were granted, and ReservationsLost those that ended without a commit or a release.
	// ReservationWaits counts how often a get or a write waited for one, and ReservationWaitTime is the sum of the waits.
	Reservations, ReservationsLost, ReservationWaits uint64
	ReservationWaitTime                              time.Duration

	// The durations of the steps of writes. Evaluate is the time of commands from their arrival at the sequencer to the end
	// of their evaluation. Append is that of frames of the log, from the beginning of the write to the end of the sync.
	// Commit is that of entries from their proposal to their commit, on the leaseholder. Apply is that of entries from their
	// commit until readers see them, on each replica.
	Evaluate, Append, Commit, Apply histogram.Snapshot
}

// metrics has the counters behind Metrics. Its methods only add to atomics, so that the protocol code stays readable.
type metrics struct {
	commands, batches, proposed, proposedBytes, appends, writes, commits, applied, refused, acks                                                atomic.Uint64
	bytes, reads, rounds, elections, transfers, splits, sent, restored, checkpoints, removals, undo, leased, quiescences, runs, reruns, crowded atomic.Uint64
	commitsToEngine, writesToEngine, arrivals, changesRead                                                                                      atomic.Uint64
	transactions, transactionsRepeated, lockWaits, locksAbandoned                                                                               atomic.Uint64
	conflicts, diskRefusals, reservationWaits, reservationWaitTime                                                                              atomic.Uint64

	merges, mergesCanceled, mergesBySnapshot, leftovers, leftBehind atomic.Uint64
	leaseTicksKept, closedForReaders                                atomic.Uint64
	cohortWaits, rides                                              atomic.Uint64

	evaluation, appending, committing, applying histogram.Histogram
}

// commandSampling: one of this many commands is timed, and counts as many times. Frames and entries, which commands
// share, are all timed.
const commandSampling = 16

// arrival returns the time if the command that arrives is one that is timed, else 0.
func (s *Store) arrival() time.Duration {
	if s.metrics.arrivals.Add(1)%commandSampling != 0 {
		return 0
	}
	return s.opts.Stopwatch()
}

// evaluated is called when a command has been evaluated.
func (s *Store) evaluated(c *command) {
	if c.arrived != 0 {
		s.metrics.evaluation.ObserveSample(s.opts.Stopwatch()-c.arrived, commandSampling)
	}
}

func (m *metrics) evaluate(n int)    { m.commands.Add(uint64(n)); m.batches.Add(1) }
func (m *metrics) propose(bytes int) { m.proposed.Add(1); m.proposedBytes.Add(uint64(bytes)) }
func (m *metrics) append(writes int) { m.appends.Add(1); m.writes.Add(uint64(writes)) }
func (m *metrics) optimisticRun(again bool) {
	m.runs.Add(1)
	if again {
		m.reruns.Add(1)
	}
}

func (m *metrics) engineWrites(batches []engine.Batch) {
	n := 0
	for _, b := range batches {
		n += len(b.Ops)
	}
	m.commitsToEngine.Add(1)
	m.writesToEngine.Add(uint64(n))
}

// written returns about how many bytes this process has added to the engine.
func (m *metrics) written() int64 {
	const appliedStateBytes = 128 // each entry leaves a version of its range's applied state
	return int64(m.bytes.Load() + appliedStateBytes*m.applied.Load())
}

func (m *metrics) apply(bytes int, refused bool) {
	m.applied.Add(1)
	m.bytes.Add(uint64(bytes))
	if refused {
		m.refused.Add(1)
	}
}

// Collect returns the current values of the counters.
func (s *Store) Collect() Metrics {
	m := &s.metrics
	return Metrics{
		EvaluatedCommands: m.commands.Load(), EvaluatedBatches: m.batches.Load(),
		ProposedEntries: m.proposed.Load(), ProposedBytes: m.proposedBytes.Load(),
		AppendedFrames: m.appends.Load(), AppendedWrites: m.writes.Load(),
		CommittedEntries: m.commits.Load(), AppliedEntries: m.applied.Load(), AppliedBytes: m.bytes.Load(), RefusedEntries: m.refused.Load(),
		EngineCommits: m.commitsToEngine.Load(), EngineWrites: m.writesToEngine.Load(),
		AcknowledgedCommands: m.acks.Load(), Reads: m.reads.Load(), ReadRounds: m.rounds.Load(), LeaseReads: m.leased.Load(), RowCache: s.rows.Stats(), ScanCache: s.scans.Stats(), Gaps: s.gaps.Stats(),
		LeaseTransfers: m.transfers.Load(), ExpiredRecords: s.dueQueues.sweeper.deleted.Load(),
		Elections: m.elections.Load(), Quiesced: m.quiescences.Load(), OptimisticRuns: m.runs.Load(), OptimisticReruns: m.reruns.Load(), Splits: m.splits.Load(), SnapshotsSent: m.sent.Load(),
		SnapshotsApplied: m.restored.Load(), Checkpoints: m.checkpoints.Load(), ReplicasRemoved: m.removals.Load(),
		UndoneSequences: m.undo.Load(), Changes: m.changesRead.Load(), SessionRefusals: m.crowded.Load(), DiskRefusals: m.diskRefusals.Load(),
		Merges: m.merges.Load(), MergesCanceled: m.mergesCanceled.Load(), MergesBySnapshot: m.mergesBySnapshot.Load(), LeftoversRemoved: m.leftovers.Load(),
		Transactions: m.transactions.Load(), TransactionsRepeated: m.transactionsRepeated.Load(), LockWaits: m.lockWaits.Load(), LocksAbandoned: m.locksAbandoned.Load(),
		FollowersLeftBehind: m.leftBehind.Load(), LeaseTicksKept: m.leaseTicksKept.Load(), ClosedForReaders: m.closedForReaders.Load(),
		CohortWaits: m.cohortWaits.Load(), Rides: m.rides.Load(),
		Conflicts: m.conflicts.Load(), Reservations: s.reservations.Granted.Load(), ReservationsLost: s.reservations.Lost.Load(),
		ReservationWaits: m.reservationWaits.Load(), ReservationWaitTime: time.Duration(m.reservationWaitTime.Load()),
		Evaluate: m.evaluation.Snapshot(), Append: m.appending.Snapshot(), Commit: m.committing.Snapshot(), Apply: m.applying.Snapshot(),
	}
}

// Changes returns a number that grows whenever a replica has applied an entry or a snapshot, was elected, was split or
// was removed. The call is cheap.
func (s *Store) Changes() uint64 {
	m := &s.metrics
	return m.applied.Load() + m.elections.Load() + m.restored.Load() + m.splits.Load() + m.removals.Load()
}

// noEvaluator refuses every call.
type noEvaluator struct{}

func (noEvaluator) Evaluate(call *locuspb.CallRequest, _ Tx) (*locuspb.CallResponse, error) {
	return nil, &api.FunctionNotFoundError{Name: call.Function, Version: call.Version}
}
