package raftstore

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/roster"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/internal/sweep"
)

// Leaseholders delete the records that have expired. Package sweep decides when. A task reads its candidates outside of
// the sequencer, so that the sequencer does not wait for the disk. The sequencer then checks each one again.
//
// The expiry index is in memory. An index on disk would double the writes for a put with a TTL, and require a read on
// every overwrite. The cost is an occasional scan for keys that are not in the index.
//
// Rule C10: Sweeps delete all expired records and nothing else.
// A sweep is a separate entry that deletes expired records, from cluster version 7 onwards. It deletes a key only if
// the current record, in the overlay or the engine, has expired at the entry's timestamp and no transaction has locked
// the key. Both the entry and its applied state are marked as a sweep, so change feeds skip its deletes whether they
// read from memory or from the engine. A request that asks for expiries gets them instead, filtered on the version
// before the sweep. The response confirms that option, because a node of an earlier release would ignore it.
//
// Without it: a record is renewed between the scan and the entry, and the sweep deletes the new version. Or a
// transaction's write arrives after the sweep with a lower timestamp (rule I14).
//
// The applied state contains a lower bound on the expiry times in the range. Puts lower it as needed. Only a sweep
// raises it, using the leaseholder's expiry index. The index sees each entry when it is proposed, and is discarded if a
// proposal is abandoned.
//
// Without it: a put to a key that the scan has already passed is overlooked, and its record is never deleted.
//
// Also enforced in apply.go (effects) and the change feeds.
//
// Tests: TestC10…; the simulation (sweeps.go, watchers.go).

const (
	// One step reads up to sweepRecords records, deleted ones included, or sweepBytes, and deletes up to sweepKeys.
	sweepKeys    = 1024
	sweepRecords = 16384
	sweepBytes   = 4 << 20
	// sweepShare: sweeps get one in so many parts of the time of a busy range's sequencer.
	sweepShare = 3
	// scanPause is the pause after a step of a scan, as a multiple of the time that it took. A step that takes longer than
	// slowestScanStep has waited for a processor, which does not lengthen the pause.
	scanPause       = 4
	slowestScanStep = 25 * time.Millisecond
)

// sweeper runs the tasks that delete the expired records of a store.
type sweeper struct {
	budget sweep.Budget
	tasks  sweep.Scheduler
	// listed and unlisted say when each range has listed records to delete and when it needs a scan, so that a quiesced
	// one need not wait for its turn in housekeeping. They are separate because many ranges may be waiting for a scan.
	listed, unlisted roster.Agenda
	// scans counts the scans that were begun, and deleted the expired records that this store's replicas have deleted.
	scans, deleted atomic.Uint64
}

// schedule returns what there is to do in a range, and enters it in the agendas. A range's first scan is not urgent, so it
// is left out.
func (w *sweeper) schedule(r *Replica) sweep.Due {
	d := sweep.Due{Listed: hlc.Max, Scan: hlc.Max}
	if x := r.seq.expiring.Load(); x != nil {
		if uint64(r.store.clock.Wall()) <= r.seq.expiriesAwaited.Load() {
			x.Hurry()
		}
		st := r.snapshot()
		size, _ := st.size()
		d = x.Due(size)
	}
	w.listed.Put(r.id, unlessNever(d.Listed))
	w.unlisted.Put(r.id, unlessNever(d.Scan))
	return d
}

// unlessNever returns a time, or 0 for hlc.Max.
func unlessNever(at hlc.Timestamp) hlc.Timestamp {
	if at == hlc.Max {
		return 0
	}
	return at
}

// plan finds the ranges that are due among some replicas and in the agendas, and starts the first tasks.
func (w *sweeper) plan(s *Store, among []*Replica) {
	now := s.clock.Wall()
	overdue := append(w.listed.Due(now, s.opts.PacedReplicas), w.unlisted.Due(now, s.opts.PacedReplicas)...)
	for _, id := range overdue { // the replica may have been removed
		w.listed.Put(id, 0)
		w.unlisted.Put(id, 0)
	}
	var due []sweep.Range
	for _, r := range distinct(append(s.replicasOf(overdue), among...)) {
		if d := w.schedule(r); min(d.Listed, d.Scan) <= now {
			due = append(due, sweep.Range{ID: r.id, Due: d})
		}
	}
	if s.opts.Gate.Version() >= version.Expiry && s.clock.Anchored() {
		w.tasks.Plan(now, due)
		w.start(s)
	}
}

func (w *sweeper) start(s *Store) {
	for t, ok := w.tasks.Next(); ok && !s.stopped(); t, ok = w.tasks.Next() {
		s.exec.Go(QueueRead, (&sweepTask{Task: t, w: w, s: s}).begin)
	}
}

// sweepTask is a task under way. It ends at the first error, and the next plan repeats it.
type sweepTask struct {
	sweep.Task
	w      *sweeper
	s      *Store
	r      *Replica
	index  *sweep.Index
	bounds uint64
	rest   keys.Span // the engine keys that a scan has yet to read
}

func (t *sweepTask) begin() {
	if t.r = t.s.replica(t.Range); t.r != nil {
		t.index = t.r.seq.expiring.Load()
	}
	if t.index == nil {
		t.end(false)
		return
	}
	st := t.r.snapshot()
	t.bounds, t.rest = st.desc.Epoch.Bounds, storefmt.DataSpan(st.desc.Span)
	size, _ := st.size()
	switch {
	case t.r.fenced(st.desc):
		t.end(false)
	case !t.Scan:
		t.deleteListed()
	case t.index.Due(size).Scan > t.s.clock.Wall(): // the plan was made before the last scan ended
		t.end(false)
	default:
		t.w.scans.Add(1)
		// The command is answered when all entries before it are visible (rule A3).
		t.submit(func(b *batch) { t.index.BeginScan(b.entry.TS) }, t.scanStep)
	}
}

func (t *sweepTask) end(more bool) {
	t.w.tasks.Done(t.Task, more)
	t.w.start(t.s)
}

// submit evaluates f as a batch of its own, and goes on with next when that is applied. Sweeps bypass admission
// control, or they would fall behind the regular writes whose records they delete.
func (t *sweepTask) submit(f func(*batch), next func()) {
	t.r.seq.queueStep(&command{
		share: sweepShare,
		act: func(b *batch) (*locuspb.Response, error) {
			if b.q.expiring.Load() != t.index || b.desc.Epoch.Bounds != t.bounds {
				return nil, &api.RetryError{Reason: "the range has changed during a sweep"}
			}
			f(b)
			return &locuspb.Response{}, nil
		},
		done: func(resp *locuspb.Response) {
			if resp.Error != nil {
				t.end(false)
				return
			}
			t.s.exec.Go(QueueRead, next)
		},
	})
}

// read calls f with a read point of the range. If either fails, it ends the task and returns false.
func (t *sweepTask) read(f func(*readPoint) error) bool {
	if t.s.stopped() || t.r.seq.expiring.Load() != t.index {
		t.end(false)
		return false
	}
	v, err := t.r.acquireReadPoint(t.bounds, 0)
	if err == nil {
		err = t.r.store.failRead(f(v))
		v.release()
	}
	if err != nil {
		t.end(false)
	}
	return err == nil
}

// candidates are the keys of one sweep.
type candidates struct {
	keys        [][]byte
	read, entry int // bytes
}

func (c *candidates) add(key []byte) {
	c.keys, c.entry = append(c.keys, key), c.entry+len(key)+keys.WriteOverhead
}

func (c *candidates) full(o *Options) bool {
	return len(c.keys) >= sweepKeys || c.read >= sweepBytes || c.entry >= o.MaxEntryBytes
}

// deleteListed deletes the first listed keys that have expired.
func (t *sweepTask) deleteListed() {
	var c candidates
	ok := t.read(func(v *readPoint) error {
		for _, key := range t.index.Expired(t.s.clock.Wall(), sweepKeys, func(key []byte) bool { return isLocked(v.locks, key) }) {
			value, _, _, err := t.s.engine.Get(storefmt.DataKey(key), v.seq)
			c.read += len(value)
			c.add(key)
			if err != nil || c.full(&t.s.opts) {
				return err
			}
		}
		return nil
	})
	switch {
	case ok && len(c.keys) == 0:
		t.end(false)
	case ok:
		slices.SortFunc(c.keys, bytes.Compare) // the engine reads and writes neighbours faster
		t.submit(func(b *batch) { b.sweep(c.keys) }, func() { t.end(c.full(&t.s.opts)) })
	}
}

// scanStep reads the next records of the range, and deletes those that have expired.
func (t *sweepTask) scanStep() {
	var c candidates
	timer := t.s.timer()
	began := timer.Elapsed()
	if !t.read(func(v *readPoint) error { return t.scan(v, &c) }) {
		return
	}
	now := timer.Elapsed()
	resume := now + scanPause*min(now-began, slowestScanStep)
	pause := func(next func()) {
		t.s.after(max(0, resume-timer.Elapsed()), func() { t.s.exec.Go(QueueRead, next) })
	}
	switch {
	case t.rest.Empty():
		t.submit(func(b *batch) { b.endScan(c.keys) }, func() { pause(func() { t.end(false) }) })
	case len(c.keys) > 0:
		t.submit(func(b *batch) { b.sweep(c.keys) }, func() { pause(t.scanStep) })
	default:
		pause(t.scanStep)
	}
}

func (t *sweepTask) scan(v *readPoint, c *candidates) error {
	it := t.s.engine.NewIterator(engine.IterOptions{Span: t.rest, Seq: v.seq, Tombstones: true})
	defer it.Close()
	now := t.s.clock.Wall()
	for n := 0; it.Valid(); it.Next() {
		n++
		if n > sweepRecords || c.full(&t.s.opts) {
			t.rest.Start = bytes.Clone(it.Key())
			return it.Err()
		}
		if it.Deleted() {
			continue
		}
		value, err := engine.ParseValue(it.Value())
		if err != nil {
			return err
		}
		key := it.Key()[1:]
		c.read += len(value.Data)
		if value.Expired(now) {
			c.add(bytes.Clone(key))
		} else {
			t.index.Found(key, len(key)+len(value.Data), value.Expires)
		}
	}
	t.rest.Start = t.rest.End
	return it.Err()
}

func isLocked(table *locks.Table, key []byte) bool {
	return table.Len() > 0 && len(table.Conflicts(&locks.Claim{Writes: [][]byte{key}})) > 0
}

// sweep deletes those candidates that have a stored record which has expired at the entry's timestamp, unless they are
// locked. It returns their size. REQUIRES: the batch has no other command.
func (b *batch) sweep(candidates [][]byte) (deleted uint64) {
	invariant.Check(len(b.answers) == 0 && len(b.entry.Data) == 0, "range %s: a sweep shares its entry (C10)", b.q.r.id)
	index := b.q.expiring.Load()
	for _, key := range candidates {
		size, expires, err := b.reader.stored(key)
		if err != nil {
			b.failed = err
			return 0
		}
		if expires != 0 && expires <= b.entry.TS && !isLocked(b.q.locks, key) {
			b.add([]entry.DataWrite{{Key: key, Delete: true}})
			deleted, expires = deleted+uint64(len(key)+size), 0
		}
		index.Set(key, expires)
	}
	if deleted > 0 {
		b.entry.Sweep = &entry.Sweep{Bytes: deleted, Left: index.State()}
	}
	return deleted
}

// endScan is sweep for the last step of a scan. Its entry records the result even if it deletes nothing.
func (b *batch) endScan(candidates [][]byte) {
	index, deleted := b.q.expiring.Load(), b.sweep(candidates)
	index.EndScan()
	if deleted == 0 {
		_ = b.jobs().AdvanceIdleJobs(nil) // they stay at rest (rule Y5); b.failed has any error
	}
	b.entry.Sweep = &entry.Sweep{Bytes: deleted, Left: index.State()}
}

// loadExpiring gives the sequencer an index that fits the range's applied state. REQUIRES: no entry is in flight.
func (q *sequencer) loadExpiring(st *replicaState) {
	if x := q.expiring.Load(); x != nil {
		x.Narrow(st.desc.Span)
		return
	}
	s := q.r.store
	q.expiring.Store(sweep.NewIndex(st.applied.Expiries, &s.dueQueues.sweeper.budget, s.opts.ExpiryBytes))
}
