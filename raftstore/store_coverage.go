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
	"github.com/locuskv/locus/internal/coverage"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// logged is what a store knows about the entries of all its ranges, for StoreClock.
type logged struct {
	// highest is at or above the timestamp of every ordinary entry that was appended since the store started.
	highest atomic.Uint64
	// changes counts the descriptor changes and snapshots that were appended, and the calls of reindex.
	changes atomic.Uint64

	mu struct {
		sync.Mutex
		// report was computed after logged.changes had the value changes. It leaves out the replicas in unsettled, which
		// were last checked at the time at of the monotonic clock.
		report    *coverage.Report
		unsettled []*Replica
		at        time.Duration
		changes   uint64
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
	if s.noticeStep(); s.clocks.off.Load() || !s.clock.Anchored() || s.stopped() {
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
	changes, now := l.changes.Load(), s.opts.Monotonic()
	if l.mu.report != nil && l.mu.changes == changes {
		if now-l.mu.at < s.opts.TickInterval {
			return l.mu.report
		}
		if l.mu.at = now; !slices.ContainsFunc(l.mu.unsettled, func(r *Replica) bool { return r.settled() != nil }) {
			return l.mu.report
		}
	}
	var settled []*topology.Descriptor
	l.mu.unsettled = nil
	for _, r := range s.allReplicas() {
		if d := r.settled(); d != nil {
			settled = append(settled, d)
		} else {
			l.mu.unsettled = append(l.mu.unsettled, r)
		}
	}
	l.mu.report, l.mu.at, l.mu.changes = coverage.NewReport(settled), now, changes
	return l.mu.report
}

// settled returns the replica's descriptor if it belongs in the store's report, and raises logged.highest for it.
// Otherwise it returns nil.
func (r *Replica) settled() *topology.Descriptor {
	// NB: the index is read first. An entry that raises it later also raises changes.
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
		r.store.logged.changes.Add(1)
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
