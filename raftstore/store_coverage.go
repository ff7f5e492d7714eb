package raftstore

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/coverage"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/roster"
)

// logged is what a store knows about the entries of all its ranges, for StoreClock.
type logged struct {
	// highest is at or above the timestamp of every ordinary entry that was appended since the store started.
	highest atomic.Uint64
	// changed has the ranges that have appended a descriptor change or a snapshot, or were reindexed, since the last report.
	changed roster.Set

	mu struct {
		sync.Mutex
		settled coverage.Builder
		// unsettled has the other replicas. They were last checked at the time at of the monotonic clock.
		unsettled roster.Set
		at        time.Duration
	}
}

func (l *logged) raise(ts hlc.Timestamp) {
	for old := l.highest.Load(); uint64(ts) > old && !l.highest.CompareAndSwap(old, uint64(ts)); {
		old = l.highest.Load()
	}
}

// StoreClock returns a timestamp at or above all entries that this store has logged for the spans of its report. It
// needs no lease, and wakes no range. Package coverage makes a fresh timestamp of such answers (rule C13).
func (s *Store) StoreClock(req *locuspb.StoreClockRequest) (*locuspb.StoreClockResponse, error) {
	s.noticeStep()
	if s.clocks.off.Load() || !s.clock.Anchored() || s.stopped() {
		return nil, &api.RetryError{Reason: "the store is stopping, or its clock is not confirmed"}
	}
	report := s.coverage()
	resp := &locuspb.StoreClockResponse{
		StoreId: uint64(s.opts.StoreID), Digest: report.Digest, Clock: max(uint64(s.clock.Now()), s.logged.highest.Load()),
	}
	if !bytes.Equal(req.Known, report.Digest) {
		resp.Coverage = report.Coverage
	}
	return resp, nil
}

// coverage returns the report of the settled replicas. A replica must leave it before a change is acknowledged to the
// leader. It may join it late, so those that are missing are checked at most once a tick.
func (s *Store) coverage() *coverage.Report {
	l := &s.logged
	l.mu.Lock()
	defer l.mu.Unlock()
	check := l.changed.Take()
	if now := s.opts.Monotonic(); now-l.mu.at >= s.opts.TickInterval {
		l.mu.at, check = now, append(check, l.mu.unsettled.Members()...)
	}
	s.visits.Add(uint64(len(check)))
	for _, id := range check {
		var d *topology.Descriptor
		r := s.replica(id)
		if r != nil {
			d = r.settled()
		}
		l.mu.settled.Put(id, d)
		l.mu.unsettled.Put(id, r != nil && d == nil)
	}
	return l.mu.settled.Report()
}

// settled returns the replica's descriptor if it belongs in the store's report, and raises logged.highest for it.
// Otherwise it returns nil.
func (r *Replica) settled() *topology.Descriptor {
	// NB: the index is read first. An entry that raises it later also adds the range to logged.changed.
	settledAt, st := ids.Index(r.settledAt.Load()), r.snapshot()
	if settledAt == 0 || st.applied.Index < settledAt || st.desc == nil || st.desc.Joint() ||
		st.ingesting || st.gone || st.damaged || st.applied.Merge.Frozen() ||
		!slices.ContainsFunc(st.desc.Voters(), func(v topology.Replica) bool { return v.ID == r.self }) {
		return nil
	}
	r.store.logged.raise(st.applied.TS)
	return st.desc
}

// noteAppend is called before entries or a snapshot are passed to the log writer.
func (r *Replica) noteAppend(entries []*raftpb.Entry, snapshot *raftpb.Snapshot) {
	unsettle := func(index uint64) {
		r.settledAt.Store(index)
		r.store.logged.changed.Put(r.id, true)
	}
	if snapshot != nil {
		unsettle(snapshot.GetMetadata().GetIndex())
	}
	for _, e := range entries {
		switch index := e.GetIndex(); {
		case !onlyData(e):
			unsettle(index)
		case index <= r.settledAt.Load(): // it replaces the end of the log
			r.settledAt.Store(index - 1)
			fallthrough
		default:
			r.store.logged.raise(entry.TimestampOf(e.GetData()))
		}
	}
}
