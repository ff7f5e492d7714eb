package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// RemoveReplica destroys this store's replica of a range, which the range has removed: replicas with ids below next
// never act again (Invariant: I11).
func (s *Store) RemoveReplica(id ids.RangeID, next ids.ReplicaID) {
	if s.replaying(id) != 0 {
		// This replica has applied a split that recovery has undone. It must apply the split again first, because the
		// log holds the child's votes and entries (rule E2). The caller learns of the removal again and repeats this
		// call.
		return
	}
	if r := s.replica(id); r != nil && r.self < next && !s.awaited(r) {
		s.applier.run(func() { s.destroy(r, next) })
	}
}

// destroy destroys a replica as soon as no snapshot is being ingested. REQUIRES: it runs on the apply queue.
func (s *Store) destroy(r *Replica, next ids.ReplicaID) {
	s.applier.whenNoIngest(func() { s.destroyNow(r, next) })
}

// destroyNow destroys a replica:
//
//  1. The replica stops.
//  2. Its tombstone is written to the log in the same frame as a checkpoint. Otherwise recovery could undo a split that
//     the replica has applied, with no replica left to apply the split again.
//  3. Its data is wiped. Only then is its span free for other replicas (rule E7).
//
// Rule I11: Replica IDs are never reused.
// A removed replica keeps appending entries and voting until the remaining replicas have durably recorded its removal,
// but does nothing else. After that it never acts again, and its ID is not reused.
//
// Without it: a delayed message recreates a removed replica with an empty log. It has forgotten its vote and its
// entries, and helps to elect a leader that lacks committed writes.
//
// Also enforced in replica_operators.go (addLearner) and raft_inbound.go (receiver).
//
// Tests: TestI11RemovedReplicasNeverAct, TestRemovedReplicasStayWhileTheyAreNeeded,
// TestUnsettledRemovalsKeepTheReplica.
func (s *Store) destroyNow(r *Replica, next ids.ReplicaID) {
	invariant.Check(s.applier.ingest == nil, "range %s is removed during an ingest (E4)", r.id)
	invariant.Check(next > r.self, "range %s: the tombstone %s does not cover replica %s (I11)", r.id, next, r.self)
	var span keys.Span
	var initialized, again bool
	r.update(func(st *replicaState) {
		again = st.gone
		st.gone, st.leaseholder = true, false
	})
	if again {
		return
	}
	s.reindex(r)
	// The span to wipe is the one that the engine holds data for. r.snapshot() may not have it yet, if a snapshot was
	// just ingested and is not visible.
	if d := r.apply.desc; d != nil {
		span, initialized = d.Span, true
	}
	s.metrics.removals.Add(1)
	if next == endedTombstone {
		s.metrics.leftovers.Add(1)
	}
	s.yield()
	s.setTombstone(r.id, next)
	s.yield()
	r.halt(func() {
		// The group writes nothing from here on, so its destruction is its last record in the log.
		t := tombstoneRecord(r.id, next, span, initialized)
		s.checkpoint(raftlog.Batch{Groups: []raftlog.Write{{Group: r.id, Destroy: true}}, Store: []raftlog.StoreRecord{t}}, func() {
			s.wipe(r.id, next, span, initialized)
		})
	})
}

// halt stops a replica that is gone and answers everybody who waits for it. It calls stopped once the Raft side has stopped.
func (r *Replica) halt(stopped func()) {
	invariant.Check(r.snapshot().gone, "range %s: replica %s stops, but still serves reads (I11)", r.id, r.self)
	r.seq.stop(^ids.Term(0))
	r.dueQueue.end()
	r.wakeAllWaiters()
	r.closeFeed()
	r.post(raftInput{run: func() {
		r.raft.stopped = true
		r.store.tickGroups.Put(r.id)
		r.raft.blocked = nil
		r.raft.pendingTransfer.finish(&api.RangeNotFoundError{Range: r.id})
		r.raft.reads.close(&api.RangeNotFoundError{Range: r.id})
		r.raft.merge.finish(&api.RangeNotFoundError{Range: r.id})
		stopped()
	}})
}

// wipeOrphan wipes the data of a split's child whose replica on this store was removed before the split was applied
// here.
func (s *Store) wipeOrphan(id ids.RangeID, next ids.ReplicaID, span keys.Span) {
	s.markWiping(id, span)
	s.setTombstone(id, next)
	t := tombstoneRecord(id, next, span, true)
	s.checkpoint(raftlog.Batch{Store: []raftlog.StoreRecord{t}}, func() { s.wipe(id, next, span, true) })
}

func tombstoneRecord(id ids.RangeID, next ids.ReplicaID, span keys.Span, wiping bool) raftlog.StoreRecord {
	p := &locuspb.Tombstone{RangeId: uint64(id), NextReplicaId: uint64(next)}
	if wiping {
		p.Span = api.SpanToProto(span)
	}
	return raftlog.StoreRecord{Kind: storefmt.RecordTombstone, Key: uint64(id), Value: storefmt.MustMarshal(p)}
}

// wipe deletes a removed replica's data in steps on the apply queue.
//
// Rule E7: A span is reserved while its data is being deleted.
// No replica, snapshot or range created by a split may overlap the span until the deletion is durable.
//
// Without it: a new replica ingests a snapshot into the span, and the next step of the deletion removes its records.
//
// Also enforced in raft_inbound.go (receiver).
//
// Tests: TestE7ASpanBeingWipedIsOccupied, TestE7AParentWaitsForTheWipeOfItsChild.
func (s *Store) wipe(id ids.RangeID, next ids.ReplicaID, span keys.Span, initialized bool) {
	spans := []keys.Span{storefmt.LocalSpan(id)}
	if initialized {
		spans = append(append(spans, storefmt.DataSpan(span)), storefmt.RecordSpans(span)...)
	}
	var step func()
	step = func() {
		if len(spans) == 0 {
			t := tombstoneRecord(id, next, keys.Span{}, false)
			s.checkpoint(raftlog.Batch{Store: []raftlog.StoreRecord{t}}, func() { s.removeWiped(id) })
			return
		}
		rest, err := s.applier.wipeSome(spans[0])
		if err != nil {
			s.fatal(err)
			return
		}
		spans[0] = rest
		if rest.Empty() {
			spans = spans[1:]
		}
		s.applier.run(step)
	}
	s.applier.run(step)
}

// wipeSome deletes the first keys of an engine span, and returns the rest of the span. Keys that are deleted already
// count towards the limit, so that a step is short even in a span that was wiped before. REQUIRES: the apply queue.
func (a *applier) wipeSome(span keys.Span) (rest keys.Span, err error) {
	const maxBytes = 4 << 20
	b, size := engine.Batch{Seq: a.seq + 1}, 0
	it := a.s.engine.NewIterator(engine.IterOptions{Span: span, Seq: a.seq, Tombstones: true})
	for visited := 0; it.Valid() && visited < wipeBatch && size < maxBytes; it.Next() {
		visited++
		if r := it.Record(); !r.Deleted {
			b.Ops, size = append(b.Ops, engine.Op{Key: bytes.Clone(r.Key), Delete: true}), size+len(r.Key)+len(r.Value)
		}
	}
	rest = (keys.Span{Start: span.End, End: span.End})
	if it.Valid() {
		rest.Start = bytes.Clone(it.Key())
	}
	err = it.Err()
	it.Close()
	if err != nil || len(b.Ops) == 0 {
		return rest, err
	}
	a.seq++
	a.s.reclaim.deleted(len(b.Ops), uint64(size), a.seq, a.s.clock.Wall())
	return rest, a.s.commit(b)
}
