package raftstore

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/roster"
)

// The due queue of a leaseholder says which key records it has to act on, and when: tasks to run, messages to deliver,
// receipts to remove. It is in memory only. A leaseholder reads the records of its range when it begins to lead, and is
// told of new ones as they are applied. It keeps the next ones by due time, and reads again when these are used up.
//
// What the due queue says is a hint. Whoever acts on a record reads it again in the sequencer, and does nothing if its
// revision is another one by then (rule R8). So a record may be started twice, and one that is gone may be started, but
// none is forgotten.
//
// Rule Q6: The tasks of procedures wait in lanes of their own.
// Each lane has its own limits on the records that it keeps and starts. A hash of the procedure and its caller selects
// the lane of such a task, and all other records share one. Each depth of a chain has its own set of lanes (rule Q8).
//
// Without it: slow procedures take all places, and no other task runs. Or they wait for locks whose release is a
// message behind them in the queue.
//
// Tests: TestQ6ProceduresHaveTheirOwnLanes, TestASlowProcedureDelaysNoOtherTask.

const (
	// maxDueRecords and Options.WaitingBytes bound what is kept in memory: the records of one lane, and the bytes of all
	// ranges of a store.
	maxDueRecords = 10_000
	// minDueRecords is what a lane keeps even if the store's bytes are used up, so that each lane goes on.
	minDueRecords = 16
	// maxStarted bounds the records of a lane that are acted on at a time, and maxStartedProcedures the tasks of procedures.
	maxStarted           = 64
	maxStartedProcedures = 16
	// A lane has a backlog if it has backlogTasks, and the first of them has been due for backlogAge.
	backlogTasks = 1000
	backlogAge   = 5 * time.Second
	// recordsPerScan is the number of records that one step reads.
	recordsPerScan = 10_000
	// dueOverhead is what a record takes in memory besides its key.
	dueOverhead = 128
)

// dueRecord names a key record that the leaseholder has to act on.
type dueRecord struct {
	kind     keyrecord.Kind
	key, id  []byte
	revision uint64
	due      hlc.Timestamp
	lane     laneID
	function string // of a task in the lane of a procedure
}

// laneID has the depth of a lane's tasks and messages, and the hash of their procedure or 0.
type laneID struct{ depth, procedure uint8 }

func dueRecordOf(rec *keyrecord.Record) dueRecord {
	d := dueRecord{kind: rec.Kind, key: rec.Key, id: rec.ID, revision: rec.Revision, due: rec.Due}
	switch rec.Kind { // the handler reports a record that can't be decoded
	case keyrecord.Outbox:
		m, _ := decodeMessageRecord(rec)
		d.lane.depth = uint8(m.GetDepth())
	case keyrecord.Task:
		t, _ := jobeval.DecodeTask(rec)
		d.lane.depth = uint8(t.GetDepth())
		if t.GetProcedure() && t.State == locuspb.Task_WAITING {
			d.lane.procedure = 1 + uint8(crc32.ChecksumIEEE([]byte(t.Function+"\x00"+t.Caller))%math.MaxUint8)
			d.function = t.Function
		}
	}
	return d
}

func (d *dueRecord) engineKey() string { return string(keyrecord.EncodeKey(d.kind, d.key, d.id)) }

// dueHandler acts on a record that is due. It must not wait. It calls done once, on any worker: again is when the
// handler is to be called once more if the record is still the same; 0: never.
type dueHandler func(r *Replica, d dueRecord, done func(again hlc.Timestamp))

// dueLane orders some of a range's pending key records by due time.
//
// Invariant: all records in waiting sort before beyond. Records evicted to save memory are therefore the latest ones,
// and they are read again when waiting is empty.
type dueLane struct {
	id      laneID
	waiting ordered.Map[string, dueRecord] // by due time and key
	// beyond: records at or behind this place of waiting are not kept; empty: all are.
	beyond  string
	started int // handlers that have not ended
}

// next returns the lane's first record, if there is room to start it.
func (l *dueLane) next() (dueRecord, bool) {
	_, d, ok := ordered.AsMap(&l.waiting).Min()
	return d, ok && l.started < maxStarted && (l.id.procedure == 0 || l.started < maxStartedProcedures)
}

// duePlace says where a record waits.
type duePlace struct {
	lane *dueLane
	due  hlc.Timestamp
}

// dueQueue has a range's pending key records.
type dueQueue struct {
	r *Replica

	mu struct {
		sync.Mutex
		// leads counts the times that this replica began to lead; open: it leads. What was begun under another count
		// is given up.
		leads uint64
		open  bool
		// lanes has those that are in use, and dueAt the places of their waiting records by key.
		lanes []*dueLane
		dueAt map[string]duePlace
		// started has the revisions of the records that are being acted on, by key.
		started         map[string]uint64
		reading, unread bool // a read is under way; one is needed
		unmeasured      bool // no read has ended yet
		bytes           int64
	}
}

// dueQueues tracks the due queues of a store that have pending work.
type dueQueues struct {
	bytes atomic.Int64
	// active says when each has to be looked at next; hlc.Max if it only waits for its handlers.
	active roster.Agenda
	// sweeper does for user records that expire what the due queues do for key records that are due.
	sweeper sweeper
}

// begin is called when the replica has become the leaseholder.
func (a *dueQueue) begin() {
	a.r.outbox.reset(true)
	a.mu.Lock()
	a.clearLocked()
	a.mu.open = true
	a.mu.unread = true
	a.mu.unmeasured = true
	a.mu.Unlock()
	a.r.seq.held.tasks.Store(0)
	a.r.seq.held.messages.Store(0)
	a.r.dead.mayHaveChanged()
	a.read()
}

// end is called when the replica is not the leaseholder any more.
func (a *dueQueue) end() {
	a.r.outbox.reset(false)
	a.mu.Lock()
	a.clearLocked()
	a.mu.Unlock()
	a.reschedule()
}

func (a *dueQueue) clearLocked() {
	a.r.store.dueQueues.bytes.Add(-a.mu.bytes)
	a.mu.leads++
	a.mu.open = false
	a.mu.reading = false
	a.mu.unread = false
	a.mu.bytes = 0
	a.mu.lanes = nil
	a.mu.dueAt, a.mu.started = make(map[string]duePlace), make(map[string]uint64)
}

// laneLocked returns a lane, which it adds if necessary.
func (a *dueQueue) laneLocked(id laneID) *dueLane {
	i := slices.IndexFunc(a.mu.lanes, func(l *dueLane) bool { return l.id == id })
	if i < 0 {
		i, a.mu.lanes = len(a.mu.lanes), append(a.mu.lanes, &dueLane{id: id})
	}
	return a.mu.lanes[i]
}

// placeOf returns a record's place in waiting.
func placeOf(due hlc.Timestamp, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(due))) + key
}

// addLocked adds a record, or changes its due time. REQUIRES: the record is not older than one that was added before.
func (a *dueQueue) addLocked(key string, d dueRecord) {
	a.removeLocked(key)
	if isDead(d.kind, d.due) {
		a.r.dead.stale.Store(true)
	}
	if d.due == 0 || a.r.store.handlers[d.kind] == nil {
		return
	}
	l, place := a.laneLocked(d.lane), placeOf(d.due, key)
	if l.beyond != "" && place >= l.beyond {
		return
	}
	ordered.AsMap(&l.waiting).Set(place, d)
	a.mu.dueAt[key] = duePlace{l, d.due}
	a.count(int64(len(key)) + dueOverhead)
	for n := ordered.AsMap(&l.waiting).Len(); n > maxDueRecords || n > minDueRecords && a.r.store.dueQueues.bytes.Load() > a.r.store.opts.WaitingBytes; n-- {
		last, dropped, _ := ordered.AsMap(&l.waiting).PopMax()
		delete(a.mu.dueAt, dropped.engineKey())
		a.count(-int64(len(last)-8) - dueOverhead)
		l.beyond = last
	}
}

func (a *dueQueue) removeLocked(key string) {
	if at, ok := a.mu.dueAt[key]; ok {
		ordered.AsMap(&at.lane.waiting).Delete(placeOf(at.due, key))
		delete(a.mu.dueAt, key)
		a.count(-int64(len(key)) - dueOverhead)
	}
}

func (a *dueQueue) count(bytes int64) {
	a.mu.bytes += bytes
	a.r.store.dueQueues.bytes.Add(bytes)
}

// applied tells the due queue of the key records of an entry whose effects are visible.
func (a *dueQueue) applied(writes []entry.RecordWrite) {
	if len(writes) == 0 {
		return
	}
	a.mu.Lock()
	if !a.mu.open {
		a.mu.Unlock()
		return
	}
	for _, w := range writes {
		if keyrecord.Kind(w.Key[0]) == keyrecord.Task {
			a.r.dead.mayHaveChanged()
		}
		if keyrecord.Kind(w.Key[0]) == keyrecord.Outcome {
			if _, planned := a.mu.dueAt[outcomeScanKey]; !planned && w.Value != nil {
				a.addLocked(outcomeScanKey, outcomeScan(a.r.store.clock.Wall().Add(outcomeScanSoon)))
			}
			continue
		}
		if w.Value == nil {
			a.removeLocked(string(w.Key))
			continue
		}
		rec, err := keyrecord.Decode(w.Key, w.Value)
		if err != nil {
			a.mu.Unlock()
			a.r.store.fatal(err)
			return
		}
		a.addLocked(string(w.Key), dueRecordOf(rec))
	}
	a.mu.Unlock()
	a.start()
}

// read reads the key records of the range, unless that is under way or not needed.
func (a *dueQueue) read() {
	a.mu.Lock()
	if !a.mu.open || a.mu.reading || !a.mu.unread {
		a.mu.Unlock()
		return
	}
	a.mu.reading, a.mu.unread = true, false
	for _, l := range a.mu.lanes {
		l.beyond = ""
	}
	leads := a.mu.leads
	a.mu.Unlock()
	a.r.store.exec.Go(QueueRead, func() {
		v, err := a.r.acquireReadPoint(a.r.snapshot().desc.Epoch.Bounds, 0)
		if err != nil { // the range is just being split, for example: the next tick tries again
			a.readEnded(leads, true)
			return
		}
		a.readOn(v, leads, 0, v.desc.Span.Start)
	})
}

// readOn reads the next records, of one kind after another, and continues in another step.
func (a *dueQueue) readOn(v *readPoint, leads uint64, kind int, from []byte) {
	s := a.r.store
	for ; kind < len(keyrecord.Kinds) && s.handlers[keyrecord.Kinds[kind]] == nil; kind++ {
		from = v.desc.Span.Start
	}
	if kind == len(keyrecord.Kinds) || s.stopped() {
		v.release()
		a.readEnded(leads, false)
		return
	}
	var found []dueRecord
	var next []byte
	stored := int64(0)
	at := s.storedReader(v.seq)
	err := at.records(keyrecord.Kinds[kind], keys.Span{Start: from, End: v.desc.Span.End}, func(r *keyrecord.Record) bool {
		if r.Kind == keyrecord.Outcome { // the first one's expiry starts a scan even if the lease keeps moving
			found = append(found, outcomeScan(min(r.Due, s.clock.Wall().Add(outcomeScanEvery))))
			return false
		}
		if len(found) >= recordsPerScan && string(r.Key) != string(found[len(found)-1].key) {
			next = r.Key
			return false
		}
		found = append(found, dueRecordOf(r))
		stored += int64(r.Stored)
		return true
	})
	if err != nil {
		v.release()
		s.fatal(err)
		return
	}
	if !a.found(leads, found, keyrecord.Kinds[kind], stored) {
		v.release()
		return
	}
	if next == nil {
		kind, next = kind+1, v.desc.Span.Start
	}
	s.exec.Go(QueueRead, func() { a.readOn(v, leads, kind, next) })
}

// found adds records that were read. The due queue may have been told of newer revisions in the meantime.
func (a *dueQueue) found(leads uint64, found []dueRecord, kind keyrecord.Kind, stored int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.leads != leads {
		return false
	}
	if a.mu.unmeasured {
		a.r.seq.held.add(kind, stored)
	}
	for _, d := range found {
		key := d.engineKey()
		if _, known := a.mu.dueAt[key]; !known && a.mu.started[key] < d.revision {
			a.addLocked(key, d)
		}
	}
	return true
}

func (a *dueQueue) readEnded(leads uint64, failed bool) {
	a.mu.Lock()
	if a.mu.leads != leads {
		a.mu.Unlock()
		return
	}
	a.mu.reading = false
	a.mu.unread, a.mu.unmeasured = a.mu.unread || failed, a.mu.unmeasured && failed
	a.mu.Unlock()
	a.start()
}

// start hands the records that are due to their handlers, as many as may be acted on at a time.
func (a *dueQueue) start() {
	s := a.r.store
	if !s.clock.Anchored() || s.stopped() {
		a.reschedule()
		return
	}
	var starting []dueRecord
	now := s.clock.Now()
	a.mu.Lock()
	leads := a.mu.leads
	waiting := 0
	for _, l := range a.mu.lanes {
		for d, ok := l.next(); ok && d.due <= now; d, ok = l.next() {
			key := d.engineKey()
			a.removeLocked(key)
			a.mu.started[key] = d.revision
			l.started++
			starting = append(starting, d)
		}
		n := ordered.AsMap(&l.waiting).Len()
		waiting, a.mu.unread = waiting+n, a.mu.unread || n == 0 && l.beyond != ""
		if n >= backlogTasks && l.id.procedure != 0 && s.opts.OnBacklog != nil {
			if first, _ := l.next(); first.due.Add(backlogAge) < now {
				s.opts.OnBacklog(first.function, n)
			}
		}
	}
	invariant.Check(waiting == len(a.mu.dueAt), "the two indexes of a due queue differ")
	a.mu.lanes = slices.DeleteFunc(a.mu.lanes, func(l *dueLane) bool {
		return l.started == 0 && l.beyond == "" && ordered.AsMap(&l.waiting).Len() == 0
	})
	a.mu.Unlock()
	a.reschedule()
	for _, d := range starting {
		s.exec.Go(QueueRead, func() {
			if s.dormant(&d) {
				a.ended(leads, d, s.clock.Now().Add(blockedTaskPause))
				return
			}
			s.handlers[d.kind](a.r, d, func(again hlc.Timestamp) { a.ended(leads, d, again) })
		})
	}
}

// dormant reports whether a record that is due has to wait for the end of a restore.
//
// Rule Q7: Restored work waits for its keyspace's name.
// A restore puts tasks and messages before it renames their keyspaces, so a keyspace with its final name has them all.
// No range runs or sends them until then, and none accepts a message for such a keyspace.
//
// Without it: a restored procedure writes to the keyspace that is about to be replaced, and its effect is lost.
//
// Also enforced in server/internal/dispatch/messages.go.
//
// Tests: TestQ7RestoredWorkWaitsForTheName in backup/internal/pending.
func (s *Store) dormant(d *dueRecord) bool {
	id, ok := keys.KeyspaceOf(d.key)
	return ok && s.opts.Dormant != nil && s.opts.Dormant(id) && keyrecord.IsSaved([]byte(d.engineKey()))
}

// ended is called when a handler has acted on a record.
func (a *dueQueue) ended(leads uint64, d dueRecord, again hlc.Timestamp) {
	key := d.engineKey()
	a.mu.Lock()
	if a.mu.leads != leads {
		a.mu.Unlock()
		return
	}
	a.laneLocked(d.lane).started--
	if a.mu.started[key] == d.revision {
		delete(a.mu.started, key)
	}
	// NB: if the record has changed, the due queue was told of its newer revision before the handler ended. That one waits or is
	// started. The old revision must not take its place, or the newer one could not be added again when its handler ends.
	if _, known := a.mu.dueAt[key]; !known && again != 0 && a.mu.started[key] == 0 {
		d.due = again
		a.addLocked(key, d)
	}
	a.mu.Unlock()
	a.start()
}

// reschedule tells the store when this due queue has to be looked at next.
func (a *dueQueue) reschedule() {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := hlc.Timestamp(0)
	for _, l := range a.mu.lanes {
		if d, ok := l.next(); ok {
			next = min(cmp.Or(next, hlc.Max), d.due)
		} else if l.started > 0 {
			next = cmp.Or(next, hlc.Max)
		}
	}
	if a.mu.unread {
		next = 1
	}
	a.r.store.dueQueues.active.Put(a.r.id, next)
}

// tickDueQueues starts what has become due since the last tick.
func (s *Store) tickDueQueues() {
	if len(s.dueQueues.active.Due(hlc.Max, 1)) == 0 || !s.clock.Anchored() {
		return
	}
	for _, r := range s.replicasOf(s.dueQueues.active.Due(s.clock.Now(), math.MaxInt)) {
		a := &r.dueQueue
		a.read()
		a.start()
	}
}

// loadDue reads the current state of a due record for its handler. If there is nothing to act on, it calls done and
// returns nil: either the record has changed, or the range cannot be read and the handler is retried after pause. A
// change after this read is detected by dueNow.
func (r *Replica) loadDue(d *dueRecord, pause time.Duration, done func(hlc.Timestamp)) (*keyrecord.Record, *topology.Descriptor) {
	v, err := r.acquireReadPoint(r.snapshot().desc.Epoch.Bounds, 0)
	if err != nil { // the range is being split, for example
		done(r.store.clock.Now().Add(pause))
		return nil, nil
	}
	rec, err := d.load(r.store.storedReader(v.seq), v.desc.Span)
	v.release()
	if err != nil {
		r.store.fatal(err)
	}
	if rec == nil {
		done(0)
	}
	return rec, v.desc
}

// load returns the record, or nil if it has another revision or a split has moved it out of span (rule R8).
func (d *dueRecord) load(v *evalReader, span keys.Span) (*keyrecord.Record, error) {
	if !span.Contains(d.key) {
		return nil, nil
	}
	rec, err := v.record(d.kind, d.key, d.id)
	if err != nil || rec == nil || rec.Revision != d.revision {
		return nil, err
	}
	return rec, nil
}
