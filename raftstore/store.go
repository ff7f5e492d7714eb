package raftstore

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/spanindex"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/gapcache"
	"github.com/locuskv/locus/raftstore/internal/cohort"
	"github.com/locuskv/locus/raftstore/internal/demand"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/fulldisk"
	"github.com/locuskv/locus/raftstore/internal/keybudget"
	"github.com/locuskv/locus/raftstore/internal/liveness"
	"github.com/locuskv/locus/raftstore/internal/outcomes"
	"github.com/locuskv/locus/raftstore/internal/reserve"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/roster"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/raftstore/rowcache"
	"github.com/locuskv/locus/raftstore/scancache"
)

var errStopped = errors.New("raftstore: the store is stopping")

// errStopping refuses a request of a client, which asks another store.
var errStopping = &api.UnavailableError{Reason: "the store is stopping"}

// Store holds the replicas of many ranges on one engine and one log.
type Store struct {
	opts   Options
	engine engine.Engine
	log    raftlog.Log
	clock  *hlc.Clock
	exec   Executor
	logger *slog.Logger
	// started is the time at which the store was opened, on its monotonic clock.
	started time.Duration
	// incarnation identifies this process to other stores. It is never 0.
	incarnation  uint64
	liveness     *liveness.Tracker
	early        earlyHeartbeats
	excluded     exclusions
	clocks       clockWatch
	logged       logged
	reclaim      reclaimer
	flow         flowControl
	restart      restart
	recount      recounter
	deadRounds   recounter // of counting dead tasks
	dueQueues    dueQueues
	waiters      taskWaiters
	feeds        *feed.Feeds
	digests      digests
	leaseChanges leaseChanges
	changed      changedRanges
	surveying    atomic.Bool // the frontiers of triggers are being read
	// handlers act on key records that are due. Records of other kinds are never due.
	handlers map[keyrecord.Kind]dueHandler
	// transactions counts those over several ranges that the store coordinates, and tries all their attempts so far.
	transactions atomic.Int32
	tries        atomic.Uint64
	// allowance bounds the puts that this store's leaseholders admit to nearly full disks.
	allowance fulldisk.Allowance

	quotaRecount quotaRecounter
	lockWaiters  lockWaiters
	alarms       alarms
	// contended has the keys that transactions reserve without asking for it.
	contended    reserve.Contended
	reservations reserve.Account
	// outcomeBudget is shared by the sequencers' indexes of outcomes.
	outcomeBudget outcomes.Budget
	// versions is shared by the sequencers.
	versions *keybudget.Budget

	applier   *applier
	logWriter *logWriter
	cohorts   cohort.Gate
	riders    atomic.Int32 // unlocks that have ridden and are not answered (rule T34)
	logs      *logKeeper
	disk      Queue
	holds     *retention.Holds
	metrics   metrics
	rows      *rowcache.Cache
	scans     *scancache.Cache
	gaps      *gapcache.Cache
	window    window
	// published is the highest sequence such that everything at or below it is visible to readers.
	published   atomic.Uint64
	checkpoints checkpoints
	// lastCommand is Timer.Elapsed when a command of a client was last evaluated in any range.
	lastCommand atomic.Int64
	// optimistic counts the optimistic calls that wait, run, or wait for their validation. readCalls counts the
	// read-only calls that wait or run.
	optimistic atomic.Int64
	readCalls  atomic.Int64
	gens       atomic.Uint64
	readIDs    atomic.Uint64
	halted     atomic.Bool
	failOnce   sync.Once

	mu struct {
		sync.RWMutex
		replicas map[ids.RangeID]*Replica
		ids      ordered.Map[ids.RangeID, struct{}] // the keys of replicas
		// the replicas by range id, an immutable slice; nil if replicas were added or removed since it was built
		sorted []*Replica
		// spans has the span of each replica that has or has reserved one (see reindex).
		spans spanindex.Index[ids.RangeID]
		// wiping has the spans whose data is being deleted. No replica may use such a span until the deletion is
		// durable.
		wiping map[ids.RangeID]keys.Span
		// tombstones has, for each range that this store had to leave, the lowest replica id that may still be created.
		// Replicas with smaller ids never act again.
		tombstones map[ids.RangeID]ids.ReplicaID
		// dormant has the children of splits that exist in the log and not in the engine: recovery took the engine back
		// to before the split. Each opens when its parent applies the split again.
		dormant map[ids.RangeID]storefmt.GroupMeta
	}

	// visits counts the replicas that searches and loops have visited. Tests check that it does not grow with the store.
	visits atomic.Uint64

	randMu sync.Mutex

	// resumed is the time, on the monotonic clock, of the last tick that came much later than the one before it: the
	// process or the machine had been suspended.
	resumed atomic.Int64
	ticked  atomic.Int64 // see lastTick
	crowded atomic.Bool  // more than Options.PacedReplicas were awake at the last tick
	// readSlots has the leaders that stay awake for their readers (rule D11).
	readSlots demand.Slots
	// tickGroups says which replicas tick, and what the others wait for. waking counts the wakes that ticks have posted
	// and replicas have not handled yet.
	tickGroups roster.Groups[tickGroup]
	waking     atomic.Int32
	// byStore groups the initialized replicas by the stores of their ranges. The group soleVoter has the ranges with one voter.
	byStore roster.Groups[ids.StoreID]
	// damaged and unread have the replicas on which the field of that name is set.
	damaged, unread roster.Set
	budget          unreadBudget
	// housekept and leftovers are the positions of housekeeping and of RemoveEnded among the replicas.
	housekept, leftovers rotation

	// The fields from here on are accessed by the ticker only.
	ticks             atomic.Int32 // calls of Tick; written by it only
	sinceCheckpoint   int
	checkpointedBytes uint64
	wasNearlyFull     bool // Options.DiskNearlyFull in the last round
	appended          uint64
}

// stopped reports whether the store has ended, after Stop or after a failure.
func (s *Store) stopped() bool { return s.halted.Load() }

// fatal stops the store for good. After a failed write, a failed fsync or damage, the store can't know what is durable.
func (s *Store) fatal(err error) {
	s.failOnce.Do(func() {
		s.halted.Store(true)
		s.refuseWaiters()
		s.opts.OnFatal(err)
	})
}

func (s *Store) newID() (id [16]byte) {
	s.randMu.Lock()
	defer s.randMu.Unlock()
	for i := range id {
		id[i] = byte(s.opts.Rand.Uint32())
	}
	return id
}

// removeWiped removes a replica whose data has been deleted, and frees its span.
func (s *Store) removeWiped(id ids.RangeID) {
	s.logs.forget(id)
	s.mu.Lock()
	delete(s.mu.wiping, id)
	if r := s.mu.replicas[id]; r != nil && r.snapshot().gone {
		s.setReplicaLocked(id, nil)
	}
	s.mu.Unlock()
}

// markWiping marks a span as being wiped, so that no replica is created over it (rule E7).
func (s *Store) markWiping(id ids.RangeID, span keys.Span) {
	s.mu.Lock()
	s.mu.wiping[id] = span
	s.mu.Unlock()
}

// tombstone returns the lowest replica id of a range that may still be created here, and whether the range has a
// tombstone.
func (s *Store) tombstone(id ids.RangeID) (ids.ReplicaID, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	next, ok := s.mu.tombstones[id]
	return next, ok
}

func (s *Store) setTombstone(id ids.RangeID, next ids.ReplicaID) {
	s.mu.Lock()
	s.mu.tombstones[id] = max(next, s.mu.tombstones[id])
	s.mu.Unlock()
}

// replaying returns an index up to which a range's log is known to be committed: the highest index of a split whose
// child is in the log and not in the engine (rule E2). 0 if there is none.
func (s *Store) replaying(parent ids.RangeID) ids.Index {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var index ids.Index
	for _, m := range s.mu.dormant {
		if m.ParentRange == parent {
			index = max(index, m.ParentIndex)
		}
	}
	return index
}

// reserveSpan reserves a span for a replica that is about to receive a snapshot. It refuses if the span overlaps
// another range on this store, or if the replica is being removed or already ingests a snapshot.
//
// A reservation never shrinks, because Raft may just be accepting a snapshot from before a split (rule I3).
func (s *Store) reserveSpan(r *Replica, span keys.Span) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other, ok := s.overlapLocked(r.id, span); ok {
		return &api.RetryError{Reason: "the span overlaps range " + other.String() + " on this store"}
	}
	if s.awaitedLocked(r.snapshot().applied.Merge) {
		return errMerging
	}
	busy := false
	r.update(func(st *replicaState) {
		if busy = st.ingesting || st.gone; !busy && st.desc == nil && !st.reserved.ContainsSpan(span) {
			st.reserved = span
		}
	})
	if busy {
		return &api.RetryError{Reason: "the replica is being restored or removed"}
	}
	s.reindexLocked(r)
	return nil
}

// overlapLocked looks for a range other than id whose span on this store overlaps span.
func (s *Store) overlapLocked(id ids.RangeID, span keys.Span) (ids.RangeID, bool) {
	for other, w := range s.mu.wiping {
		if w.Overlaps(span) {
			return other, true
		}
	}
	for other := range s.mu.spans.Overlapping(span) {
		s.visits.Add(1)
		if other == id {
			continue
		}
		st := s.mu.replicas[other].snapshot()
		if m := st.applied.Merge; m.Peer == id && !st.gone && s.awaitedLocked(m) {
			continue // a snapshot of the left range replaces it (rule M10)
		}
		if sp, ok := st.span(); ok && sp.Overlaps(span) {
			return other, true
		}
	}
	return 0, false
}

// Tick advances the clock of every group by one. The caller must call it every TickInterval, and must not make up for
// ticks that it missed: after a pause of this process, the other stores would seem to have been silent.
func (s *Store) Tick() {
	if s.stopped() {
		return
	}
	s.ticks.Add(1)
	s.watchClock()
	for _, r := range s.tickQuiesced() {
		r.post(raftInput{tick: true})
	}
	s.tickDueQueues()
	s.tickWaiters()
	s.wakeLockWaiters(nil)
	s.tickAlarms()
	s.feeds.Tick(s.ticks.Load()%housekeepingTicks == 0)
	s.tickDigests()
	s.tickFlow()
	s.tickReplay()
	if s.ticks.Load()%contendedTicks == 0 {
		s.contended.Rotate()
	}
	if s.ticks.Load()%housekeepingTicks == 0 {
		s.housekeeping()
	}
}

// housekeepingTicks is the number of ticks between two rounds of housekeeping.
const housekeepingTicks = 10

// housekeeping does the periodic work: garbage collection, checkpoints, log compaction, and the end mark of an idle
// log. It visits the replicas that are awake, and the next few of the others.
func (s *Store) housekeeping() {
	visited := distinct(append(s.awakeReplicas(), s.nextReplicas(&s.housekept)...))
	s.checkMemberships(visited)
	s.dueQueues.sweeper.plan(s, visited)
	if s.clock.Anchored() {
		// NB: the time is read before the sequence, so the sequence includes everything that was applied by that time.
		s.applier.run(func() { s.holds.Sample(s.clock.Wall(), s.applier.seq, s.metrics.written()) })
	}
	discard := s.holds.Advance()
	s.engine.SetDiscard(discard)
	// The gaps of a wider window or of a paused job would be too many, so their readers do without them.
	oldest := max(s.oldestKept(), s.clock.Wall().Add(-time.Hour))
	s.gaps.Merge(max(discard, s.holds.SeqAt(oldest)), oldest)
	s.followWindow()
	s.checkpointDue()
	s.opts.Eraser.tick()
	s.reclaimDue(discard)
	s.recountDue(visited)
	s.countDeadDue(visited)
	s.surveyFrontiersDue()
	s.logs.trim(visited)
	s.logs.compact()
	if n := s.metrics.appends.Load(); n == s.appended {
		s.logWriter.maintain(s.log.MarkEnd)
	} else {
		s.appended = n
	}
}

// Stop takes a checkpoint and then ends the store. It calls done when the engine and the log are not used any more.
// Requests that are under way get no answer, except those that are parked.
func (s *Store) Stop(done func()) {
	if s.stopped() {
		done()
		return
	}
	s.checkpoint(raftlog.Batch{}, func() {
		s.halted.Store(true)
		s.refuseWaiters()
		s.logs.files.Post(func() { s.logWriter.run(done) }) // behind a compaction that is still running
	})
}

// RememberedBytes returns the size of the records in a span for which results are remembered under a name. Some of
// these results may not suit a reader.
func (s *Store) RememberedBytes(span keys.Span, name string) uint64 {
	return s.scans.Remembered(storefmt.DataSpan(span), name)
}

// Halt stops the store for good because of a failure that it has not met itself, such as damage that the engine has found
// in the background. The store answers no more requests. Options.OnFatal is called with err, unless the store has failed
// before.
func (s *Store) Halt(err error) { s.fatal(err) }

// failRead stops the store if a read of the engine has failed, and returns the error for the client. A damaged file is
// this store's alone, so the client retries at another replica. Any other error might stop that replica too.
func (s *Store) failRead(err error) error {
	if err == nil {
		return nil
	}
	s.fatal(err)
	if errors.Is(err, engine.ErrCorrupt) {
		return &api.UnavailableError{Reason: err.Error()}
	}
	return err
}
