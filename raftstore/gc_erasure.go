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
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/leftover"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// Eraser removes from the files of one store what was deleted, overwritten or expired before a timestamp, the barrier. The
// zero value is ready for Options.Eraser. It is safe for concurrent use.
//
// Rule C20: A store erases up to a sequence at which it has no leftovers.
// At that sequence, every replica has applied an entry above the barrier, no replica is being ingested or wiped, and no
// record of package leftover exists. Everything dead is then an old version or a tombstone. When the discard sequence has
// passed that sequence, the engine drops those, and the log drops the entries that wrote them.
//
// Without it: the files are rewritten while a follower lacks the delete, or while a session has the value as a result.
//
// Tests: TestC20…; the simulation (erasures.go).
type Eraser struct {
	s *Store

	mu  sync.Mutex
	run *erasure // nil: there is none
}

// erasure is one attempt. Eraser.mu guards its fields, except for the barrier, which never changes.
type erasure struct {
	*Eraser
	savedErasure
	// next is the step that the ticker begins at notBefore on the monotonic clock; nil while a step runs.
	next      func()
	notBefore time.Duration
	cancel    context.CancelFunc // ends the rewrite of the engine's files

	// ranges had leftovers at the last survey, and shrunk is when that number last fell. Only surveys use them.
	ranges int
	shrunk hlc.Timestamp

	phase     locuspb.StoreErasure_Phase
	until     hlc.Timestamp
	bytesLeft int64
	obstacle  string
}

// savedErasure is the part of an erasure that checkpoints save, in this order and in big endian.
type savedErasure struct {
	Barrier hlc.Timestamp
	Seq     ids.Seq       // the sequence without leftovers; 0: none was found yet
	Sampled hlc.Timestamp // the discard sequence can reach Seq when no timestamp below this one has to be readable
}

const (
	// surveyPause is the pause after a search for leftovers, as a multiple of the time that it took.
	surveyPause = 20
	// leftoversOverdue is how long leftovers may outlast their expiry, without becoming fewer, before they count as an obstacle.
	leftoversOverdue = 3 * outcomeScanEvery
	// maxWaitingSteps bounds the steps that surveys queue in a range that evaluates none.
	maxWaitingSteps = 100
	// erasureRetry is the pause before a step is repeated that has met an obstacle.
	erasureRetry = 10 * time.Second
)

// Order makes the store erase up to a barrier, in place of any other erasure; 0: none. Repeating an order has no effect.
// REQUIRES: all nodes support cluster version 20.
func (e *Eraser) Order(barrier hlc.Timestamp) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.run == nil || e.run.Barrier != barrier {
		e.beginLocked(savedErasure{Barrier: barrier})
	}
}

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
		StoreId: uint64(e.s.opts.StoreID), Barrier: uint64(x.Barrier), Phase: x.phase, Until: uint64(x.until),
		BytesLeft: uint64(x.bytesLeft), Obstacle: x.obstacle, HeldBelow: uint64(x.Sampled),
	}
}

// open resumes the erasure of the last checkpoint. REQUIRES: the snapshot files of the previous process still exist.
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
	if snapshots, err := s.opts.Files.List(s.opts.SnapshotDir); err != nil || len(snapshots) > 0 {
		// Crash: the engine may have undone versions from a snapshot with leftovers (rule C21).
		return errors.Join(s.log.Append(&raftlog.Batch{Store: e.records()}), s.log.Sync())
	}
	e.beginLocked(saved)
	return nil
}

// records returns what a checkpoint saves. REQUIRES: the apply queue, so that the checkpoint covers the saved sequence.
func (e *Eraser) records() []raftlog.StoreRecord {
	e.mu.Lock()
	defer e.mu.Unlock()
	rec := raftlog.StoreRecord{Kind: storefmt.RecordErasure}
	if e.run != nil {
		rec.Value, _ = binary.Append(nil, binary.BigEndian, e.run.savedErasure) // it has a fixed size
	}
	return []raftlog.StoreRecord{rec}
}

// ingesting is called with each record of a snapshot, before the engine gets it.
//
// Rule C21: A snapshot with leftovers restarts a store's erasure.
// So does a crash during any ingest. The sender cannot be done for a retention window, so the placement driver hears of
// the restart in time.
//
// Without it: a store is done, and then receives a range with an expired record. Its old version stays in the files.
//
// Tests: TestC21….
func (e *Eraser) ingesting(op engine.Op) {
	if op.Delete || op.Key[0] == storefmt.PrefixData {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.run; x != nil {
		if found := x.newSurvey(); found.Add(op.Key, op.Value) != nil || found.Until != 0 {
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

func (x *erasure) update(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
}

// then ends a step. If the erasure has been replaced, the next one never runs.
func (x *erasure) then(next func(), pause time.Duration) {
	x.update(func() { x.next, x.notBefore = next, x.s.opts.Monotonic()+pause })
}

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

// begin takes a checkpoint, without which the discard sequence of an idle store is too low for forgetBounds.
func (x *erasure) begin() { x.s.checkpoint(raftlog.Batch{}, func() { x.then(x.survey, 0) }) }

// forgetBounds removes former range boundaries, which are users' keys, from the lineages. REQUIRES: the apply queue.
func (a *applier) forgetBounds() {
	for _, r := range a.s.allReplicas() {
		if st := r.snapshot(); st.desc == nil || st.gone || st.ingesting {
			continue
		}
		if h := r.history.WithoutBounds(a.s.holds.Discarded()); h != nil {
			r.update(func(*replicaState) { r.history = h })
			a.seq++
			op := engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixLineage), Value: h.Encode()}
			if err := a.s.commit(engine.Batch{Seq: a.seq, Ops: []engine.Op{op}}); err != nil {
				a.s.fatal(err)
				return
			}
		}
	}
}

// survey searches the newest state for leftovers.
func (x *erasure) survey() {
	s := x.s
	s.applier.run(func() {
		s.applier.whenNoIngest(func() {
			s.applier.forgetBounds()
			wiping := slices.ContainsFunc(s.allReplicas(), func(r *Replica) bool { return r.snapshot().gone })
			s.mu.RLock()
			wiping = wiping || len(s.mu.wiping) > 0
			s.mu.RUnlock()
			seq := s.holds.Acquire(s.applier.seq)
			s.exec.Go(QueueDisk, func() { x.surveyAt(seq, wiping) })
		})
	})
}

func (x *erasure) surveyAt(seq ids.Seq, wiping bool) {
	s, found := x.s, x.newSurvey()
	defer s.holds.Release(seq)
	began := s.opts.Monotonic()
	if s.stopped() || s.failRead(found.Scan(s.engine, seq)) != nil {
		return
	}
	now := s.clock.Wall()
	if found.Until == 0 && !wiping {
		x.update(func() {
			x.Seq = seq
			x.Sampled = now.Add(sampleSlack)
		})
		s.checkpoint(raftlog.Batch{}, func() { x.then(x.awaitDiscard, 0) })
		return
	}
	x.report(locuspb.StoreErasure_PHASE_DELETING, found.Until, x.obstacleIn(found, now))
	leading := slices.DeleteFunc(s.replicasOf(found.Ranges), func(r *Replica) bool {
		return now <= x.Barrier || !r.snapshot().leaseholder || r.seq.steps.length.Load() > maxWaitingSteps
	})
	x.hurry(leading, surveyPause*(s.opts.Monotonic()-began))
}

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

// hurry makes leaseholders write the entries that an idle range would put off, a few at a time. A survey follows after a pause.
func (x *erasure) hurry(leading []*Replica, pause time.Duration) {
	s := x.s
	n := min(len(leading), x.s.opts.PacedReplicas)
	for _, r := range leading[:n] {
		r.seq.queueStep(&command{share: sweepShare, act: x.tidy, done: func(*locuspb.Response) { s.dueQueues.sweeper.schedule(r) }})
	}
	if n < len(leading) {
		x.then(func() { x.hurry(leading[n:], pause) }, 0)
	} else {
		x.then(x.survey, pause)
	}
}

// tidy deletes the sessions that have ended. It also asks for a sweep, or records that nothing has expired before the barrier.
func (x *erasure) tidy(b *batch) (*locuspb.Response, error) {
	if !b.pruned {
		b.pruneSessions(x.s.opts.MaxEntryCommands)
	}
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
	return &locuspb.Response{}, b.jobs().AdvanceIdleJobs(nil) // or a paused trigger would need history for this entry (rule Y5)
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
	holds := func(t hlc.Timestamp) bool { return t != 0 && t < x.Sampled }
	switch {
	case now < until || holds(s.holds.OldestHeld(now)):
	case holds(s.holds.OldestKept(now)):
		obstacle = fmt.Sprintf("a paused or slow job keeps its unread changes for up to %s", duration.Format(s.opts.UnreadKept))
	case s.checkpoints.requested.Load() == 0:
		s.checkpoint(raftlog.Batch{}, nil) // only a checkpoint raises the discard sequence
	}
	x.report(locuspb.StoreErasure_PHASE_RETAINING, until, obstacle)
	x.then(x.awaitDiscard, min(now.Sub(until)/10, erasureRetry))
}

// rewriteEngine takes the place of the reclaimer's next rewrite.
func (x *erasure) rewriteEngine() {
	s := x.s
	c := &x.s.reclaim
	if c.running {
		x.then(x.rewriteEngine, 0)
		return
	}
	c.running = true
	c.due = 0
	c.began = s.opts.Monotonic()
	dead, _ := c.Advance(s.holds.Discarded())
	ctx, cancel := context.WithCancel(context.Background())
	x.update(func() { x.cancel = cancel })
	s.exec.Go(QueueDisk, func() {
		defer c.ended.Store(true)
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
			c.Freed(dead)
			s.gaps.Clear() // gaps begin at deleted keys, and checkpoints save those
			x.beginTruncation()
		}
	})
}

// beginTruncation finds the log entries that were applied at the discard sequence. They are older than the retention window, so
// only a follower that has been away for long needs a snapshot in their place.
func (x *erasure) beginTruncation() {
	s := x.s
	old := make(map[ids.RangeID]ids.Index)
	seq := s.holds.AcquireOldest()
	defer s.holds.Release(seq)
	for _, id := range s.log.Groups() {
		value, _, found, err := s.engine.Get(storefmt.LocalKey(id, storefmt.SuffixApplied), seq)
		var applied storefmt.AppliedState
		if found {
			applied, err = storefmt.DecodeApplied(value)
		}
		old[id] = applied.Index
		if s.failRead(err) != nil {
			return
		}
	}
	s.checkpoint(raftlog.Batch{}, func() { x.truncate(old) })
}

// truncate drops each group's entries up to an index, and then the log's segments. REQUIRES: the log writer's queue.
func (x *erasure) truncate(old map[ids.RangeID]ids.Index) {
	s := x.s
	pending := false
	obstacle := ""
	pause := time.Duration(0)
	for _, id := range s.log.Groups() {
		if first, last := s.log.Bounds(id); first >= min(last, old[id]) {
			continue
		}
		pending = true
		if r := s.replica(id); r != nil && r.snapshot().damaged { // it cannot send a snapshot instead (rule O12)
			obstacle = fmt.Sprintf("its replica of range %s is damaged, and has to be replaced first", id)
			pause = erasureRetry
		} else if r != nil {
			r.post(raftInput{run: func() { r.truncate(old[id]) }})
		}
	}
	x.report(locuspb.StoreErasure_PHASE_REWRITING, 0, obstacle)
	if pending { // a checkpoint also ends the logs of merged ranges
		x.then(func() { s.checkpoint(raftlog.Batch{}, func() { x.truncate(old) }) }, pause)
		return
	}
	s.logWriter.maintain(func() error {
		defer x.then(x.awaitPurge, 0)
		return s.log.(raftlog.Purger).Purge()
	})
}

func (x *erasure) awaitPurge() {
	if !x.s.log.(raftlog.Purger).Purged() {
		x.then(x.awaitPurge, 0)
		return
	}
	x.report(locuspb.StoreErasure_PHASE_DONE, 0, "")
}
