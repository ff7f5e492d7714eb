package raftstore

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// Ident is the identity of a store. It is the first record of the store's log and never changes.
type Ident struct {
	ClusterID string // UUID
	NodeID    string // UUID, permanent
	StoreID   ids.StoreID
}

// Options configure a store. The caller owns the parts that it passes. Zero limits mean their defaults.
type Options struct {
	Ident

	// Engine and Log hold the store's state. The store uses them until it is stopped and does not close them.
	Engine engine.Engine
	Log    raftlog.Log
	// Files and SnapshotDir hold incoming snapshots until they are ingested.
	Files       vfs.FS
	SnapshotDir string
	Clock       *hlc.Clock
	Executor    Executor
	Transport   Transport
	// Evaluator runs function calls; without one every call is refused.
	Evaluator Evaluator
	// AdmitCall prepares a call that the store begins by itself, as a node does with the calls of clients: it sets the
	// function's version, and makes sure that the Evaluator finds it until release is called. It must not wait, and calls
	// done once. If the function is a procedure, it turns the request into the call of one. nil: calls need no preparation.
	AdmitCall func(req *locuspb.Request, done func(release func(), err error))
	// RunProcedure runs the procedure of a task, and commits it with the task's rider. It must not wait, and calls done once,
	// with nil if the commit has succeeded. It is needed if AdmitCall finds procedures.
	RunProcedure func(t ProcedureTask, done func(error))
	// Carry sends a request about messages or locks to the leaseholder of its key's range, wherever that is, and calls done once,
	// with the answer or an error. It must not wait. nil: there is no way to other ranges, so messages stay where they are.
	Carry func(req *locuspb.Request, done func(*locuspb.Response))
	// RangeEnd returns where the range of a key ends; nil if that is not known. It must not wait. A wrong answer costs a
	// transaction another attempt. Default: what the store's own replicas say.
	RangeEnd func(key []byte) []byte
	// RetriedChange returns the argument of a trigger's function for the change of a dead task. truncated: there was no room for
	// its previous value. Default: the change as protobuf encodes it.
	RetriedChange func(c *locuspb.Change, truncated bool) []byte
	// Windows computes the results of window jobs. nil: their parts stay with those who send them.
	Windows Windows
	// RaiseFormat makes programs that do not support a version refuse the store's data from now on, durably. The store
	// calls it before it applies the first entry or snapshot that they could not read, whatever its gate says. Default: it
	// does nothing.
	RaiseFormat func(version.Number) error
	// Gate knows the cluster's version. Open raises it to the version in the log. Default: a gate of the store's own.
	Gate   *version.Gate
	Logger *slog.Logger
	// Rand is the source of snapshot ids.
	Rand *rand.Rand
	// Monotonic is a clock that is never set and that continues while the machine is suspended (internal/base/boottime in
	// production). Leases are measured on it.
	Monotonic func() time.Duration
	// Stopwatch is a clock that is never set, for the durations in Metrics. It is read several times for each entry, so it
	// should be cheaper than Monotonic, which is the default.
	Stopwatch func() time.Duration
	// OnFatal is called once, when a write or fsync has failed or damaged data was found. The process must stop.
	OnFatal func(error)
	// OnContention is called for each conflict of a transaction, and after each wait for a lock or a reservation. It is
	// called on any worker, and must not wait.
	OnContention func(Contention)
	// OnFull is called when a range refuses a task or a message, with the bytes that it holds and their limit (rule Q4). It is
	// called on any worker, and must not wait.
	OnFull func(id ids.RangeID, used, limit int64)
	// OnBacklog, if set, is called while a range is far behind with the tasks of a procedure, with the number of them
	// that it has in memory. It is called on any worker, and must not wait.
	OnBacklog func(function string, waiting int)
	// OnRoundTrip, if set, is called with the time that each clock probe took to another store and back. It must not wait.
	OnRoundTrip func(peer ids.StoreID, took time.Duration)
	// NameKey describes a global key in an error. It must not wait. Default: the key is quoted.
	NameKey func(key []byte) string

	// TickInterval is the time between two calls of Tick. Default 100 ms.
	TickInterval time.Duration
	// Machine is the machine.Machine.ID of the store; 0: it is not known.
	Machine uint64
	// Reads says whether reads may rely on a lease. Default ReadLease.
	Reads ReadMode
	// MaxClockDrift is the largest relative difference between the rates of two stores' monotonic clocks. Default
	// witness.MaxDrift.
	MaxClockDrift float64
	// LeaseMargin is subtracted from the length of leases, for the limited resolution of the clocks. Default a tenth of
	// a tick.
	LeaseMargin time.Duration

	// ElectionTicks is the election timeout in ticks; a follower waits one to two of them. Default 10.
	ElectionTicks int
	// HeartbeatTicks is the interval of heartbeats in ticks. Default 2.
	HeartbeatTicks int
	// IdleTicks is how long a range must have been idle before its leaseholder closes the range's latest timestamp
	// (rule C5). Default 10.
	IdleTicks int
	// QuiesceTicks is how long a range must have had nothing to do before its replicas quiesce. Default 30. If it is
	// negative, they never do.
	QuiesceTicks int
	// PacedReplicas bounds the quiesced replicas that one tick wakes, and those that one round of housekeeping visits. More
	// replace a lost leader sooner, and leave less CPU for requests meanwhile. While more are awake, they do not wait for
	// QuiesceTicks. Default 256.
	PacedReplicas int
	// RidePause is how long a range releases its locks at once after one has been in somebody's way (rule T34). A
	// shorter pause saves more entries, and makes more readers wait for one. Default 3 s.
	RidePause time.Duration
	// ProbedPeers is how many peers an idle store probes in ten ticks. A store that has more probes them in turn, and sends
	// no separate liveness messages. Default 5.
	ProbedPeers int

	// commitAtOnce: followers learn of a commit before it is visible on the leaseholder. Tests set it to check the
	// other safeguards on their own.
	commitAtOnce bool

	// MaxQueuedCommands and MaxQueuedBytes bound the commands that wait in a sequencer. Further commands are refused
	// with OverloadedError. Defaults 16,384 and 32 MiB.
	MaxQueuedCommands int
	MaxQueuedBytes    int
	// MaxCommandBytes bounds one command's writes. Default 2 MiB.
	MaxCommandBytes int
	// MaxEntryCommands and MaxEntryBytes bound the commands in one batch entry, unless a single command is larger.
	// Defaults 1,024 and 1 MiB.
	MaxEntryCommands int
	MaxEntryBytes    int
	// MaxSessionBytes bounds a range's session table. When the table is full, new commands are refused; results are
	// never evicted (rule B3). Default 2 MiB.
	MaxSessionBytes int
	// OutcomeIndexBytes bounds the memory with which the store's leaseholders find bundled outcomes (rule B10). Above
	// it, each outcome gets a key record of its own, which costs more CPU time. Default 64 MiB, for three million
	// outcomes.
	OutcomeIndexBytes int64
	// MaxHeldBytes bounds a range's tasks and messages. Above it, clients can't create any; calls that the range runs by
	// itself can, up to three times as much of each (rules Q4 and Q8). Default 1 GiB, above the size at which a range splits.
	MaxHeldBytes int64
	// MaxInflightEntries bounds the entries of a range that are proposed and not yet applied. Default 4.
	// Commands that wait for a busy key have four times as many entries of their own.
	MaxInflightEntries int

	// Limits that are passed to the Raft library, all in bytes except MaxInflightMessages. Defaults 512 KiB, 16 MiB, 64
	// MiB, 128, 8 MiB.
	MaxMessageBytes     uint64
	MaxApplyBytes       uint64
	MaxUncommittedBytes uint64
	MaxInflightMessages int
	MaxInflightBytes    uint64
	// MaxApplyEntries bounds the entries that one apply step commits. Default 256.
	MaxApplyEntries int

	// RowCacheBytes bounds the cache of rows that leaseholders have read or written. Memory is allocated as the cache
	// fills. Default 256 MiB, which is enough for the million rows of the benchmarks: with 64 MiB only 15% of the gets
	// found their row. A negative value disables the cache.
	RowCacheBytes int64
	// ScanCacheBytes bounds the cache of records that functions have scanned. Memory is allocated as the cache fills.
	// Default 256 MiB. A negative value disables the cache.
	ScanCacheBytes int64
	// TailBytes bounds the newest entries that a watched range keeps in memory for its watchers. All ranges together keep 16
	// times as much. Default 4 MiB.
	TailBytes int64
	// ExpiryBytes bounds the memory in which the store's leaseholders list the keys that expire next. Expired records
	// that are not listed are found later, by a scan. Default 32 MiB.
	ExpiryBytes int64
	// WaitingBytes bounds the memory for the due times of tasks and messages, and as much again that of parked requests for
	// changes. Reservations may take an eighth as much. Default 64 MiB.
	WaitingBytes int64
	// CellBytes is about how many bytes of records a function's result is remembered for. Default 1 MiB.
	CellBytes int
	// GapRecords is the number of consecutive deleted or expired records that a reader steps over before it looks for a
	// known gap that covers the rest. Default 8.
	GapRecords int

	// CheckpointBytes and CheckpointTicks: a checkpoint is taken when this many bytes were applied since the last one,
	// or when anything was applied and this much time has passed. After a crash, everything above the checkpoint is
	// undone and replayed, at about 75,000 versions a second. Defaults 16 MiB and 300 ticks.
	CheckpointBytes uint64
	CheckpointTicks int
	// LogBytes bounds the entries that the log keeps for replicas that lag or are away, for all ranges together. Above it
	// the largest logs are shortened, and their followers get snapshots. Entries above the checkpoint are always kept.
	// Default 256 MiB, which covers an absence of 25 s at 10 MB/s. Leaders keep up to four times as much again for followers
	// that are catching up (rule L29).
	LogBytes int64
	// RetainedEntries, if not 0, makes each range keep this many entries below the checkpoint, instead of those that absent
	// replicas lack. A leader still keeps what its active followers lack. LogBytes and MaxLagBytes apply in either case.
	RetainedEntries uint64
	// MaxLagBytes bounds what a single range keeps for replicas that are away, to twice this size. Default 32 MiB.
	MaxLagBytes int64
	// DiskNearlyFull says whether the disk is nearly full. Then logs keep no entries for followers that are away. Default:
	// it never is.
	DiskNearlyFull func() bool
	// Disks decides which ranges take only the writes that lead out of a full disk (rule A9). Default: none.
	Disks Disks
	// HasQuota reports whether the bytes of a keyspace must be counted exactly (rule A11). It must not wait. Default: none.
	HasQuota func(ids.KeyspaceID) bool
	// Protected returns the error for a write that bypasses the tables of a keyspace; nil if the keyspace is not protected
	// (rule A12). It must not wait. Default: none is.
	Protected func(ids.KeyspaceID) error
	// ProtectedKey, if set, replaces Protected, and judges one global key.
	ProtectedKey func(id ids.KeyspaceID, key []byte) error
	// Dormant reports whether the tasks, messages and windows of a keyspace have to wait (rule Q7). It must not wait.
	// Default: none has to.
	Dormant func(ids.KeyspaceID) bool
	// Dropped reports whether a keyspace is known to have been dropped (rule L50). It must not wait. Default: none is.
	Dropped func(ids.KeyspaceID) bool
	// DriverAnswers counts the answers to the node's heartbeats that Dropped reflects. REQUIRES: it is set if Dropped is.
	DriverAnswers func() uint64
	// ReclaimKeys is the least number of deleted keys for which the store makes the engine rewrite its files, after the
	// retention window has passed. A record counts once more for each 64 bytes. The records must also make up a quarter of
	// the engine, unless the disk is nearly full. Default 100,000. If it is negative, the store never does this.
	ReclaimKeys int64
	// Eraser takes the orders for erasures, which need an engine.Eraser and a raftlog.Purger. Each store needs a new one.
	Eraser *Eraser
	// Retention is how far back a timestamp can be read at least; see Store.SetWindow. Default 10 minutes.
	Retention time.Duration
	// KeyBytes bounds the versions of one key that are written at once, and then in each Retention. It should equal
	// engine.Tuning.KeyBytes. Default 128 MiB.
	KeyBytes int64
	// UnreadBudget returns how many bytes the store may apply while it keeps changes that a reader has not read (rule
	// Y4). It must not wait. Default: 1 GiB.
	UnreadBudget func() int64
	// AwaitsHolds makes the store keep all history within that budget until ConfirmHolds.
	AwaitsHolds bool
	// Flow bounds the queues of all ranges together.
	Flow FlowOptions
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

func (o *Options) setDefaults() {
	setDefault(&o.TickInterval, 100*time.Millisecond)
	setDefault(&o.MaxClockDrift, witness.MaxDrift)
	setDefault(&o.LeaseMargin, o.TickInterval/10)
	setDefault(&o.ElectionTicks, 10)
	setDefault(&o.HeartbeatTicks, 2)
	setDefault(&o.IdleTicks, 10)
	setDefault(&o.QuiesceTicks, 30)
	setDefault(&o.PacedReplicas, 256)
	setDefault(&o.RidePause, 3*time.Second)
	setDefault(&o.ProbedPeers, 5)
	setDefault(&o.MaxQueuedCommands, 16384)
	setDefault(&o.MaxQueuedBytes, 32<<20)
	setDefault(&o.MaxCommandBytes, keys.MaxWriteBytes)
	setDefault(&o.MaxEntryCommands, 1024)
	setDefault(&o.MaxEntryBytes, 1<<20)
	setDefault(&o.MaxSessionBytes, 2<<20)
	setDefault(&o.OutcomeIndexBytes, 64<<20)
	setDefault(&o.MaxHeldBytes, 1<<30)
	setDefault(&o.MaxInflightEntries, 4)
	setDefault(&o.MaxMessageBytes, 512<<10)
	setDefault(&o.MaxApplyBytes, 16<<20)
	setDefault(&o.MaxUncommittedBytes, 64<<20)
	setDefault(&o.MaxInflightMessages, 128)
	setDefault(&o.MaxInflightBytes, 8<<20)
	setDefault(&o.MaxApplyEntries, 256)
	setDefault(&o.RowCacheBytes, 256<<20)
	setDefault(&o.ScanCacheBytes, 256<<20)
	setDefault(&o.TailBytes, 4<<20)
	setDefault(&o.WaitingBytes, 64<<20)
	setDefault(&o.ExpiryBytes, 32<<20)
	setDefault(&o.CellBytes, 1<<20)
	setDefault(&o.CheckpointBytes, 16<<20)
	setDefault(&o.CheckpointTicks, 300)
	setDefault(&o.LogBytes, 256<<20)
	setDefault(&o.MaxLagBytes, 32<<20)
	setDefault(&o.ReclaimKeys, 100_000)
	setDefault(&o.Eraser, &Eraser{})
	setDefault(&o.Retention, 10*time.Minute)
	setDefault(&o.KeyBytes, 128<<20)
	setDefault(&o.Logger, slog.New(slog.DiscardHandler))
	if o.RaiseFormat == nil {
		o.RaiseFormat = func(version.Number) error { return nil }
	}
	if o.RetriedChange == nil {
		o.RetriedChange = func(c *locuspb.Change, _ bool) []byte { return storefmt.MustMarshal(c) }
	}
	if o.Gate == nil {
		o.Gate = &version.Gate{}
	}
	if o.Stopwatch == nil {
		o.Stopwatch = o.Monotonic
	}
	if o.Carry == nil {
		o.Carry = func(_ *locuspb.Request, done func(*locuspb.Response)) {
			done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "this store can't reach other ranges"})})
		}
	}
	if o.Disks == nil {
		o.Disks = roomyDisks{}
	}
	if o.UnreadBudget == nil {
		o.UnreadBudget = func() int64 { return 1 << 30 }
	}
	if o.DiskNearlyFull == nil {
		o.DiskNearlyFull = func() bool { return false }
	}
	if o.Evaluator == nil {
		o.Evaluator = noEvaluator{}
	}
	if o.OnContention == nil {
		o.OnContention = func(Contention) {}
	}
	if o.OnFull == nil {
		o.OnFull = func(ids.RangeID, int64, int64) {}
	}
	if o.NameKey == nil {
		o.NameKey = api.Quote
	}
	if o.OnFatal == nil {
		o.OnFatal = func(err error) { panic(err) }
	}
}

// Validate reports missing options and inconsistent limits.
func (o *Options) Validate() error {
	switch {
	case o.StoreID == 0 || o.ClusterID == "" || o.NodeID == "":
		return errors.New("raftstore: options: ClusterID, NodeID and StoreID are required")
	case o.Engine == nil || o.Log == nil || o.Files == nil || o.SnapshotDir == "":
		return errors.New("raftstore: options: Engine, Log, Files and SnapshotDir are required")
	case o.Clock == nil || o.Monotonic == nil || o.Executor == nil || o.Transport == nil || o.Rand == nil:
		return errors.New("raftstore: options: Clock, Monotonic, Executor, Transport and Rand are required")
	case o.MaxClockDrift < 0 || o.MaxClockDrift >= 1 || o.LeaseMargin < 0:
		return fmt.Errorf("raftstore: a clock drift of %g is not in [0, 1), or the margin %s is negative", o.MaxClockDrift, o.LeaseMargin)
	case o.ElectionTicks <= o.HeartbeatTicks:
		return fmt.Errorf("raftstore: election timeout of %d ticks must exceed the heartbeat interval of %d", o.ElectionTicks, o.HeartbeatTicks)
	}
	return o.checkLimits()
}

// checkLimits compares the largest possible entry with the largest batch that the engine accepts.
//
// Rule A6: Entry size is limited before the proposal.
// The bytes and the number of writes in an entry are limited while it is built. This includes a split, with the
// sessions that it copies. At startup, the store checks that both limits are below the engine's.
//
// Without it: every replica's engine rejects a committed entry, and the range is stuck permanently.
//
// Also enforced in eval_batch.go (batch.full, checkedTx.count).
//
// Tests: TestA6EntriesAreBoundedWhenFormed, TestA6LimitsAreComparedAtOpen, TestA6SplitWithAFullSessionTable.
func (o *Options) checkLimits() error {
	limits := o.Engine.Limits()
	if need := int64(o.MaxEntryBytes + o.MaxCommandBytes + 2*o.MaxSessionBytes); limits.MaxBatchBytes < need {
		return fmt.Errorf("raftstore: the engine takes batches of %d bytes, entries may need %d", limits.MaxBatchBytes, need)
	}
	if need := int64((o.MaxEntryBytes+o.MaxCommandBytes)/keys.WriteOverhead + o.MaxSessionBytes/session.Overhead); limits.MaxBatchOps < need {
		return fmt.Errorf("raftstore: the engine takes batches of %d writes, entries may need %d", limits.MaxBatchOps, need)
	}
	return nil
}
