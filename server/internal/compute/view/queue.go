package view

import (
	"container/list"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/compute/procedure"
)

// A round has at most roundCalls calls, and none of them begins later than roundTime after its start.
const (
	roundCalls = 16
	roundTime  = time.Millisecond
)

// waitingCalls bounds a queue. The dispatcher bounds the bytes of the calls' arguments.
var waitingCalls = share.Limit{Name: "waiting views", Max: 8 << 10, RetryAfter: 20 * time.Millisecond}

// queue has the calls that wait for a worker. Users take turns, one round each, so a user's first call waits for at most
// one round of each other user, however many calls they have. It is safe for concurrent use.
type queue struct {
	mu     sync.Mutex
	filled sync.Cond // uses mu
	// users has the backlogs that are not empty, and turns has them in the order of their next rounds.
	users map[string]*backlog
	turns list.List
	total int64
	// free is the number of idle workers, less those whose places are lent to callers.
	free   int
	closed bool
}

// backlog has the waiting calls of one user, the oldest first.
type backlog struct {
	calls []*call
	taken int // the number of calls that have left it
	turn  *list.Element
}

func newQueue() *queue {
	q := &queue{users: map[string]*backlog{}}
	q.filled.L = &q.mu
	return q
}

// push adds a call, unless its user has exhausted its share of the queue or the queue is closed.
func (q *queue) push(c *call) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return procedure.ErrStopping
	}

	b := q.users[c.q.Caller]
	if b == nil {
		b = new(backlog)
	}
	if err := waitingCalls.Check(q.total, int64(len(b.calls)), 1, c.claimant()); err != nil {
		return err
	}

	if len(b.calls) == 0 {
		q.users[c.q.Caller] = b
		b.turn = q.turns.PushBack(b)
	}
	b.calls = append(b.calls, c)
	q.total++
	q.filled.Signal()
	return nil
}

func (q *queue) usage() share.Usage {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := share.Ledger{Limit: waitingCalls}
	for user, b := range q.users {
		waiting.Add(user, int64(len(b.calls)))
	}
	return waiting.Usage()
}

// close ends all waits for a round, and returns the calls that no worker has taken.
func (q *queue) close() (left []*call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.filled.Broadcast()

	for _, b := range q.users {
		for len(b.calls) > 0 {
			left = append(left, q.take(b))
		}
	}
	return left
}

// borrow takes the place of an idle worker for one call, and reports whether it could. It fails while any call waits,
// so no more views run than there are workers, and no user loses a turn. The caller must call giveBack.
func (q *queue) borrow() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free == 0 || q.needsWorker() {
		return false
	}
	q.free--
	return true
}

func (q *queue) giveBack() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.free++
	if q.needsWorker() {
		q.filled.Signal()
	}
}

// needsWorker reports whether an idle worker has to begin a round, or to end. REQUIRES: mu is held.
func (q *queue) needsWorker() bool { return q.total > 0 || q.closed }

// take removes the oldest call of a backlog. REQUIRES: mu is held, and the backlog has a call.
func (q *queue) take(b *backlog) *call {
	c := b.calls[0]
	b.calls[0] = nil
	b.calls = b.calls[1:]
	b.taken++
	q.total--

	if len(b.calls) == 0 {
		delete(q.users, c.q.Caller)
		q.turns.Remove(b.turn)
	}
	return c
}

// round is one turn of a user on one worker. Its calls stay in the queue until they run, so other workers can take them
// too.
//
// Invariant: a round has only calls that were in the queue when it began. A state that is pinned during the round is
// therefore recent enough for all of them (rule C19).
type round struct {
	q     *queue
	of    *backlog
	limit int // of the backlog's field taken
	until time.Time
}

// beginRound waits for a call, and begins a round of the next user. It returns false once the queue is closed,
// and the worker's place is not lent.
func (q *queue) beginRound() (round, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.free++
	for q.free == 0 || !q.needsWorker() {
		q.filled.Wait()
	}
	q.free--
	if q.closed {
		return round{}, false
	}

	b := q.turns.Front().Value.(*backlog)
	q.turns.MoveToBack(b.turn)
	return round{q, b, b.taken + min(len(b.calls), roundCalls), time.Now().Add(roundTime)}, true
}

// next returns the next call of the round, or nil if the round is over.
func (r round) next() *call {
	r.q.mu.Lock()
	defer r.q.mu.Unlock()
	if r.of.taken >= r.limit || time.Until(r.until) <= 0 {
		return nil
	}
	return r.q.take(r.of)
}
