package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/leftover"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// Eraser removes from the files of one store what was deleted, overwritten or expired before a timestamp, the barrier.
// The zero value is ready for Options.Eraser. It is safe for concurrent use.
//
// An erasure waits for the retention window, and covers everything up to its request. Covering only older data would
// seldom be faster: expired records and kept results are deleted late, and the engine keeps those versions for a window
// too.
//
// An erasure is a chain of steps. Each step schedules the next, or itself again if it has to wait:
//
//  1. survey searches the store for leftovers, until it finds a sequence that has none. A leftover is a record that is
//     not deleted yet, but may contain an erased key or value, such as a result that a session keeps for retries.
//  2. awaitDiscard waits until the discard sequence has reached that sequence.
//  3. rewriteEngine removes the old versions and the tombstones from the engine's files.
//  4. truncate drops the entries that wrote them from the Raft log.
//  5. awaitPurge waits until the log has deleted the segments with those entries.
//
// Rule C20: A store erases up to a sequence at which it has no leftovers.
// At that sequence, every replica has applied an entry above the barrier, no replica is being ingested or wiped, and
// package leftover finds no record to wait for. All data to erase is then an old version or a tombstone. When the
// discard sequence has reached that sequence, the engine drops those, and the log drops the entries that wrote them.
//
// Without it: the files are rewritten while a follower lacks the delete, or while a session has the value as a result.
//
// Tests: TestC20…; the simulation (erasures.go).
type Eraser struct {
	s *Store

	mu  sync.Mutex
	run *erasure // the current erasure, or nil
}

// erasure is one attempt to erase up to a barrier. Eraser.mu guards the fields that change, but a step may read the
// saved ones without it, because only steps write them.
type erasure struct {
	*Eraser
	savedErasure

	// next is the step that the ticker begins at notBefore on the monotonic clock. It is nil while a step runs, and
	// after the last step.
	next      func()
	notBefore time.Duration
	cancel    context.CancelFunc // interrupts the rewrite of the engine's files

	// ranges is the number of ranges that the last survey waited for, and shrunk is when that number last fell. Only
	// surveys use them, without the lock.
	ranges int
	shrunk hlc.Timestamp

	// Progress reports these fields.
	phase     locuspb.StoreErasure_Phase
	until     hlc.Timestamp
	bytesLeft int64
	obstacle  string
}

// savedErasure is the part of an erasure that checkpoints save. The fields are encoded in this order, in big endian.
type savedErasure struct {
	Barrier hlc.Timestamp
	// Seq is the sequence without leftovers, or 0 until a survey has found one.
	Seq ids.Seq
	// Sampled is a time by which the store has sampled Seq for its retention window. The discard sequence can reach Seq
	// once no timestamp below Sampled has to be readable.
	Sampled hlc.Timestamp
}

const (
	// surveyPause is the pause after a search for leftovers, as a multiple of the time that it took.
	surveyPause = 20
	// leftoversOverdue is how long leftovers may outlast their expiry before they are reported as an obstacle. The time
	// starts again whenever the number of ranges with leftovers falls.
	leftoversOverdue = 3 * outcomeScanEvery
	// maxWaitingSteps bounds the commands that surveys add to the queue of a sequencer that makes no progress.
	maxWaitingSteps = 100
	// erasureRetry is the pause before a step that has met an obstacle is repeated.
	erasureRetry = 10 * time.Second
)

// Order makes the store erase up to a barrier, in place of any other erasure. A barrier of 0 only cancels the current
// erasure. Repeating an order has no effect.
//
// REQUIRES: all nodes support cluster version 20.
func (e *Eraser) Order(barrier hlc.Timestamp) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.run == nil || e.run.Barrier != barrier {
		e.beginLocked(savedErasure{Barrier: barrier})
	}
}

// beginLocked cancels the current erasure, and begins one from the given state unless its barrier is 0.
func (e *Eraser) beginLocked(from savedErasure) {
	if e.run != nil && e.run.cancel != nil {
		e.run.cancel()
	}
	e.run = nil
	if from.Barrier == 0 {
		return
	}

	e.run = &erasure{Eraser: e, savedErasure: from}
	e.run.next = e.run.begin
	if from.Seq != 0 {
		e.run.next = e.run.awaitDiscard
	}
}

// Progress returns the state of the current erasure, or nil. REQUIRES: the store has been opened.
func (e *Eraser) Progress() *locuspb.StoreErasure {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.run
	if x == nil {
		return nil
	}
	return &locuspb.StoreErasure{
		StoreId:   uint64(e.s.opts.StoreID),
		Barrier:   uint64(x.Barrier),
		Phase:     x.phase,
		Until:     uint64(x.until),
		BytesLeft: uint64(x.bytesLeft),
		Obstacle:  x.obstacle,
		HeldBelow: uint64(x.Sampled),
	}
}

// open resumes the erasure that the last checkpoint saved.
//
// REQUIRES: the snapshot files of the previous process still exist.
func (e *Eraser) open(s *Store) error {
	e.s = s
	records := s.log.StoreRecords(storefmt.RecordErasure)
	if len(records) == 0 {
		return nil
	}
	var saved savedErasure
	if _, err := binary.Decode(records[0].Value, binary.BigEndian, &saved); err != nil {
		return fmt.Errorf("raftstore: erasure record: %w", err)
	}

	// Crash: a snapshot file means that an ingest may have been interrupted. Recovery undoes its writes, but they stay
	// in the engine's files and may include leftovers (rule C21). So the saved erasure is deleted, by writing the
	// records of an Eraser that has none, and the next order starts from the beginning.
	if snapshots, err := s.opts.Files.List(s.opts.SnapshotDir); err != nil || len(snapshots) > 0 {
		return errors.Join(s.log.Append(&raftlog.Batch{Store: e.records()}), s.log.Sync())
	}
	e.beginLocked(saved)
	return nil
}

// records returns the record that a checkpoint saves. It has no value if there is no erasure.
//
// REQUIRES: the apply queue, so that the checkpoint covers the saved sequence.
func (e *Eraser) records() []raftlog.StoreRecord {
	e.mu.Lock()
	defer e.mu.Unlock()
	rec := raftlog.StoreRecord{Kind: storefmt.RecordErasure}
	if e.run != nil {
		rec.Value, _ = binary.Append(nil, binary.BigEndian, e.run.savedErasure) // cannot fail: the size is fixed
	}
	return []raftlog.StoreRecord{rec}
}

// ingesting is called with each record of a snapshot, before the engine gets it.
//
// Rule C21: A snapshot with leftovers restarts a store's erasure.
// A crash during any ingest restarts it too. The snapshot's sender had the same leftovers, so it needs at least a
// retention window to finish its own erasure. The placement driver therefore learns of the restart before all stores
// have reported that they are done.
//
// Without it: a store finishes its erasure, and then receives a range with an expired record. That record's version
// stays in the files.
//
// Tests: TestC21….
func (e *Eraser) ingesting(op engine.Op) {
	if op.Delete || op.Key[0] == storefmt.PrefixData {
		return
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.run; x != nil {
		// A record that cannot be decoded counts as a leftover.
		found := x.newSurvey()
		if found.Add(op.Key, op.Value) != nil || found.Until != 0 {
			e.beginLocked(savedErasure{Barrier: x.Barrier})
		}
	}
}

// tick begins the next step, if it is due. REQUIRES: the ticker.
func (e *Eraser) tick() {
	var step func()
	e.mu.Lock()
	if x := e.run; x != nil && e.s.opts.Monotonic() >= x.notBefore && e.s.clock.Anchored() {
		step = x.next
		x.next = nil
	}
	e.mu.Unlock()

	if step != nil {
		step()
	}
}

// update calls f with Eraser.mu held.
func (x *erasure) update(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
}

// then ends a step, and schedules the next one for the first tick after a pause. If another erasure has replaced this
// one, the next step never runs.
func (x *erasure) then(next func(), pause time.Duration) {
	x.update(func() {
		x.next = next
		x.notBefore = x.s.opts.Monotonic() + pause
	})
}

// report sets what Progress returns.
func (x *erasure) report(phase locuspb.StoreErasure_Phase, until hlc.Timestamp, obstacle string) {
	x.update(func() {
		x.phase = phase
		x.until = until
		x.obstacle = obstacle
	})
}

func (x *erasure) newSurvey() *leftover.Survey {
	return &leftover.Survey{Barrier: x.Barrier, TaskKept: taskResultKept}
}

// begin takes a checkpoint before the first survey. Only a checkpoint raises the discard sequence, which on an idle
// store would otherwise be too low for forgetBounds.
func (x *erasure) begin() {
	x.s.checkpoint(raftlog.Batch{}, func() { x.then(x.survey, 0) })
}

// forgetBounds removes the former boundaries of merged ranges from the replicas' lineages, because those boundaries are
// users' keys. It skips a lineage whose boundaries readers still need. REQUIRES: the apply queue.
func (a *applier) forgetBounds() {
	for _, r := range a.s.allReplicas() {
		if st := r.snapshot(); st.desc == nil || st.gone || st.ingesting {
			continue
		}
		history := r.history.WithoutBounds(a.s.holds.Discarded())
		if history == nil {
			continue
		}

		r.update(func(*replicaState) { r.history = history })
		a.seq++
		op := engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixLineage), Value: history.Encode()}
		if err := a.s.commit(engine.Batch{Seq: a.seq, Ops: []engine.Op{op}}); err != nil {
			a.s.fatal(err)
			return
		}
	}
}

// survey searches the newest state for leftovers. It chooses the sequence on the apply queue, between two ingests, and
// leaves the scan to the disk queue.
func (x *erasure) survey() {
	s := x.s
	s.applier.run(func() {
		s.applier.whenNoIngest(func() {
			s.applier.forgetBounds()

			// A removed replica's data is not deleted until its wipe has finished.
			wiping := slices.ContainsFunc(s.allReplicas(), func(r *Replica) bool { return r.snapshot().gone })
			s.mu.RLock()
			wiping = wiping || len(s.mu.wiping) > 0
			s.mu.RUnlock()

			seq := s.holds.Acquire(s.applier.seq)
			s.exec.Go(QueueDisk, func() { x.surveyAt(seq, wiping) })
		})
	})
}

// surveyAt scans the engine at seq, and releases the hold on it. wiping says that the data of a removed replica was
// still being deleted at that sequence.
func (x *erasure) surveyAt(seq ids.Seq, wiping bool) {
	s := x.s
	defer s.holds.Release(seq)

	found := x.newSurvey()
	began := s.opts.Monotonic()
	if s.stopped() || s.failRead(found.Scan(s.engine, seq)) != nil {
		return
	}

	// If nothing is left, a checkpoint saves the sequence, so that a restart resumes from it.
	now := s.clock.Wall()
	if found.Until == 0 && !wiping {
		x.update(func() {
			x.Seq = seq
			x.Sampled = now.Add(sampleSlack)
		})
		s.checkpoint(raftlog.Batch{}, func() { x.then(x.awaitDiscard, 0) })
		return
	}

	// Otherwise this store's leaseholders are asked to delete their leftovers. That has to wait until the clock has
	// passed the barrier, because only an entry above the barrier helps.
	x.report(locuspb.StoreErasure_PHASE_DELETING, found.Until, x.obstacleIn(found, now))
	leading := slices.DeleteFunc(s.replicasOf(found.Ranges), func(r *Replica) bool {
		return now <= x.Barrier || !r.snapshot().leaseholder || r.seq.steps.length.Load() > maxWaitingSteps
	})
	x.hurry(leading, surveyPause*(s.opts.Monotonic()-began))
}

// obstacleIn describes what keeps a survey's leftovers from being deleted, or returns "" if waiting should suffice. It
// also updates x.ranges and x.shrunk.
func (x *erasure) obstacleIn(found *leftover.Survey, now hlc.Timestamp) string {
	ranges := found.Ranges
	if r, ok := x.s.Lookup(found.Key); ok && found.Key != nil {
		ranges = append(ranges, r.Descriptor.ID)
	}
	if len(ranges) < x.ranges {
		x.shrunk = now
	}
	x.ranges = len(ranges)

	switch {
	case found.Backlog:
		return `a restored job has yet to handle old changes: see "locus job list", and let it catch up or cancel it`
	case len(ranges) > 0 && now.Sub(max(found.Until, x.shrunk)) > leftoversOverdue:
		return fmt.Sprintf("range %s is unavailable, or has not finished deleting what has expired", ranges[0])
	}
	return ""
}

// hurry makes each of the leaseholders run tidy and then its sweeper, which an idle range would put off. It handles
// Options.PacedReplicas of them per tick. After the last one, the next survey follows after the pause.
func (x *erasure) hurry(leading []*Replica, pause time.Duration) {
	s := x.s
	n := min(len(leading), s.opts.PacedReplicas)
	for _, r := range leading[:n] {
		r.seq.queueStep(&command{
			share: sweepShare,
			act:   x.tidy,
			done:  func(*locuspb.Response) { s.dueQueues.sweeper.schedule(r) },
		})
	}

	if n < len(leading) {
		x.then(func() { x.hurry(leading[n:], pause) }, 0)
	} else {
		x.then(x.survey, pause)
	}
}

// tidy is the command by which a range catches up with the barrier. It deletes the sessions that have ended, and
// brings the range's expiry state up to date.
func (x *erasure) tidy(b *batch) (*locuspb.Response, error) {
	if !b.pruned {
		b.pruneSessions(x.s.opts.MaxEntryCommands)
	}

	// If a record may have expired by the barrier, a sweep has to delete it. If none has, but the applied state does
	// not show that yet, a sweep without keys records it on all replicas.
	index := b.q.expiring.Load()
	applied := b.q.r.snapshot().applied
	if left := index.State(); left.First <= x.Barrier {
		index.Hurry()
	} else if leftover.Behind(&applied, x.Barrier) {
		b.entry.Sweep = &entry.Sweep{Left: left}
	}

	if b.empty() && len(b.order) == 0 {
		return &locuspb.Response{}, nil
	}
	// The entry also advances the range's idle jobs. A paused trigger would otherwise need history to get past this
	// entry, although it changes no data (rule Y5).
	return &locuspb.Response{}, b.jobs().AdvanceIdleJobs(nil)
}

// awaitDiscard waits until no reader, hold or retention window needs the versions below the sequence without leftovers.
func (x *erasure) awaitDiscard() {
	s := x.s
	if s.holds.Discarded() >= x.Seq {
		x.report(locuspb.StoreErasure_PHASE_REWRITING, 0, "")
		x.rewriteEngine()
		return
	}

	now := s.clock.Wall()
	until := x.Sampled.Add(s.affordedWindow())
	obstacle := ""
	blocks := func(kept hlc.Timestamp) bool { return kept != 0 && kept < x.Sampled }
	switch {
	case now < until || blocks(s.holds.OldestHeld(now)):
		// The retention window or one of the cluster's holds still needs the versions.
	case blocks(s.holds.OldestKept(now)):
		obstacle = fmt.Sprintf(`the job %q keeps its unread changes: let it catch up, or end it with "locus job cancel"`,
			s.budget.slowestJob.Load())
	case s.checkpoints.requested.Load() == 0:
		s.checkpoint(raftlog.Batch{}, nil) // only a checkpoint raises the discard sequence
	}
	x.report(locuspb.StoreErasure_PHASE_RETAINING, until, obstacle)

	// This step runs on every tick until the window has passed. Then it backs off, as each try may take a checkpoint.
	overdue := now.Sub(until)
	x.then(x.awaitDiscard, min(overdue/10, erasureRetry))
}

// rewriteEngine makes the engine erase its files. Only one rewrite may run at a time, so it waits for the reclaimer's,
// and then counts as the reclaimer's next rewrite. REQUIRES: the ticker.
func (x *erasure) rewriteEngine() {
	s := x.s
	reclaim := &s.reclaim
	if reclaim.running {
		x.then(x.rewriteEngine, 0)
		return
	}
	reclaim.running = true
	reclaim.due = 0
	reclaim.began = s.opts.Monotonic()
	dead, _ := reclaim.Advance(s.holds.Discarded())

	ctx, cancel := context.WithCancel(context.Background())
	x.update(func() { x.cancel = cancel })
	s.exec.Go(QueueDisk, func() {
		defer reclaim.ended.Store(true)
		defer cancel()
		if s.stopped() {
			return
		}

		err := s.engine.(engine.Eraser).Erase(ctx, x.Seq, func(left int64) {
			x.update(func() {
				x.bytesLeft = left
				x.obstacle = ""
			})
		})
		if errors.Is(err, engine.ErrEraseInterrupted) {
			x.report(locuspb.StoreErasure_PHASE_REWRITING, 0, "its disk is too full to rewrite the files")
			x.then(x.rewriteEngine, erasureRetry)
		} else if s.failRead(err) == nil {
			reclaim.Freed(dead)
			// The bounds of cached gaps can be deleted keys, which checkpoints would write to the log.
			s.gaps.Clear()
			x.beginTruncation()
		}
	})
}

// beginTruncation reads each range's applied index as of the discard sequence, and has the logs truncated up to those
// indexes after a checkpoint. These entries are older than the retention window, so only a follower that has been away
// for long needs a Raft snapshot in their place.
func (x *erasure) beginTruncation() {
	s := x.s
	seq := s.holds.AcquireOldest()
	defer s.holds.Release(seq)

	upTo := make(map[ids.RangeID]ids.Index)
	for _, id := range s.log.Groups() {
		var applied storefmt.AppliedState
		value, _, found, err := s.engine.Get(storefmt.LocalKey(id, storefmt.SuffixApplied), seq)
		if found {
			applied, err = storefmt.DecodeApplied(value)
		}
		if s.failRead(err) != nil {
			return
		}
		upTo[id] = applied.Index
	}
	s.checkpoint(raftlog.Batch{}, func() { x.truncate(upTo) })
}

// truncate asks each replica to drop its log entries up to its index in upTo, and repeats until all those entries are
// gone. Then it makes the log purge its segments. REQUIRES: the log writer's queue.
func (x *erasure) truncate(upTo map[ids.RangeID]ids.Index) {
	s := x.s
	pending := false
	obstacle := ""
	pause := time.Duration(0)
	for _, id := range s.log.Groups() {
		if dropped, last := s.log.Bounds(id); dropped >= min(last, upTo[id]) {
			continue
		}
		pending = true

		r := s.replica(id)
		if r == nil {
			continue
		}
		if r.snapshot().damaged {
			// A damaged replica keeps its log, because it may not send a Raft snapshot instead (rule O12).
			obstacle = fmt.Sprintf("its replica of range %s is damaged, and has to be replaced first", id)
			pause = erasureRetry
		} else {
			r.post(raftInput{run: func() { r.truncate(upTo[id]) }})
		}
	}
	x.report(locuspb.StoreErasure_PHASE_REWRITING, 0, obstacle)

	if pending {
		// The checkpoint leads back to the log writer's queue. It also ends the logs of ranges that were merged away,
		// which have no replica to truncate them.
		retry := func() { s.checkpoint(raftlog.Batch{}, func() { x.truncate(upTo) }) }
		x.then(retry, pause)
		return
	}
	s.logWriter.maintain(func() error {
		defer x.then(x.awaitPurge, 0)
		return s.log.(raftlog.Purger).Purge()
	})
}

// awaitPurge waits until the log has deleted its old segments, which completes the erasure.
func (x *erasure) awaitPurge() {
	if !x.s.log.(raftlog.Purger).Purged() {
		x.then(x.awaitPurge, 0)
		return
	}
	x.report(locuspb.StoreErasure_PHASE_DONE, 0, "")
}
