package raftstore

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// applier is the only writer of the store's engine. It takes the committed entries of all groups in the order in
// which they arrive, gives each of their parts the next sequence, and commits them to the engine. A later step
// publishes their effects: from then on readers see them.
//
// Rule I2: Replicas are identical.
// All replicas of a range have the same state at the same applied index.
//
// So the effects of an entry depend only on the entry and on the range's replicated state, and are written in the same
// order everywhere.
//
// Without it: one replica applies a put that the others reject, and a read returns the value or not depending on which
// replica holds the lease.
//
// Also enforced in replica_split.go (planChild) and raftstore/internal/session/record.go (Split).
//
// Tests: the simulation (observe.go: appliedAt, digests); TestWorkersUnderLoad; most tests finish by comparing the
// replicas.
type applier struct {
	s     *Store
	queue Queue
	// stepping is step, as a value that is allocated once.
	stepping func()
	seq      ids.Seq // last committed to the engine
	// deletes counts the deletions of user records, for hintGaps.
	deletes int

	mu struct {
		sync.Mutex
		pending   []applyItem
		scheduled bool
	}
	// raised is the highest version with which Options.RaiseFormat was called. No older program opens this store any more.
	raised version.Number
	// ingest is the snapshot that is being ingested. Other ingests, checkpoints and removals of replicas wait for its
	// end, in waiting.
	ingest  *ingest
	waiting []func()
}

// applyItem is one entry to apply, or a function to run between entries.
type applyItem struct {
	r     *Replica
	entry *raftpb.Entry
	// responses are handed to Raft once this entry is applied. Only the last entry of a storage message has them.
	responses []*raftpb.Message
	run       func()
	committed time.Duration // Options.Stopwatch when Raft handed the entry over
}

// outcome is what an applied entry has changed. publish makes it visible.
type outcome struct {
	r            *Replica
	entry        *entry.Batch // nil for an empty entry
	accepted     bool
	bytes        int
	deletes      int
	deletedBytes uint64 // exact for a sweep, otherwise estimated
	applied      storefmt.AppliedState
	seq          ids.Seq              // of the entry's last part
	earlier      [][]engine.Op        // the writes of its other parts
	desc         *topology.Descriptor // nil if the entry did not change it
	locks        *locks.Table         // after the entry
	child        *childRange          // nil if the entry is not a split
	merge        merge.Action         // 0 if the entry is not a step of a merge
	absorbed     *absorption          // nil if the entry does not commit a merge
	lastWrite    hlc.Timestamp
	lastRecord   hlc.Timestamp
	conf         *raftpb.ConfChangeV2
	responses    []*raftpb.Message
	committed    time.Duration // that of the applyItem
}

func newApplier(s *Store, seq ids.Seq) *applier {
	a := &applier{s: s, queue: s.exec.NewQueue(QueueApply), seq: seq}
	a.stepping = a.step
	return a
}

// entries queues the committed entries of a storage message from Raft.
func (a *applier) entries(r *Replica, m *raftpb.Message) {
	items, now := make([]applyItem, len(m.GetEntries())), a.s.opts.Stopwatch()
	for i, e := range m.GetEntries() {
		items[i] = applyItem{r: r, entry: e, committed: now}
		if onlyData(e) {
			r.seq.onCommitted(e.GetData(), now)
		}
	}
	items[len(items)-1].responses = m.GetResponses()
	a.s.metrics.commits.Add(uint64(len(items)))
	a.push(items...)
}

// run queues f between entries.
func (a *applier) run(f func()) { a.push(applyItem{run: f}) }

func (a *applier) push(items ...applyItem) {
	a.mu.Lock()
	a.mu.pending = append(a.mu.pending, items...)
	a.scheduleLocked()
	a.mu.Unlock()
}

func (a *applier) scheduleLocked() {
	if !a.mu.scheduled && len(a.mu.pending) > 0 {
		a.mu.scheduled = true
		a.queue.Post(a.stepping)
	}
}

// take removes the items of one step from the queue: consecutive entries that only write data, or a single item of
// another kind.
func (a *applier) take() []applyItem {
	limits := &a.s.opts
	a.mu.Lock()
	defer a.mu.Unlock()
	n, size := 0, 0
	for n < len(a.mu.pending) && n < limits.MaxApplyEntries && size < int(limits.MaxApplyBytes) {
		it := &a.mu.pending[n]
		if it.run != nil || !onlyData(it.entry) {
			if n == 0 {
				n = 1
			}
			break
		}
		size += len(it.entry.GetData())
		n++
	}
	items := append([]applyItem(nil), a.mu.pending[:n]...)
	clear(a.mu.pending[:n])
	a.mu.pending = a.mu.pending[n:]
	return items
}

// onlyData says whether an entry only writes data. Such entries may share a step.
func onlyData(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && entry.KindOf(e.GetData()) == entry.KindBatch
}

// mayWait reports whether the next step is likely to wait for the disk: it is not that of a few small entries of data,
// or the engine's write buffer may be full.
func (a *applier) mayWait() bool {
	const fewEntries, smallEntry = 4, 64 << 10
	if e, ok := a.s.engine.(interface{ Flushing() bool }); ok && e.Flushing() {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.mu.pending) > fewEntries || slices.ContainsFunc(a.mu.pending, func(it applyItem) bool {
		return it.run != nil || !onlyData(it.entry) || len(it.entry.GetData()) > smallEntry
	})
}

// step commits the next entries to the engine, or runs the next function.
func (a *applier) step() {
	if a.s.stopped() {
		return
	}
	if a.mayWait() && escapes(a.queue) { // rule G3
		a.queue.Post(a.stepping)
		return
	}
	items := a.take()
	if len(items) == 1 && items[0].run != nil {
		items[0].run()
		a.finish()
		return
	}
	batches, outcomes := make([]engine.Batch, 0, len(items)), make([]outcome, 0, len(items))
	for i := range items {
		it := &items[i]
		if it.r.snapshot().gone {
			continue
		}
		if a.ingest != nil && a.ingest.r == it.r {
			invariant.Fail("range %s: entry %d is applied during an ingest (E4)", it.r.id, it.entry.GetIndex())
		}
		o, ops, err := a.plan(it)
		if err != nil {
			a.s.fatal(err)
			return
		}
		for _, part := range o.earlier {
			a.seq++
			batches = append(batches, engine.Batch{Seq: a.seq, Ops: part})
		}
		a.seq++
		o.seq = a.seq
		if o.desc != nil && len(items) > 1 {
			invariant.Fail("range %s: a descriptor change is applied among %d entries (A2)", it.r.id, len(items))
		}
		if o.deletes > 0 {
			a.s.reclaim.deleted(o.deletes, o.deletedBytes, o.seq, a.s.clock.Wall())
		}
		if o.child != nil {
			more, err := a.planChild(&o)
			if err != nil {
				a.s.fatal(err)
				return
			}
			ops = append(ops, more...)
		}
		batches = append(batches, engine.Batch{Seq: a.seq, Ops: ops})
		outcomes = append(outcomes, o)
	}
	if len(batches) > 0 {
		if err := a.s.commit(batches...); err != nil {
			a.s.fatal(err)
			return
		}
		a.s.yield()
		a.s.applyRows(outcomes) // the row cache is updated before the writes are visible (rule D4)
	}
	a.queue.Post(func() {
		if a.s.stopped() {
			return
		}
		for i := range outcomes {
			a.publish(&outcomes[i], len(outcomes) == 1 && !a.waits())
		}
		a.finish()
	})
}

// waits reports whether there are entries to apply.
func (a *applier) waits() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.mu.pending) > 0
}

func (a *applier) finish() {
	a.mu.Lock()
	a.mu.scheduled = false
	a.scheduleLocked()
	a.mu.Unlock()
}

// plan decides whether an entry is accepted, and returns the engine writes that apply it. The decision depends only on
// the entry and the range's applied state, so that all replicas decide alike.
//
// Rule A1: An entry is accepted only on the state it was evaluated on.
// An entry carries its term, the epoch of the range's bounds, and its base: the number of accepted entries that precede
// it. A replica accepts the entry only if all three match the range. Any entry that depends on a lost or rejected entry
// is therefore rejected too.
//
// Without it: entries e1 and e2 are rejected for a stale epoch, but e3, which read their writes, is accepted. Or Raft
// drops the proposal of e1 (ErrProposalDropped) and accepts e2, which was already queued.
//
// Tests: TestA1EntriesAreAcceptedOnTheirBaseOnly, TestA1NothingFollowsADroppedProposal.
func (a *applier) plan(it *applyItem) (outcome, []engine.Op, error) {
	r, e := it.r, it.entry
	st := r.apply.state
	if ids.Index(e.GetIndex()) != st.Index+1 {
		invariant.Fail("range %s: entry %d follows applied index %d (I2)", r.id, e.GetIndex(), st.Index)
	}
	if ids.Term(e.GetTerm()) < st.Term {
		invariant.Fail("range %s: entry %d of term %d follows term %d (I1)", r.id, e.GetIndex(), e.GetTerm(), st.Term)
	}
	st.Index, st.Term = ids.Index(e.GetIndex()), ids.Term(e.GetTerm())
	st.Swept = false
	data := e.GetData()
	o := outcome{r: r, responses: it.responses, bytes: len(data), committed: it.committed}
	if e.GetType() == raftpb.EntryConfChangeV2 {
		o.conf = &raftpb.ConfChangeV2{}
		if err := proto.Unmarshal(data, o.conf); err != nil {
			return o, nil, fmt.Errorf("raftstore: range %s: configuration change at index %d: %w", r.id, e.GetIndex(), err)
		}
		data = o.conf.GetContext()
	}
	var ops []engine.Op
	if len(data) > 0 {
		be, err := entry.Decode(data)
		if err != nil {
			return o, nil, fmt.Errorf("raftstore: range %s: entry at index %d: %w", r.id, e.GetIndex(), err)
		}
		if entry.HasRecords(data) {
			needs := version.Records
			if be.Sweep != nil {
				needs = version.Expiry
			}
			if be.Exact {
				needs = version.Sharing
			}
			if slices.ContainsFunc(be.Records, func(w entry.RecordWrite) bool { return keyrecord.Kind(w.Key[0]) == keyrecord.Outcome }) {
				needs = version.Applications
			}
			if len(be.Cuts) > 0 {
				needs = version.SafeDefaults
			}
			if err := a.raiseFormat(needs); err != nil {
				return o, nil, err
			}
		}
		o.entry = be
		o.accepted = be.Term == st.Term && be.Base == st.Count && be.Bounds == r.apply.desc.Epoch.Bounds
		if o.accepted {
			if ops, err = a.planParts(r, be, &st, &o); err != nil {
				return o, nil, err
			}
			locked := r.apply.locks.Len() > 0
			if err := a.planLocks(&o); err != nil {
				return o, nil, err
			}
			if len(be.Data) > 0 || locked || r.apply.locks.Len() > 0 {
				r.apply.lastWrite = be.TS
			}
			r.noteRecords(be)
		}
	}
	o.locks = r.apply.locks
	o.lastWrite, o.lastRecord = r.apply.lastWrite, r.apply.lastRecord
	if !o.accepted {
		o.conf = nil
	}
	ops = append(ops, appliedOp(r.id, &st))
	r.apply.state, o.applied = st, st
	return o, ops, nil
}

func appliedOp(id ids.RangeID, st *storefmt.AppliedState) engine.Op {
	return engine.Op{Key: storefmt.LocalKey(id, storefmt.SuffixApplied), Value: st.Encode()}
}

// planParts returns the engine writes of an accepted entry's last part, and puts those of the others into the outcome.
// The applied state of such a part maps its timestamp to its sequence (rule A5). It counts the entry as not yet applied,
// and no replica ever starts from it, because checkpoints and Raft snapshots lie between entries.
func (a *applier) planParts(r *Replica, be *entry.Batch, st *storefmt.AppliedState, o *outcome) (ops []engine.Op, err error) {
	if !r.snapshot().isLeader {
		r.seq.chargeEntry(be)
	}

	partial := storefmt.AppliedState{Index: st.Index - 1, Count: st.Count}
	st.Count++
	for later, part := range be.Parts() {
		if later > 0 {
			part.Closed = st.Closed
		}
		if ops, err = a.effects(r, &part, st, o); err != nil || later == 0 {
			break
		}
		partial.TS = part.TS
		o.earlier = append(o.earlier, append(ops, appliedOp(r.id, &partial)))
	}
	return ops, err
}

// raiseFormat makes older programs refuse the store, before it gets the first content that they can't read. Usually the
// node has done that already, when the cluster prepared its version.
func (a *applier) raiseFormat(to version.Number) error {
	if a.raised >= to {
		return nil
	}
	a.raised = to
	return a.s.opts.RaiseFormat(to)
}

// effects returns the engine writes of one part of an accepted entry, and updates the applied state and the outcome.
//
// Rule I14: The versions of a key have increasing timestamps.
// This includes the writes of transactions, whose timestamps are lower than those of the entries that apply them.
//
// Rules T5, T6 and T8 preserve it for those writes.
//
// Without it: a put of a key gets 1002, and a transaction's write of the key with the commit timestamp 1000 is applied
// after it. The newest version is then not the last one by timestamp, so a get and a change feed disagree.
//
// Tests: the simulation (versions.go: add).
func (a *applier) effects(r *Replica, be *entry.Batch, st *storefmt.AppliedState, o *outcome) ([]engine.Op, error) {
	if be.TS <= st.TS || be.TS <= st.Closed {
		invariant.Fail("range %s: entry timestamp %s after %s, closed %s (I4, I5)", r.id, be.TS, st.TS, st.Closed)
	}
	if be.Closed < st.Closed || be.Closed > be.TS {
		invariant.Fail("range %s: entry closes %s after %s", r.id, be.Closed, st.Closed)
	}
	if st.Merge.Frozen() && be.Kind != entry.KindMerge {
		invariant.Fail("range %s: entry of kind %d while frozen (M4)", r.id, be.Kind)
	}
	if (be.Kind == entry.KindReplicas) != (o.conf != nil) {
		invariant.Fail("range %s: Raft and an entry of kind %d disagree on a change of replicas (I2)", r.id, be.Kind)
	}
	if invariant.Enabled {
		assertWrites(r.apply.desc, be)
	}
	a.s.clock.Advance(be.TS)
	st.TS = be.TS
	st.Closed = be.Closed
	ops := make([]engine.Op, 0, len(be.Local)+len(be.Data)+len(be.Records)+4)
	for i := range be.Local {
		w := &be.Local[i]
		ops = append(ops, engine.Op{Key: storefmt.LocalKey(r.id, w.Suffix...), Value: w.Value, Delete: w.Value == nil})
	}
	before := *st
	buf := make([]byte, 0, min(o.bytes, be.SizeBound())+len(be.Data)*(1+engine.MaxHeaderLen)) // for all keys and values
	for i := range be.Data {
		w, start := &be.Data[i], len(buf)
		buf = append(append(buf, storefmt.PrefixData), w.Key...)
		op := engine.Op{Key: slices.Clip(buf[start:]), Delete: w.Delete}
		if w.Delete {
			o.deletes++
			st.Records -= min(st.Records, 1)
			st.Bytes -= min(st.Bytes, uint64(len(w.Key)))
		} else {
			start = len(buf)
			buf = engine.AppendValue(buf, w.Value, be.Timestamp(w), w.Expires)
			op.Value = slices.Clip(buf[start:])
			st.Expiries.Add(w)
			st.Records++
			st.Bytes += uint64(len(w.Key) + len(w.Value))
		}
		ops = append(ops, op)
	}
	if sweep := be.Sweep; sweep != nil {
		st.Expiries = sweep.Left
		st.Swept = true
		st.Bytes = before.Bytes - min(before.Bytes, sweep.Bytes)
		o.deletedBytes = sweep.Bytes
		a.s.dueQueues.sweeper.deleted.Add(uint64(o.deletes))
	} else if o.deletes > 0 {
		o.deletedBytes = uint64(o.deletes) * r.recordSize(&before)
	}
	for i := range be.Records {
		w := &be.Records[i]
		size := uint64(len(w.Key) + len(w.Value))
		if w.Value == nil {
			st.Bytes -= min(st.Bytes, size)
			if keyrecord.Kind(w.Key[0]) == keyrecord.Outcome { // they are many, so the engine may have to free their space
				o.deletes, o.deletedBytes = o.deletes+1, max(o.deletedBytes, be.Replaced)
			}
		} else {
			st.Bytes += size
		}
		start := len(buf)
		buf = append(append(buf, storefmt.PrefixRecord), w.Key...)
		ops = append(ops, engine.Op{Key: slices.Clip(buf[start:]), Value: w.Value, Delete: w.Value == nil})
	}
	if be.Exact {
		st.Bytes = exactBytes(before.Bytes, be)
	}
	if be.Kind == entry.KindBatch {
		return ops, nil
	}
	if be.Kind == entry.KindMerge {
		return a.planMerge(o, st, ops)
	}
	left, right, err := storefmt.DecodeChange(be.Payload)
	if err != nil {
		return nil, fmt.Errorf("raftstore: range %s: descriptor change: %w", r.id, err)
	}
	invariant.Check(!st.Merge.Active(), "range %s: entry of kind %d during a merge (M2)", r.id, be.Kind)
	invariant.Check((right != nil) == (be.Kind == entry.KindSplit),
		"range %s: entry of kind %d has the child %v (I3)", r.id, be.Kind, right)
	invariant.Check(right == nil || be.Closed == be.TS,
		"range %s: the split at %s closes only %s (C1)", r.id, be.TS, be.Closed)
	if invariant.Enabled {
		assertChange(r.apply.desc, left, right)
	}
	r.apply.desc, o.desc = left, left
	ops = append(ops, engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixDescriptor), Value: storefmt.EncodeDescriptor(left)})
	if right != nil {
		o.child = &childRange{desc: right, parentIndex: st.Index}
	}
	return ops, nil
}

// publish makes an entry's effects visible to readers and answers its commands. last: nothing waits for the
// applier after it.
func (a *applier) publish(o *outcome, last bool) {
	r := o.r
	r.history.Add(o.applied.TS, o.seq)
	a.s.checkpoints.changed.Put(r.id, true)
	a.s.yield()
	if o.child != nil {
		a.s.openChild(r, o.child) // before the update below ends the parent's claim on the child's span
	}
	if o.accepted {
		if err := r.outbox.applying(o.entry.Records); err != nil {
			a.s.fatal(err)
			return
		}
	}
	var absorb func(*replicaState)
	if o.absorbed != nil {
		absorb = a.absorb(r, o.absorbed)
	}
	var current ids.Term
	var woken feed.Woken
	locksChanged, limited := false, o.accepted && (o.entry.Exact || o.desc != nil && a.s.hasQuota(o.desc))
	r.update(func(s *replicaState) {
		if o.applied.Index <= s.applied.Index || o.seq <= s.visible {
			invariant.Fail("range %s: entry %d at sequence %d is published after entry %d at %d (D1)",
				r.id, o.applied.Index, o.seq, s.applied.Index, s.visible)
		}
		if o.applied.Closed < s.applied.Closed {
			invariant.Fail("range %s: readers see the closed timestamp fall from %s to %s (I5)",
				r.id, s.applied.Closed, o.applied.Closed)
		}
		if locksChanged = s.locks != o.locks; locksChanged {
			s.locks, s.locksSince = o.locks, o.seq
		}
		woken = r.feedLocked(o)
		s.applied, s.visible = o.applied, o.seq
		s.lastWrite, s.lastRecord = o.lastWrite, o.lastRecord
		if absorb != nil {
			absorb(s)
		}
		if o.desc != nil {
			s.desc, s.peers = o.desc, nil
		}
		if o.child != nil || o.merge != 0 {
			s.frozen = false
		}
		if o.child != nil && limited {
			s.halveSize(s)
		}
		if o.accepted {
			s.change.applied(o.entry.Kind)
		}
		if o.accepted && o.roughly() {
			s.roughAt = o.applied.Count
		}
		current = s.term
	})
	if limited {
		r.recountSoon()
	}
	if o.desc != nil {
		a.s.reindex(r)
		r.noteLeaseChange()
		a.s.clocks.stale.Store(true)
	}
	if o.absorbed != nil {
		a.s.removeWiped(o.absorbed.right.id)
	}
	a.s.yield()
	a.s.published.Store(uint64(o.seq))
	a.s.yield()
	a.s.metrics.applying.Observe(a.s.opts.Stopwatch() - o.committed)
	refused := o.entry != nil && !o.accepted
	if o.accepted {
		r.dueQueue.applied(o.entry.Records) // before the commands are answered, because those who act on records rely on it
		a.s.acknowledge(r.seq.onAccepted(o.entry.Term, o.entry.Base, o.committed))
		r.wakeTaskWaiters(o.entry.Records)
		a.s.feeds.Wake(woken)
	}
	if locksChanged {
		a.s.wakeLockWaiters(r)
	}
	if o.child != nil {
		r.wakeAllWaiters()
		r.dead.mayHaveChanged()
	}
	a.s.metrics.apply(o.bytes, refused)
	a.s.yield()
	r.hand(raftInput{run: func() { r.applied(o, refused && o.entry.Term == current) }}, last)
}

// applied does what the Raft side has to do once an entry is published. refused: the entry was evaluated in the current
// term and was refused, so the sequencer has to start again.
func (r *Replica) applied(o *outcome, refused bool) {
	if r.raft.stopped {
		return
	}
	// NB: when Raft accepts a snapshot it adopts the snapshot's configuration. Configuration changes below the
	// snapshot's index may still be in the apply queue at that time. They are part of that configuration and must not
	// be applied again.
	if o.conf != nil && o.applied.Index > r.raft.restored {
		conf := r.raft.node.ApplyConfChange(o.conf)
		if invariant.Enabled && conf.Equivalent(confState(o.desc)) != nil {
			invariant.Fail("range %s: Raft has the configuration %v, the descriptor %v (I2)",
				r.id, conf, o.desc.Replicas)
		}
	}
	for _, m := range o.responses {
		r.step(m)
	}
	if refused {
		r.resetSequencer(r.raft.generation)
	}
	if o.desc != nil {
		// The followers must learn of the commit now, not with the next tick: a split's child can't elect a leader
		// until its replicas exist.
		r.sendDeferredCommits()
	}
	if o.child != nil && r.snapshot().leaseholder {
		r.dueQueue.begin() // the child's tasks and messages must not count for the limit of this range (rule Q4)
	}
	if o.merge != 0 {
		r.mergeApplied(o)
	}
	r.maybeBecomeLeaseholder()
	if r.snapshot().isLeader {
		r.seq.schedule()
	}
	r.raft.reads.release(r, o.applied.Index)
}
