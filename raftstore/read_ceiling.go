package raftstore

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// A snapshot read at T needs the promise that the range will never write at or below T. An entry can make that promise,
// at the cost of a round of replication. The leaseholder can also make it in memory, up to the range's ceiling:
//
//	entry at 1000                     ceiling at 1800
//	     |--- the leaseholder may close these ---|--- another leader writes here ---
//
// Only reads on the leaseholder use such a promise. Followers, feeds and jobs need one in the log.

// ceilingLead is how far a range's ceiling is above its last entry. It is less than the default election timeout, so
// the leader after a crash rarely waits. All nodes rely on the same value, so it is a part of version.Ceilings.
const ceilingLead = 800 * time.Millisecond

// ceiling is the state that the sequencer shares with those who close timestamps. It is guarded by sequencer.mu.
type ceiling struct {
	// at is the ceiling of the last applied entry of this generation; 0: there is none.
	at hlc.Timestamp
	// evaluating is the timestamp of the evaluation in progress, until its entry is in flight; 0: there is none.
	evaluating hlc.Timestamp
	// renewAt is the time from which a reader needs another entry. used: a read has come since the last renewal.
	renewAt hlc.Timestamp
	used    bool
}

// hasCeiling reports whether the entries of a range allow closing in memory. For a single replica, an entry costs no
// round trip, and waiting for a ceiling would delay its restart.
func (s *Store) hasCeiling(d *topology.Descriptor) bool {
	return len(d.Replicas) > 1 && s.opts.Gate.Version() >= version.Ceilings
}

// ceilingOf returns the ceiling that an entry sets once it is applied, or 0. After a split or a step of a merge, keys
// may belong to a range that does not know of this one's ceiling, so only ordinary entries set one.
func (s *Store) ceilingOf(e *entry.Batch, d *topology.Descriptor) hlc.Timestamp {
	if e.Kind != entry.KindBatch || !s.hasCeiling(d) {
		return 0
	}
	return e.TS.Add(ceilingLead)
}

// mayCloseInMemory reports whether this replica closes timestamps without an entry. A transfer ends that for the rest of
// the term, as it ends the lease.
func (r *Replica) mayCloseInMemory(s *replicaState) bool {
	return s.leaseholder && !s.leaseVoid && r.store.hasCeiling(s.desc)
}

// closeInMemory closes as much as it can up to want, which is not above the clock, and returns the highest timestamp
// that is closed in memory. If that is less than want and an entry in flight may change that, it returns true and calls
// retry, which may be nil, when the entry is applied or given up.
//
// Rule C11: A leaseholder closes timestamps in memory only below its ceiling and its pending writes.
// The ceiling is 800 ms above the last entry that the leaseholder has evaluated and applied, if that is an ordinary
// entry. A timestamp is closed only if it is also below the evaluation in progress, and below each entry in flight that
// changes records. Later evaluations take higher timestamps from the clock. The lease may have expired: a
// deposed leaseholder's snapshots are right, because its successors write above the ceiling (rule C12).
//
// Without it: a put at 1000 is being replicated, and a read at 1001 does not show it. The same read later does.
//
// Tests: TestC11…; the simulation (ledger.go: checkRead).
func (r *Replica) closeInMemory(want hlc.Timestamp, retry func(error)) (closed hlc.Timestamp, waits bool) {
	limit, waits := r.seq.closable(want, retry)
	r.update(func(s *replicaState) {
		if r.mayCloseInMemory(s) {
			s.closed = max(s.closed, limit)
		}
		closed = s.closed
	})
	return closed, waits
}

// closable returns the highest timestamp up to want that rule C11 allows. See closeInMemory for retry.
func (q *sequencer) closable(want hlc.Timestamp, retry func(error)) (limit hlc.Timestamp, waits bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := &q.mu.ceiling
	limit = min(want, c.at)
	if c.evaluating != 0 {
		limit = min(limit, c.evaluating.Prev())
	}
	var last *inflight // the entry after which nothing in flight is in the way
	for _, f := range q.mu.inflight {
		switch {
		case f.entry == nil || f.applied:
		case f.entry.First() <= want && f.entry.ChangesRecords():
			limit, last = min(limit, f.entry.First().Prev()), f
		case last == nil || last.ceiling < want:
			last = f
		}
	}
	if limit == want || retry == nil || last == nil || last.ceiling < want || len(last.readers) >= q.r.store.opts.MaxQueuedCommands {
		return limit, false
	}
	last.readers = append(last.readers, answer{
		cmd: &command{done: func(resp *locuspb.Response) { retry(api.FromProto(resp.Error)) }}, resp: &locuspb.Response{},
	})
	return limit, true
}

// whenReadable calls f once ts can be read on this replica. It is whenClosedFor for callers that need no promise in the
// log.
func (r *Replica) whenReadable(tl *timeline.Timeline, ts hlc.Timestamp, f func(error)) {
	s := r.snapshot()
	if ts <= s.applied.Closed || ts <= s.closed {
		f(nil)
		return
	}
	if !r.mayCloseInMemory(&s) || ts > r.store.clock.Now() {
		r.whenClosedFor(tl, ts, f)
		return
	}
	tl.Enter(timeline.Replication) // NB: once the read waits, its timeline belongs to whoever continues it
	closed, waits := r.closeInMemory(ts, func(err error) {
		if err != nil {
			f(err)
			return
		}
		r.whenReadable(tl, ts, f)
	})
	switch {
	case waits:
	case closed >= ts:
		r.useCeiling()
		f(nil)
	default:
		r.whenClosedFor(tl, ts, f)
	}
}

// readWithValidity serves a linearizable get, and reports up to which timestamp its result holds. The timestamp is
// closed before the key is read. The get waits for a lock on the key (rule T10), so no write of the key at or below that
// timestamp can still arrive.
func (r *Replica) readWithValidity(req *locuspb.Request, o RequestOptions, done func(*locuspb.Response)) {
	var until hlc.Timestamp
	if at := req.Witness.GetAt(); at != 0 && r.seq.validityAsked.Swap(at) == at {
		// Reading the clock costs more than a cached get, so only the first get of a frame does it.
		until, _ = r.closeInMemory(r.store.clock.Last(), nil)
	} else {
		until, _ = r.closeInMemory(r.store.clock.Now(), nil)
		r.useCeiling()
	}
	r.read(req, o, func(resp *locuspb.Response) {
		if get := resp.GetGet(); get != nil {
			get.ValidUntil = uint64(until)
		}
		done(resp)
	})
}

// useCeiling is called for each read that relies on the ceiling, or is about to. It has the ceiling renewed, at once if
// half of its lead has passed. The renewal also closes its own timestamp in the log, so followers can serve whatever
// was closed in memory.
func (r *Replica) useCeiling() {
	r.seq.mu.Lock()
	r.seq.mu.ceiling.used = true
	r.seq.mu.Unlock()
	r.renewCeiling()
}

// renewCeiling proposes an empty entry if the ceiling was used and is due. A range that is being written needs none.
func (r *Replica) renewCeiling() {
	q := r.seq
	q.mu.Lock()
	c, due := &q.mu.ceiling, false
	if c.used {
		if now := r.store.clock.Now(); now >= c.renewAt {
			c.used = false
			c.renewAt = now.Add(ceilingLead / 2)
			due = true
		}
	}
	q.mu.Unlock()
	if !due {
		return
	}
	if s := r.snapshot(); s.leaseholder && r.store.hasCeiling(s.desc) {
		q.submit(&command{closeNow: true, done: func(*locuspb.Response) {}})
	}
}

// succession is what a new leader knows about the timestamps that earlier leaders have closed in memory. It is accessed
// on the Raft side only.
type succession struct {
	// closed bounds them for the leader of term. The leader of the previous term has said so in a transfer.
	term   ids.Term
	closed hlc.Timestamp
	// ledSince is when this replica was last elected, on the store's monotonic clock.
	ledSince time.Duration
}

// handOver adds to the message that starts a successor's campaign a bound of all that was closed in memory.
func (r *Replica) handOver(m *raftpb.Message) {
	bound := hlc.Max // a leader that has not served yet does not know what its predecessors have closed
	if s := r.snapshot(); s.leaseholder && s.leaseVoid && uint64(s.term) == m.GetTerm() {
		bound = r.store.clock.Last()
	}
	m.Context = binary.BigEndian.AppendUint64(nil, uint64(bound))
}

// takeOver records the bound in such a message. A node that sends none has a release in which nothing is closed in
// memory.
func (r *Replica) takeOver(m *raftpb.Message) {
	s := &r.raft.succession
	s.term, s.closed = ids.Term(m.GetTerm()+1), 0
	if bound := m.GetContext(); len(bound) == 8 {
		s.closed = hlc.Timestamp(binary.BigEndian.Uint64(bound))
	}
}

// passCeiling reports whether a new leader, which has applied its log, may serve. If so, its clock is above everything
// that earlier leaders have closed.
//
// Rule C12: A new leader serves only above the ceiling of its log.
// It waits until its clock is 800 ms past the last entry. If the clock is still behind after 800 ms of waiting, it
// advances the clock. It does so at every cluster version (rule R1), except in a range's first term and in a range
// with one replica, where nothing can have been closed above the log.
//
// A leaseholder that transfers its leadership first stops closing, and then sends its clock to the successor. If that
// wins the very next term, it need only pass that clock, so a transfer takes no longer.
//
// Without it: a leader closes 1500 in memory and crashes. Its successor, whose clock is slow, writes at 1400, and a
// snapshot at 1500 changes.
//
// Tests: TestC12…; the simulation (ledger.go: checkRead).
func (r *Replica) passCeiling(s *replicaState) bool {
	if len(s.desc.Replicas) == 1 || s.term == initialTerm+1 {
		return true
	}
	floor, from := s.applied.TS.Add(ceilingLead), &r.raft.succession
	if from.term == s.term {
		floor = min(floor, from.closed)
	}
	if r.store.clock.Now() < floor && r.store.opts.Monotonic() < from.ledSince+ceilingLead {
		return false
	}
	r.store.clock.Advance(floor)
	return true
}
