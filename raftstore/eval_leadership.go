package raftstore

import (
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// This file has what the sequencer does when its replica gains or loses the lease, or loses a proposal.

// start is called when this replica has become the leaseholder in a term. From then on the sequencer accepts commands
// and evaluates them on the range's applied state.
func (q *sequencer) start(term ids.Term) {
	q.queue.Post(func() {
		if term < q.term || q.r.snapshot().gone { // the final stop of a removed replica may have come first
			return
		}
		q.giveUp(&api.RetryError{Reason: "new leader"})
		q.term, q.resumeAt = term, 0
		q.mu.Lock()
		q.mu.open = true
		q.scheduleLocked()
		q.mu.Unlock()
	})
}

// stop is called when this replica is not the leaseholder any more. All waiting commands fail with an error that names
// the new leaseholder, if it is known.
func (q *sequencer) stop(term ids.Term) {
	q.queue.Post(func() {
		if term < q.term {
			return
		}
		q.term = 0
		q.mu.Lock()
		q.mu.open, q.mu.released = false, releases{}
		q.mu.Unlock()
		q.filled.Store(0)
		q.crowdedUntil.Store(0)
		q.giveUp(&api.RetryError{Reason: "leader changed"})
		q.rejectWaiting()
	})
}

// rejectAll rejects all waiting commands while this replica stays the leaseholder. It is used when the store's clock is
// wrong, so that nothing is evaluated. Entries in flight proceed.
func (q *sequencer) rejectAll() { q.queue.Post(q.rejectWaiting) }

// rejectWaiting fails all commands that are not evaluated yet, with an error that says where to send them.
func (q *sequencer) rejectWaiting() {
	waiting := q.takeWaiting()
	if len(waiting) == 0 {
		return
	}
	err := q.r.notLeaseholder()
	for _, c := range waiting {
		c.fail(err)
	}
}

// takeWaiting ends all reservations, and removes and returns the commands that are not evaluated yet.
func (q *sequencer) takeWaiting() []*command {
	q.reserved.Clear()
	q.mu.Lock()
	waiting := q.mu.waiting
	q.mu.waiting, q.mu.bytes = nil, 0
	q.mu.Unlock()
	waiting = append(waiting, q.postponed.clear()...)
	waiting = append(waiting, q.slow.Clear()...)
	waiting = append(waiting, q.steps.clear()...)
	waiting = append(waiting, q.blocked.take(func(*command) bool { return true })...)
	return waiting
}

// reset is called after a proposal was dropped or refused. Everything that was evaluated on top of it is given up, and
// evaluation continues on the applied state once everything up to index last is applied (rule A1).
func (q *sequencer) reset(generation uint64, last ids.Index) {
	q.queue.Post(func() {
		if generation < q.generation {
			return
		}
		q.generation = max(q.generation, generation) // the Raft side already drops the older ones
		q.giveUp(&api.RetryError{Reason: "proposal dropped"})
		q.resumeAt = last
		q.schedule()
	})
}

// giveUp fails all commands in flight and discards the state that was derived from them.
func (q *sequencer) giveUp(err error) {
	q.generation++
	q.r.post(raftInput{generation: q.generation})
	q.mu.Lock()
	pending := q.mu.inflight
	q.mu.inflight, q.mu.ceiling = nil, ceiling{} // the entries may still be committed
	q.mu.latency = latency{}
	q.mu.Unlock()
	q.overlay = &overlay.Overlay{}
	q.sessions = nil
	q.outcomes.Clear()
	q.leaving = nil
	if x := q.expiring.Swap(nil); x != nil {
		x.Close()
	}
	for _, f := range pending {
		for _, a := range slices.Concat(f.answers, f.readers) {
			if f.entry != nil && a.cmd.req != nil && a.cmd.req.Session == nil && a.cmd.req.GetUnlock() == nil {
				// The command has no session. Its entry may still be committed, and a second run would not be
				// recognized as a duplicate. A second unlock has no effect (rule T3).
				a.cmd.fail(&api.AmbiguousError{Cause: err})
				continue
			}
			a.cmd.fail(err)
		}
	}
}
