package raftstore

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// readWaiter is a read that waits for a confirmation that this replica leads now, and for everything that was committed
// at that moment to be visible here.
type readWaiter struct {
	// confirmed is called with nil once the round has succeeded and index is applied, on the Raft side or on the apply
	// queue; otherwise with the error.
	confirmed func(error)
	index     ids.Index
}

// readRounds shares ReadIndex rounds between reads. One round is in flight at a time. Reads that arrive meanwhile wait
// for the next one, because a round covers only the reads that came before it began. It is accessed on the Raft side
// only.
type readRounds struct {
	next    []*readWaiter
	current []*readWaiter
	// first and id are the first and the latest id of the round in flight. A round whose answer is overdue is sent
	// again under a new id, and the answer to any of its ids is valid. Ids are unique within the process. If they were
	// reused, the answer to an old round could confirm a new one.
	first, id uint64
	ticks     int // ticks since the round was last sent
	// since is the time on the store's monotonic clock before the round was first sent.
	since    time.Duration
	underWay bool
	// applying has the confirmed reads that wait for their index to be applied.
	applying []*readWaiter
}

// maxWaitingReads bounds the reads that wait for one round.
const maxWaitingReads = 1 << 16

// confirmFor is confirmLeadership for a request. tl may be nil.
func (r *Replica) confirmFor(req *locuspb.Request, tl *timeline.Timeline, f func(error)) {
	r.confirmLeadership(tl, hlc.Timestamp(req.Token), req.Witness, f)
}

// confirmLeadership calls f with nil once this replica is known to have led at some time after the request with the
// witness w was sent, or after the call if w is nil. It then shows every write that was acknowledged by that time, or
// that a client with the timestamp token may have read. Otherwise it calls f with an error.
func (r *Replica) confirmLeadership(tl *timeline.Timeline, token hlc.Timestamp, w *locuspb.Witness, f func(error)) {
	index, leased := r.underLease(token, w)
	if leased && index == 0 {
		f(nil)
		return
	}
	tl.Enter(timeline.ReadIndex)
	if leased {
		r.post(raftInput{run: func() {
			if r.raft.stopped {
				f(r.notLeaseholder())
				return
			}
			r.raft.reads.applying = append(r.raft.reads.applying, &readWaiter{confirmed: f, index: index})
			r.raft.reads.release(r, r.snapshot().applied.Index)
		}})
		return
	}
	r.post(raftInput{run: func() {
		if r.raft.stopped {
			f(r.notLeaseholder())
			return
		}
		s := r.snapshot()
		if !s.isLeader || s.damaged {
			f(r.notLeaseholder())
			return
		}
		if s.applied.Merge.Frozen() {
			f(errMerging) // the left range may already serve these keys (rule M4)
			return
		}
		r.wake()
		if len(r.raft.reads.next) >= maxWaitingReads {
			f(&api.OverloadedError{What: "reads of range " + r.id.String(), RetryAfter: retryAfter})
			return
		}
		r.raft.reads.next = append(r.raft.reads.next, &readWaiter{confirmed: f})
	}})
}

// advance begins a round if reads wait and none is in flight. Until the leader has applied an entry of its term no
// round is sent, because Raft would only queue it.
func (q *readRounds) advance(r *Replica) {
	if len(q.next) > 0 {
		q.begin(r)
	}
}

// begin begins a round for all waiting reads. There may be none: then the only purpose of the round is to renew the
// lease.
func (q *readRounds) begin(r *Replica) {
	if q.underWay || !r.snapshot().leaseholder {
		return
	}
	if len(q.current) > 0 {
		invariant.Fail("range %s: %d reads are left from an earlier round (I6)", r.id, len(q.current))
	}
	q.current, q.next = q.next, nil
	q.underWay = true
	q.since = r.store.opts.Monotonic() // NB: taken before the round is sent (rule D3)
	q.ask(r)
	q.first = q.id
}

// kick schedules a step of the Raft side, which begins a round for the reads that wait for a new leaseholder.
func (q *readRounds) kick(r *Replica) { r.post(raftInput{run: func() {}}) }

// ask sends the round under a new id.
func (q *readRounds) ask(r *Replica) {
	q.id = r.store.readIDs.Add(1) // unique within the process
	q.ticks = 0
	if r.raft.node.BasicStatus().RaftState != raft.StateLeader {
		return // Raft would forward the round to the new leader; roleChanged is about to fail it
	}
	r.raft.node.ReadIndex(binary.LittleEndian.AppendUint64(nil, q.id))
	r.store.metrics.rounds.Add(1)
}

// tick sends the round again when its answer is overdue, because Raft drops rounds silently.
func (q *readRounds) tick(r *Replica) {
	if !q.underWay {
		return
	}
	q.ticks++
	if q.ticks >= r.store.opts.HeartbeatTicks*2 {
		q.ask(r)
	}
}

// confirmed ends the round with Raft's answer. Its reads continue once the answer's index is applied.
func (q *readRounds) confirmed(r *Replica, rs raft.ReadState) {
	if !q.underWay || len(rs.RequestCtx) != 8 {
		return
	}
	if id := binary.LittleEndian.Uint64(rs.RequestCtx); id < q.first || id > q.id {
		return // the answer to a round that was given up
	}
	if ids.Index(rs.Index) > r.raft.lastAppended {
		invariant.Fail("range %s: reads wait for entry %d of %d (I6)", r.id, rs.Index, r.raft.lastAppended)
	}
	r.grantLease(q.since)
	done := q.current
	q.current, q.underWay = nil, false
	for _, w := range done {
		w.index = ids.Index(rs.Index)
	}
	q.applying = append(q.applying, done...)
	q.release(r, r.snapshot().applied.Index)
}

// release completes the reads whose index is applied.
func (q *readRounds) release(r *Replica, applied ids.Index) {
	kept := q.applying[:0]
	for _, w := range q.applying {
		if w.index <= applied {
			w.confirmed(nil)
		} else {
			kept = append(kept, w)
		}
	}
	clear(q.applying[len(kept):])
	q.applying = kept
}

// idle reports whether no read waits and no round is in flight.
func (q *readRounds) idle() bool { return !q.underWay && len(q.next) == 0 && len(q.applying) == 0 }

// fail ends all reads that wait for a round. Reads that only wait for their index to be applied are confirmed already,
// and continue.
func (q *readRounds) fail(err error) {
	waiting := append(q.current, q.next...)
	q.current = nil
	q.next = nil
	q.underWay = false
	for _, w := range waiting {
		w.confirmed(err)
	}
}

// close ends all reads of a replica that is being destroyed.
func (q *readRounds) close(err error) {
	q.fail(err)
	applying := q.applying
	q.applying = nil
	for _, w := range applying {
		w.confirmed(err)
	}
}
