package raftstore

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/cohort"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/fairqueue"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/internal/outcomes"
	"github.com/locuskv/locus/raftstore/internal/overlay"
	"github.com/locuskv/locus/raftstore/internal/reserve"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/internal/sweep"
)

// command is one unit of work that waits in a sequencer.
type command struct {
	req *locuspb.Request // a write or a call; nil for the store's own commands
	// witness is that of req if the command observes only this range. A command that has also observed others, after it
	// was sent, has none: its outcome must hold at that later time (rule D15).
	witness *locuspb.Witness
	// closeTo asks for an entry that closes this timestamp (0: none).
	closeTo hlc.Timestamp
	// closeNow asks for an entry that closes its own timestamp.
	closeNow bool
	// change makes the command a descriptor change, which goes alone (rule A2).
	change *descriptorChange
	// act makes it a command of the store's own: it uses the batch's reader and writes into the batch.
	act func(*batch) (*locuspb.Response, error)
	// share makes it a step of a job, which gets one in so many parts of the range's time (eval_jobqueue.go).
	share int
	// task is the task whose call req is; nil: it is the call of a client.
	task *taskRun
	// attempt is the outcome of a run of an optimistic call (rule A7); nil for all other commands.
	attempt *attempt
	// try is the attempt of a transaction that req commits; nil for all other commands.
	try *try
	// home runs the procedure that req calls; nil for all other commands.
	home *homeCall
	// wait says why the command was last blocked; nil: it never was (txn_waitqueue.go).
	wait *lockWait
	// writer is set once the command has been compared with reservations (txn_reserve_write.go).
	writer *reserve.Writer
	// backlog: the command has been postponed, and counts against the limit of such commands wherever it waits.
	backlog bool
	bytes   int
	arrived time.Duration // Options.Stopwatch when it came, or 0: it is not timed
	// ridesUntil is the time of Options.Stopwatch up to which an unlock waits for another entry; 0: it has not waited.
	ridesUntil time.Duration
	// timeline records the stages of the request that waits for the command, until done is called. It may be nil.
	timeline *timeline.Timeline
	done     func(*locuspb.Response)
}

// descriptorChange is a split, a replica change or a step of a merge, requested for a certain epoch.
type descriptorChange struct {
	epoch topology.Epoch
	// build makes the new descriptor, and that of a split's child, from the current one, or it refuses.
	build func(current *topology.Descriptor) (left, right *topology.Descriptor, err error)
	// merge is set instead of build for a step of a merge. mergeFrom is the merge state that the range must have, which
	// is zero for all other changes (rule M2).
	merge     *merge.Step
	mergeFrom merge.State
}

// retryAfter is the pause that a client is asked to make after it was refused because of too much load.
const retryAfter = 50 * time.Millisecond

// fail completes a command with an error.
func (c *command) fail(err error) { c.done(&locuspb.Response{Error: api.ToProto(err)}) }

// mayRunFunction reports whether the evaluation of a command may run a user's function.
func (c *command) mayRunFunction() bool {
	switch c.req.GetOp().(type) {
	case *locuspb.Request_Write, *locuspb.Request_Lock, *locuspb.Request_Unlock:
		return false
	case *locuspb.Request_Transact:
		return message.Call(c.req) != nil
	}
	return true
}

// answer is an evaluated command with the response that it gets once its entry is applied.
type answer struct {
	cmd  *command
	resp *locuspb.Response
}

// inflight is one evaluated batch that is not answered yet. Batches are answered in the order of their evaluation.
type inflight struct {
	base     uint64 // the base of its entry, or of the next entry if the batch has none
	entry    *entry.Batch
	proposed time.Duration // Options.Stopwatch when its entry was proposed
	answers  []answer
	// rode counts the answers to unlocks that have waited for an entry (rule T34).
	rode   int
	cohort cohort.Ticket
	// ceiling is the one that its entry sets, or 0. readers wait for that entry to close a timestamp (read_ceiling.go).
	ceiling hlc.Timestamp
	readers []answer
	// postponed: it is a batch of postponed commands (eval_postpone.go). bytes is the approximate size of its entry.
	postponed bool
	bytes     int
	// applied: the entry was accepted and its writes are visible. read, for a batch without an entry: a leadership
	// check that was made after its evaluation has succeeded or failed (rule A3).
	applied, read bool
}

// enter begins a stage for all commands of the batch.
func (f *inflight) enter(stage timeline.Stage, now time.Duration) {
	for _, a := range f.answers {
		a.cmd.timeline.EnterAt(stage, now)
	}
}

func (f *inflight) complete() bool {
	if f.entry != nil {
		return f.applied
	}
	return f.read
}

// sequencer is the queue of a range's writes on its leaseholder. It evaluates commands one after another against the
// engine and the overlay, which has the writes that are proposed and not yet applied. The writes of all commands that
// were waiting become one batch entry (docs/internals/ARCHITECTURE.md, "The path of a write").
//
// Three components use it: callers that submit commands, the evaluation on its own queue, and the publication of
// applied entries. The state that they share is guarded by mu. Everything else is accessed by the evaluation only.
//
// Rule C1: New leaders and new ranges write above all earlier timestamps.
// A new leader assigns timestamps above everything in its log and applied state. A split closes its own timestamp, and
// the new range starts with that as both its last and its closed timestamp. An entry never closes a timestamp above its
// own, and a read above the leaseholder's clock is rejected.
//
// Without it: the new range writes a version with a lower timestamp than one that its parent wrote.
//
// Tests: TestC1ANewLeaderBeginsAboveTheLog, TestC1AChildBeginsAboveItsParent, TestC1ClosingIsBoundedByTheClock.
type sequencer struct {
	r     *Replica
	queue Queue // QueueEval
	// stepping is step, as a value that is allocated once.
	stepping func()
	// appliedKey is the engine key of the range's applied state.
	appliedKey []byte

	mu struct {
		sync.Mutex
		waiting   []*command
		bytes     int
		scheduled bool
		inflight  []*inflight
		// open: commands are accepted. It is false while this replica is not the leaseholder.
		open bool
		// released has the sessions of clients that have closed, until an entry deletes them (see eval_sessions.go).
		released releases
		ceiling  ceiling
		latency  latency
	}
	// held is about how many bytes of tasks and messages the range has (see job_limits.go).
	held heldBytes
	// expiring lists the keys that expire next, with the writes that are proposed (gc_expiry.go). It is nil while this
	// replica is not the leaseholder.
	expiring atomic.Pointer[sweep.Index]
	// expiriesAwaited is the timestamp until which a reader of changes is waiting for expiries (internal/feed).
	expiriesAwaited atomic.Uint64
	// filled is the used part of the session table's limit, in thousandths. It is 0 while this replica is not the
	// leaseholder.
	filled atomic.Uint32
	// crowdedUntil is the timestamp until which the session table stays about half full or fuller if no further command
	// comes; 0 if it is emptier.
	crowdedUntil atomic.Uint64
	// validityAsked is the time in the witness of the last get that has asked for its validity.
	validityAsked atomic.Int64
	surveyed      hlc.Timestamp // timestamp of the batch after which crowdedUntil was last computed

	// The fields from here on are accessed by the evaluation only.

	term ids.Term // term in which this replica is the leaseholder; 0 if it is not
	// generation identifies an uninterrupted series of evaluations. The Raft side drops proposals of older generations.
	generation uint64
	// resumeAt is the index that must be applied before evaluation continues after a reset. By then the fate of all
	// earlier proposals that reached the log is known.
	resumeAt ids.Index
	base     uint64
	lastTS   hlc.Timestamp
	closed   hlc.Timestamp
	// lastData is a timestamp above which no entry has written data.
	lastData hlc.Timestamp
	frozen   bool // for a merge, in the state that this step reads
	overlay  *overlay.Overlay
	sessions *session.Table
	outcomes *outcomes.Index
	// locks has the range's locks, with those that are proposed. bounds is the epoch at which it was loaded.
	locks  *locks.Table
	bounds uint64
	// blocked has the commands that wait for locks.
	blocked lockWaitQueue
	// reserved has the range's reservations. reservedAlarm is when they are advanced next; 0: no alarm is set.
	reserved      *reserve.Table
	reservedAlarm time.Duration
	// postponed has the commands that wait for an entry in which their keys are not taken.
	postponed postponedQueue
	// leaving has the applied batches whose writes are removed from the overlay before the next evaluation (rule A4).
	leaving []*inflight
	// slow has the waiting calls of functions that take long.
	slow fairqueue.Queue[*command]
	// steps has the waiting steps of jobs.
	steps jobQueue
	timer Timer
	// alarm is the time at which the timer schedules the next round of slow calls, or the next step of a job.
	alarm time.Duration
	// pacedUntil is the time of Options.Stopwatch at which the timer ends a gap between entries (eval_pacing.go).
	pacedUntil time.Duration
	// member is the range's place in the store's cohorts, and ride says whether its unlocks wait (eval_cohort.go).
	member cohort.Member
	ride   ride
}

func newSequencer(r *Replica) *sequencer {
	q := &sequencer{r: r, queue: r.store.exec.NewQueue(QueueEval), overlay: &overlay.Overlay{}, timer: r.store.timer()}
	q.stepping, q.reserved = q.step, reserve.NewTable(&r.store.reservations)
	q.appliedKey = storefmt.LocalKey(r.id, storefmt.SuffixApplied)
	q.outcomes = outcomes.NewIndex(&r.store.outcomeBudget)
	q.member.Wake = func() { q.queue.Post(q.schedule) } // the caller may hold q.mu
	return q
}

// submit queues a command, or refuses it at once.
func (q *sequencer) submit(c *command) {
	limits := &q.r.store.opts
	fenced := q.r.fenced(q.r.snapshot().desc)
	q.mu.Lock()
	switch {
	case !q.mu.open || fenced:
		q.mu.Unlock()
		c.fail(q.r.notLeaseholder())
		return
	case len(q.mu.waiting) >= limits.MaxQueuedCommands || q.mu.bytes+c.bytes > limits.MaxQueuedBytes:
		q.mu.Unlock()
		c.fail(&api.OverloadedError{What: "range " + q.r.id.String(), RetryAfter: retryAfter})
		return
	}
	q.mu.waiting = append(q.mu.waiting, c)
	q.mu.bytes += c.bytes
	q.scheduleLocked()
	q.mu.Unlock()
}

func (q *sequencer) schedule() {
	q.mu.Lock()
	q.scheduleLocked()
	q.mu.Unlock()
}

func (q *sequencer) scheduleLocked() {
	if !q.mu.scheduled {
		q.mu.scheduled = true
		q.queue.Post(q.stepping)
	}
}

// step evaluates one batch.
func (q *sequencer) step() {
	q.mu.Lock()
	q.mu.scheduled = false
	q.mu.Unlock()
	if q.term == 0 {
		return
	}
	for _, f := range q.leaving {
		q.overlay.Drop(f.entry, f.base)
	}
	q.leaving = q.leaving[:0]
	if q.sessions == nil {
		q.r.thaw(q.resumeAt)
	}
	q.r.store.noticeStep()
	bounds := q.bounds
	v, desc, ok := q.begin()
	if !q.reserved.Empty() {
		if q.bounds != bounds {
			q.reserved.Keep(desc.Span)
		}
		defer func() { q.advanceReservations(q.r.store.opts.Monotonic()) }()
	}
	q.resumeBlocked()
	if !ok {
		return
	}
	defer q.r.store.holds.Release(v.seq)
	q.r.store.yield()
	if q.delayed() && escapes(q.queue) { // slow calls, jobs and postponed commands may run functions (rule G3)
		q.schedule()
		return
	}
	if q.frozen {
		q.stepFrozen(v, desc)
		return
	}
	due := q.postponedDue()
	if due {
		defer q.schedule()
	}
	if q.postponed.served = due && !q.postponed.served; q.postponed.served || q.roundDue() {
		q.evaluate(nil, v, desc)
		q.schedule()
		return
	}
	if c := q.dueStep(); c != nil {
		q.evaluateStep(c, v, desc)
		q.schedule()
		return
	}
	cmds, more := q.take()
	if len(cmds) == 0 {
		q.awaitRound()
		return
	}
	if slices.ContainsFunc(cmds, (*command).mayRunFunction) && escapes(q.queue) { // rule G3
		q.putBack(cmds)
		return
	}
	q.member.Proceed()
	if cmds[0].change != nil {
		// The change was taken because nothing is in flight. That may not have been so yet when the state was fixed, so
		// the descriptor is read again (rule A2).
		desc = q.r.snapshot().desc
	}
	q.evaluate(cmds, v, desc)
	if more || q.delayed() {
		q.schedule()
	}
}

// begin fixes the state that an evaluation reads in one critical section: role, bounds and visible sequence. It
// acquires a hold on the sequence, which the caller must release.
//
// Rule A4: An evaluation sees one consistent state.
// An evaluation fixes its timestamp first, and uses the same engine sequence and overlay from start to finish. A write
// leaves the overlay only between evaluations, and only once it is visible in the engine.
//
// Without it: an entry is applied during an evaluation and leaves the overlay. The evaluation reads the engine at an
// earlier sequence, so it finds the write in neither place.
//
// Tests: TestA4EvaluationKeepsItsState, TestA4OverlayOutlivesApply.
func (q *sequencer) begin() (*evalReader, *topology.Descriptor, bool) {
	r := q.r
	published := ids.Seq(r.store.published.Load())
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := &r.mu.state
	if s.term != q.term || !s.leaseholder || s.frozen || s.transferring || s.ingesting || s.gone || r.fenced(s.desc) || !r.store.clock.Anchored() {
		return nil, nil, false
	}
	if s.applied.Index < q.resumeAt {
		return nil, nil, false
	}
	if q.sessions == nil { // first evaluation as the leaseholder, or after a reset
		q.base = s.applied.Count
		q.lastTS = max(s.applied.TS, s.applied.Closed)
		q.closed = s.applied.Closed
		q.lastData = s.applied.TS
	}
	if s.applied.Count > q.base || s.applied.TS > q.lastTS {
		invariant.Fail("range %s: applied %d entries up to %s, but proposed %d up to %s (A1, A4)",
			r.id, s.applied.Count, s.applied.TS, q.base, q.lastTS)
	}
	if q.sessions == nil || q.bounds != s.desc.Epoch.Bounds {
		invariant.Check(q.base == s.applied.Count, "range %s: new bounds with entries in flight (A2)", r.id)
		q.loadLocks(s)
		q.loadExpiring(s)
		q.outcomes.Clear() // another range may write the bundles of its keys, or has done so (rule B10)
	}
	if invariant.Enabled && q.base == s.applied.Count && q.locks.Len() != s.locks.Len() && !r.store.stopped() {
		invariant.Fail("range %s: the sequencer has %d locks, the applied state %d (T3)",
			r.id, q.locks.Len(), s.locks.Len())
	}
	q.frozen = s.applied.Merge.Frozen()
	// In an idle range the discard sequence may have passed the visible sequence. It must not pass the sequence that is
	// being read.
	return &evalReader{
		store: r.store, seq: r.store.holds.Acquire(s.visible), rows: s.rowsAt(published), overlay: q.overlay,
	}, s.desc, true
}

// take removes the commands of the next batch from the queue: a descriptor change alone, other commands until the batch
// is full. It takes nothing while enough entries are in flight, or while the commands are held back.
//
// Rule A2: A descriptor change runs alone.
// A split, a replica change or a step of a merge is evaluated only when no entry is in flight, so that the overlay has
// no write that is not applied. Nothing else is evaluated until the change has been applied.
//
// Without it: a put is evaluated behind a split that is still in flight, against the old bounds, although its key
// belongs to the new range. Or a split copies the session table while results are still in the overlay.
//
// Tests: TestA2DescriptorChangesGoAlone, TestA2NothingIsEvaluatedBehindAReplicaChange,
// TestA2DeleteSpanBehindASplitIsRefused.
func (q *sequencer) take() (cmds []*command, more bool) {
	limits := &q.r.store.opts
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.mu.waiting) == 0 || !q.hasRoomLocked() {
		return nil, false
	}
	if len(q.mu.inflight) > 0 && (q.mu.waiting[0].change != nil || q.changingLocked() || !q.worthAnEntryLocked()) {
		return nil, false
	}
	if q.heldLocked() {
		return nil, false
	}
	n, size := 0, 0
	for n < len(q.mu.waiting) && n < limits.MaxEntryCommands {
		c := q.mu.waiting[n]
		if n > 0 && (c.change != nil || size+c.bytes > limits.MaxEntryBytes) {
			break
		}
		n, size = n+1, size+c.bytes
		if c.change != nil {
			break
		}
	}
	cmds = append(cmds, q.mu.waiting[:n]...)
	clear(q.mu.waiting[:n])
	q.mu.waiting = q.mu.waiting[n:]
	q.mu.bytes -= size
	if q.mu.bytes < 0 || len(q.mu.waiting) == 0 && q.mu.bytes != 0 {
		invariant.Fail("range %s: %d waiting commands count %d bytes", q.r.id, len(q.mu.waiting), q.mu.bytes)
	}
	return cmds, len(q.mu.waiting) > 0
}

// hasRoomLocked reports whether another batch may be in flight. Those of postponed commands don't count.
func (q *sequencer) hasRoomLocked() bool {
	n := 0
	for _, f := range q.mu.inflight {
		if !f.postponed {
			n++
		}
	}
	return n < q.r.store.opts.MaxInflightEntries
}

// changeFirstLocked reports whether a descriptor change is in flight or next in the queue.
func (q *sequencer) changeFirstLocked() bool {
	return q.changingLocked() || len(q.mu.waiting) > 0 && q.mu.waiting[0].change != nil
}

// changingLocked reports whether a descriptor change is in flight. Nothing is evaluated behind it until it is applied
// (rule A2).
func (q *sequencer) changingLocked() bool {
	return slices.ContainsFunc(q.mu.inflight, func(f *inflight) bool { return f.entry != nil && f.entry.Kind != entry.KindBatch })
}

// worthAnEntryLocked reports whether the waiting commands justify another entry beside those in flight. They do if they
// are as many as the commands in flight, or if their bytes fill an entry. So a few clients get an entry at once, while
// many clients share two large entries in turn instead of spreading over as many small ones as may be in flight: each
// entry costs every replica a message, a frame and a commit. When an entry in flight completes, the check is repeated.
// While transactions queue for a key, nothing is held back, because a delayed commit delays them all.
func (q *sequencer) worthAnEntryLocked() bool {
	if q.mu.bytes >= q.r.store.opts.MaxEntryBytes || q.reserved.Waiters() > 0 {
		return true
	}
	n, last := 0, time.Duration(0)
	for _, f := range q.mu.inflight {
		if f.entry != nil && !f.postponed {
			n, last = n+len(f.answers)-f.rode, f.proposed
		}
	}
	return n == 0 || len(q.mu.waiting) >= n && !q.pacedLocked(last)
}

// putBack returns commands that did not fit into an entry to the head of the queue.
func (q *sequencer) putBack(cmds []*command) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// The sequencer is still open, because only steps of this queue close it.
	invariant.Check(q.mu.open, "range %s: evaluated while not the leaseholder", q.r.id)
	q.mu.waiting = append(append([]*command(nil), cmds...), q.mu.waiting...)
	for _, c := range cmds {
		q.mu.bytes += c.bytes
	}
	q.scheduleLocked()
}

// evaluate evaluates a batch of commands and proposes its writes. Without commands it evaluates postponed commands
// if it is their turn, and otherwise a round of slow calls.
//
// Rule I4: Timestamps increase with the log index.
// Within a range, each entry has a higher timestamp than the entries before it.
//
// Without it: an entry at 990 follows one at 1000. No prefix of the log is then the state as of 995, so a read at that
// timestamp has no sequence to use.
//
// Tests: TestC1ANewLeaderBeginsAboveTheLog; assertions in sequencer.propose and applier.effects stop the store.
func (q *sequencer) evaluate(cmds []*command, v *evalReader, desc *topology.Descriptor) {
	s := q.r.store
	if q.sessions == nil {
		t, err := s.loadSessions(q.r.id, v.seq)
		if err != nil {
			s.fatal(err)
			return
		}
		q.sessions = t
	}
	ts := q.beginEvaluation()
	defer q.endEvaluation()
	v.at, v.logged = ts, q.lastTS
	b := &batch{q: q, reader: v, desc: desc, pending: q.sessions.Pending(), entry: &entry.Batch{
		Kind: entry.KindBatch, Term: q.term, Base: q.base, Bounds: desc.Epoch.Bounds, TS: ts,
		Closed: max(q.closed, ts.Add(-closeLag)),
	}}
	commands := len(cmds)
	if commands > 0 && cmds[0].change != nil {
		invariant.Check(commands == 1, "range %s: a descriptor change among %d commands (A2)", q.r.id, commands)
		b.change(cmds[0])
	} else {
		b.entry.Exact = s.hasQuota(desc)
		if q.sessions.Crowded() {
			b.pruneSessions(commands)
		}
		switch {
		case commands > 0:
			q.run(b, cmds)
		case q.postponed.served:
			commands = q.runPostponed(b)
		default:
			commands = q.round(b)
		}
		b.finish(commands)
		b.removeUnlocked()
		// A response may rely on an expiry that the log does not show yet. An entry with the later timestamp makes it
		// final (rule C7).
		b.closing = b.closing || v.expiredByClock
	}
	q.publish(ts)
	s.metrics.evaluate(commands)
	if b.failed != nil {
		s.fatal(b.failed)
		return
	}
	if v.overlay != q.overlay {
		invariant.Fail("range %s: the reader still has the private overlay of a call (A4)", q.r.id)
	}
	if len(cmds) == 1 && cmds[0].change != nil && len(b.answers) == 0 && !b.empty() {
		invariant.Fail("range %s: a refused descriptor change has left writes (A2)", q.r.id)
	}
	if b.empty() {
		if len(b.answers) > 0 {
			q.answerUnwritten(b)
		}
		return
	}
	q.propose(b)
}

// beginEvaluation chooses the timestamp of an evaluation. Until endEvaluation, it cannot be closed in memory (rule C11).
func (q *sequencer) beginEvaluation() hlc.Timestamp {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.ceiling.evaluating = max(q.r.store.clock.Now(), q.lastTS.Next())
	return q.mu.ceiling.evaluating
}

func (q *sequencer) endEvaluation() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.ceiling.evaluating = 0
}

// propose hands a batch's entry to the Raft side.
//
// Rule I5: Closed timestamps are final.
// No entry has a timestamp at or below the closed timestamp of an earlier entry.
//
// The sequencer chooses timestamps accordingly. This function and applier.effects assert it.
//
// Without it: a follower answers a read at the closed timestamp 1000. A later entry writes at 995, and the same read
// returns another value.
//
// Tests: TestC1ClosingIsBoundedByTheClock, TestC1AChildBeginsAboveItsParent.
func (q *sequencer) propose(b *batch) {
	e := b.entry
	if e.First() <= q.lastTS || e.First() <= q.closed {
		invariant.Fail("range %s: entry timestamp %s not above %s and closed %s (I4, I5)",
			q.r.id, e.First(), q.lastTS, q.closed)
	}
	if e.Closed < q.closed || e.Closed > e.TS {
		invariant.Fail("range %s: the entry at %s closes %s after %s (I5, C1)", q.r.id, e.TS, e.Closed, q.closed)
	}
	if q.frozen && e.Kind != entry.KindMerge {
		invariant.Fail("range %s: proposes an entry of kind %d while frozen (M4)", q.r.id, e.Kind)
	}
	if n := len(e.Data) + len(e.Local) + len(e.Records); int64(n) > q.r.store.engine.Limits().MaxBatchOps {
		invariant.Fail("range %s: the engine would refuse an entry of %d writes (A6)", q.r.id, n)
	}
	if invariant.Enabled {
		for _, part := range e.Parts() {
			assertWrites(b.desc, &part)
		}
	}
	f := &inflight{base: e.Base, entry: e, proposed: q.r.store.opts.Stopwatch(), answers: b.answers, postponed: q.postponed.served, bytes: b.bytes}
	f.ceiling = q.r.store.ceilingOf(e, b.desc)
	f.enter(timeline.Replication, f.proposed)
	q.base = e.Base + 1
	q.lastTS = e.TS
	q.closed = e.Closed
	if len(e.Data) > 0 {
		q.lastData = e.TS
		q.expiring.Load().Wrote(e.Data)
	}
	for i := 0; i < len(e.Data) && !q.reserved.Empty(); i++ {
		q.reserved.Wrote(e.Data[i].Key)
	}
	q.mu.Lock()
	if n := len(q.mu.inflight); n > 0 && (e.Kind != entry.KindBatch || q.changingLocked()) {
		q.mu.Unlock() // NB: the callers' deferred functions lock it, so the panic would hang instead of stopping the node
		invariant.Fail("range %s: a descriptor change is one of %d batches in flight (A2)", q.r.id, n+1)
	}
	f.rode = b.rode
	if _, prompt := q.cohortLimitLocked(f.proposed); prompt {
		f.cohort = q.r.store.cohorts.Proposed(f.proposed)
	}
	q.mu.inflight = append(q.mu.inflight, f)
	q.mu.ceiling.evaluating, q.mu.ceiling.renewAt = 0, f.ceiling.Add(-ceilingLead/2)
	more := len(q.mu.waiting) > 0
	q.mu.Unlock()
	q.r.store.yield()
	q.r.hand(raftInput{proposal: &proposal{generation: q.generation, entry: e, data: entry.Append(nil, e)}}, !more)
}

// answerUnwritten answers a batch that writes nothing.
//
// Rule A3: A response waits for the writes it has observed.
// A command that writes nothing receives its response when the entry of its batch is applied. If the whole batch writes
// nothing, there is no entry. The response then waits until the writes it observed are applied, and for a leadership
// check that began after its commands were sent.
//
// Without it: a compare-and-swap reports "mismatch, x=1" from the overlay. The leader is then deposed, and x=1 is never
// committed.
//
// Tests: TestA3MismatchOnALostWriteIsNotAnswered, TestA3MismatchNeedsALeadershipCheck,
// TestA3MismatchIsAnsweredWithItsEntry.
func (q *sequencer) answerUnwritten(b *batch) {
	f := &inflight{base: q.base, answers: b.answers, postponed: q.postponed.served}
	f.enter(timeline.ReadIndex, q.r.store.opts.Stopwatch())
	q.mu.Lock()
	q.mu.inflight = append(q.mu.inflight, f)
	q.mu.Unlock()
	// The check needs no token: the evaluation has seen all that is committed and not yet applied, in the overlay.
	q.r.confirmLeadership(nil, 0, witnessOf(b.answers), func(err error) {
		q.mu.Lock()
		f.read = true
		if err != nil && slices.Contains(q.mu.inflight, f) {
			// The batch wrote nothing, so its commands can fail alone. If leadership was lost, everything in flight
			// fails anyway; if the check was refused because too many readers wait, only this batch does.
			for i := range f.answers {
				f.answers[i].resp = &locuspb.Response{Error: api.ToProto(err)}
			}
		}
		answers := q.popLocked()
		q.mu.Unlock()
		q.r.store.acknowledge(answers)
	})
}

// witnessOf returns a witness that vouches for a lease only if those of all commands do.
func witnessOf(answers []answer) (all *locuspb.Witness) {
	for i, a := range answers {
		if i == 0 {
			all = a.cmd.witness
		}
		all = witness.Both(all, a.cmd.witness)
	}
	return all
}

// popLocked removes all complete batches from the head of the queue and returns their answers, in order.
func (q *sequencer) popLocked() []answer {
	var out []answer
	for len(q.mu.inflight) > 0 && q.mu.inflight[0].complete() {
		out = append(append(out, q.mu.inflight[0].answers...), q.mu.inflight[0].readers...)
		q.mu.inflight[0] = nil
		q.mu.inflight = q.mu.inflight[1:]
	}
	if len(out) > 0 && (len(q.mu.waiting) > 0 || q.delayed()) {
		q.scheduleLocked()
	}
	return out
}

// onCommitted is called when an entry of this range is queued to be applied, at the time now of Options.Stopwatch.
func (q *sequencer) onCommitted(data []byte, now time.Duration) {
	term, base := entry.Identify(data)
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range q.mu.inflight {
		if f.entry != nil && f.entry.Term == term && f.base == base {
			f.enter(timeline.Apply, now)
		}
	}
}

// onAccepted is called for each accepted entry of this range, in order, once its writes are visible. It may be called
// for entries that this sequencer has given up on. committed is Options.Stopwatch when the entry was committed.
func (q *sequencer) onAccepted(term ids.Term, base uint64, committed time.Duration) []answer {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range q.mu.inflight {
		if f.entry != nil && f.entry.Term == term && f.applied != (f.base < base) {
			invariant.Fail("range %s: entry %d is accepted, and entry %d has applied=%t (A1)",
				q.r.id, base, f.base, f.applied)
		}
		if f.entry != nil && f.entry.Term == term && f.base == base {
			f.applied, q.mu.ceiling.at = true, f.ceiling
			q.mu.latency.observe(f.entry.Kind, q.r.store.opts.Stopwatch()-f.proposed)
			q.r.store.cohorts.Applied(f.cohort)
			q.r.store.metrics.committing.Observe(committed - f.proposed)
			q.queue.Post(func() {
				q.leaving = append(q.leaving, f)
				if !q.reserved.Empty() {
					q.schedule() // a get may be waiting for these writes, and the next step may have come first
				}
			})
			q.scheduleLocked()
			break
		}
	}
	return q.popLocked()
}

// idle reports whether the sequencer accepts commands, and none is waiting or in flight.
func (q *sequencer) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.open && len(q.mu.waiting) == 0 && len(q.mu.inflight) == 0 && !q.delayed() && q.blocked.length.Load() == 0
}
