package raftstore

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// exclusions are the stores that an operator has declared lost. Package recovery has an overview of what follows.
//
// Rule N1: The lost stores are excluded first.
// Every remaining store syncs their IDs to its log, and then accepts no Raft message, snapshot, heartbeat or join from
// them. Survivors are chosen from a later survey. Every other store must answer, and a store that answers is not lost
// (survey.check in server/internal/member/recoverer). No store is excluded if every range has its majority.
//
// Without it: the lost stores return, form a majority of the old configuration, and overwrite the survivor's log.
//
// Tests: TestN1LostStoresStayOut; in cmd/locus/internal/e2e, TestRecoverTwoOfThree, TestRecoverLeavesAServingClusterAlone.
type exclusions struct{ atomic.Pointer[excludedStores] }

type excludedStores struct {
	stores []uint64
	since  time.Duration // on the monotonic clock
}

// loadExclusions takes over the exclusions that the log has.
func (s *Store) loadExclusions() {
	e := &excludedStores{since: s.opts.Monotonic()}
	for _, rec := range s.log.StoreRecords(storefmt.RecordExcluded) {
		e.stores = append(e.stores, rec.Key)
	}
	s.excluded.Store(e)
}

// Exclude makes the store ignore some others for ever, and calls done once that is durable.
func (s *Store) Exclude(stores []uint64, done func()) {
	var b raftlog.Batch
	for _, id := range stores {
		b.Store = append(b.Store, raftlog.StoreRecord{Kind: storefmt.RecordExcluded, Key: id, Value: []byte{1}})
	}
	s.logWriter.append(&appendTask{extra: b, durable: func() {
		s.loadExclusions()
		done()
	}})
}

// Excluded reports whether a store has been declared lost.
func (s *Store) Excluded(id ids.StoreID) bool {
	return slices.Contains(s.excluded.Load().stores, uint64(id))
}

// awaitsRecovery reports whether a range has lost its majority to exclusions. Its replica may be the last copy of keys that
// the lost stores had merged into another range (rule N5).
func (s *Store) awaitsRecovery(d *topology.Descriptor) bool {
	return d != nil && !d.Quorum(func(r topology.Replica) bool { return !s.Excluded(r.Store) })
}

// Survey describes the store's replicas for a recovery. It runs between two entries, so it sees both halves of a split or
// neither.
func (s *Store) Survey(done func(*locuspb.SurveyStoreResponse)) {
	s.applier.run(func() {
		out := &locuspb.SurveyStoreResponse{StoreId: uint64(s.opts.StoreID), Excluded: s.excluded.Load().stores, Tombstones: map[uint64]uint64{}}
		s.mu.RLock()
		for id, next := range s.mu.tombstones {
			out.Tombstones[uint64(id)] = uint64(next)
		}
		s.mu.RUnlock()
		for _, r := range s.allReplicas() {
			st := r.snapshot()
			if st.gone {
				continue
			}
			m, settled := r.survey(&st)
			out.Replicas = append(out.Replicas, m)
			if !settled && !m.Led {
				out.Busy = fmt.Sprintf("store %s is still applying changes to range %d", s.opts.StoreID, r.id)
			}
		}
		done(out)
	})
}

// survey describes a replica, and reports whether it has applied all that it knows to be committed.
func (r *Replica) survey(st *replicaState) (_ *locuspb.SurveyedReplica, settled bool) {
	s := r.store
	leader, known := r.storeOf(st, st.leader)
	m := &locuspb.SurveyedReplica{RangeId: uint64(r.id), ReplicaId: uint64(r.self), Led: known && !s.Excluded(leader)}
	if st.desc == nil {
		return m, !st.ingesting
	}
	g, _ := s.log.Group(r.id)
	term, err := s.log.Term(r.id, g.Last) // fails while the log of a split's child is being created
	m.Descriptor_ = api.DescriptorToProto(st.desc)
	m.LastIndex = uint64(g.Last)
	m.LastTerm = uint64(term)
	m.Applied, m.Timestamp = uint64(st.applied.Index), uint64(st.applied.TS)
	m.Damaged, m.Locked = st.damaged, st.locks != nil
	committed := max(st.committed, ids.Index(g.HardState.GetCommit()), s.replaying(r.id))
	return m, err == nil && !st.ingesting && st.applied.Index >= committed
}

// ReadSystem calls f with the records of a span in this store's replica of the system range, if it has one. They may be
// out of date.
func (s *Store) ReadSystem(span keys.Span, f func(key, value []byte) error) error {
	r := s.replica(ids.SystemRange)
	if r == nil {
		return nil
	}
	return r.withApplied(func(seq ids.Seq) error {
		it := s.engine.NewIterator(engine.IterOptions{Span: storefmt.DataSpan(span), Seq: seq})
		defer it.Close()
		var err error
		for ; err == nil && it.Valid(); it.Next() {
			var v engine.Value
			if v, err = engine.ParseValue(it.Value()); err == nil {
				err = f(bytes.Clone(it.Key()[1:]), bytes.Clone(v.Data))
			}
		}
		return cmp.Or(err, it.Err())
	})
}

// withApplied calls f with the sequence of the applied state, unless the replica has no data.
func (r *Replica) withApplied(f func(ids.Seq) error) error {
	r.mu.RLock()
	st := r.mu.state
	if st.desc == nil || st.gone || st.ingesting {
		r.mu.RUnlock()
		if st.ingesting {
			return errChanged(r.id)
		}
		return nil
	}
	seq := r.store.holds.Acquire(st.visible)
	r.mu.RUnlock()
	defer r.store.holds.Release(seq)
	return f(seq)
}
