package reserve

import (
	"bytes"
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/keys"
)

const (
	// TTL is how long a reservation lasts without a renewal, and MaxLife how long it lasts with renewals.
	TTL     = time.Second
	MaxLife = 5 * time.Second
	// MaxWaiters bounds the requests of a table that are not answered yet. Advance visits them all.
	MaxWaiters = 2048

	expiryPeriod = 100 * time.Millisecond
	// overhead is the approximate memory of a request and its queue, without the key.
	overhead = 768
)

// ID identifies a transaction in all its runs.
type ID [16]byte

// Txn is one run of a transaction.
type Txn struct {
	ID  ID
	Age uint64 // the timestamp of the first run
	Run uint32
}

func (t Txn) olderThan(o Txn) bool {
	return cmp.Or(cmp.Compare(t.Age, o.Age), bytes.Compare(t.ID[:], o.ID[:])) < 0
}

// Outcome is the answer to a Request.
type Outcome int

// The outcomes.
const (
	Granted  Outcome = iota // the run has the reservation, and can read the key
	Queued                  // its turn has not come, and it has to ask again
	Declined                // it has to read without a reservation
)

// Request asks for a reservation, and represents it once it is granted.
type Request struct {
	Txn
	// Shared reservations are for runs that only read the key. They are compatible with each other.
	Shared bool
	// Brief is for a validated read. The reservation only stops writers, as far as the table's cycle allows. It takes
	// no turns with other reservations, and its age does not count.
	Brief bool
	// End extends the reservation from its key to the span up to End. It implies Brief.
	End string
	// Holding is set if the run has other reservations, so that it can be part of a deadlock.
	Holding bool
	// Early is set if the run accepts a write that is only proposed (rule T30).
	Early bool
	// Wait is how long the request may wait.
	Wait time.Duration
	// Bytes is the memory that Done refers to.
	Bytes int
	// Gone is closed when the client has disconnected. It may be nil.
	Gone <-chan struct{}
	// Done is called once. It must not use the table.
	Done func(o Outcome, waited time.Duration)

	queue *queue
	// arrived and granted are values of Table.tickets.
	arrived, granted uint64
	// since is the time of the arrival, and then that of the read.
	since, renewed time.Duration
	// confirming: the run has read the key early, and has asked again.
	read, confirming bool
	// yielding: the run is waiting for another key.
	yielding bool
}

func (r *Request) expired(now time.Duration) bool {
	select {
	case <-r.Gone:
		return true
	default:
		return r.read && (now-r.renewed >= TTL || now-r.since >= MaxLife)
	}
}

// Account has the memory limit and the counters that the tables of a store share.
type Account struct {
	MaxBytes int64
	Bytes    atomic.Int64
	// Lost counts the reservations that ended without a commit or a release.
	Granted, Lost atomic.Uint64
}

// Table has the reservations of a range. It is not safe for concurrent use. Reservations are granted only by Advance,
// which has to be called after any change.
//
// Rule T21: Reservations and their waiters are bounded.
// A reservation ends with its transaction's commit, a release, a write of its key, or the client's stream. It expires 1
// s after the last renewal, and 5 s after the read. Waiting gets hold no worker, and none of the stream slots that
// commits need. Beyond 2,048 waiters in a range, or the store's memory limit for reservations, a get reads without one.
//
// Without it: a frozen client blocks a key, or one busy key stops a range.
//
// Also enforced in server/internal/dispatch (slotOf).
//
// Tests: TestT21ReservationsEnd, TestT21WaitersAreBounded; TestT21ReservationsAndTheirStream in server.
type Table struct {
	account *Account
	queues  ordered.Map[string, *queue]
	// active has the queues with unanswered requests, and waiters is the number of those requests.
	active  []*queue
	waiters int
	byTxn   map[ID][]*Request
	// spans has the requests with an End.
	spans []*Request
	cycle cycle
	// tickets orders arrivals and grants.
	tickets uint64
	// now is the latest time that the table was told.
	now, nextExpiry time.Duration
	unblocked       bool
}

// NewTable returns an empty table.
func NewTable(a *Account) *Table { return &Table{account: a} }

// Empty reports whether no key is reserved or waited for.
func (t *Table) Empty() bool { return ordered.AsMap(&t.queues).Len() == 0 }

// Waiters returns the number of requests that are not answered yet.
func (t *Table) Waiters() int { return t.waiters }

func (t *Table) ticket() uint64 {
	t.tickets++
	return t.tickets
}

// Acquire queues a request for a key. It replaces an earlier request of the same transaction.
func (t *Table) Acquire(key []byte, r *Request, now time.Duration) {
	t.now = now
	r.since = now
	r.arrived = t.ticket()
	r.Brief = r.Brief || r.End != ""
	switch old := t.find(key, r.ID); {
	case old == nil:
	case old.Run > r.Run:
		r.Done(Declined, 0)
		return
	case old.Run == r.Run && old.read && (r.Shared || len(old.queue.holders) == 1):
		old.Shared = old.Shared && r.Shared
		old.renewed = now
		old.Gone = r.Gone
		r.Done(Granted, 0)
		return
	default:
		t.remove(old)
	}
	r.Bytes += overhead + len(key)
	full := t.waiters >= MaxWaiters || r.Brief && !t.hasRoomForBrief(key, r)
	if t.account.Bytes.Add(int64(r.Bytes)) > t.account.MaxBytes || full {
		t.account.Bytes.Add(-int64(r.Bytes))
		r.Done(Declined, 0)
		return
	}
	q := t.queueOf(key)
	if q == nil {
		q = &queue{key: string(key)}
		ordered.AsMap(&t.queues).Set(q.key, q)
	}
	if t.byTxn == nil {
		t.byTxn = make(map[ID][]*Request)
	}
	r.queue = q
	if r.Brief {
		q.brief = append(q.brief, r)
	} else {
		q.waiting = append(q.waiting, r)
	}
	t.byTxn[r.ID] = append(t.byTxn[r.ID], r)
	if r.End != "" {
		t.spans = append(t.spans, r)
	}
	t.await(q)
}

// Confirm lets a run that has read a key early wait until earlier writes are applied, without losing its turn. It
// declines any other request.
func (t *Table) Confirm(key []byte, r *Request, now time.Duration) {
	old := t.find(key, r.ID)
	t.now = now
	if old == nil || old.Run != r.Run || !old.read || !old.Early || old.Brief {
		r.Done(Declined, 0)
		return
	}
	old.Early = false
	old.read = false
	old.confirming = true
	old.since = now
	old.Wait = r.Wait
	old.Gone = r.Gone
	old.Done = r.Done
	t.await(old.queue)
}

// await counts a request of a queue that has to be answered.
func (t *Table) await(q *queue) {
	t.waiters++
	if !q.active {
		q.active, t.active = true, append(t.active, q)
	}
}

// Settled reports whether all writes of a key that are under way have been applied or, with early, proposed.
type Settled func(key string, early bool) bool

// Advance ends expired reservations, grants the next ones and answers requests. Unless the table is empty, Advance has to
// be called again by the time that it returns.
func (t *Table) Advance(now time.Duration, settled Settled) (next time.Duration) {
	t.now = now
	if now >= t.nextExpiry {
		t.nextExpiry = now + expiryPeriod
		t.loseIf(func(r *Request) bool { return r.expired(now) })
	}
	next = t.advanceCycle(t.nextExpiry)
	t.active = slices.DeleteFunc(t.active, func(q *queue) bool {
		for t.serve(q, settled); t.timeOut(q); {
			t.serve(q, settled)
		}
		q.active = false
		for r := range q.all {
			if !r.read {
				q.active, next = true, min(next, r.since+r.Wait)
			}
		}
		return !q.active
	})
	return next
}

// serve grants a key to the requests whose turn it is, and answers the holders that can read it.
func (t *Table) serve(q *queue, settled Settled) {
	for {
		r := q.next(t.tickets)
		if r == nil {
			if r = q.deadlocked(); r == nil {
				break
			}
			for !q.admits(r) {
				t.lose(q.holders[0])
			}
		}
		r.granted = t.ticket()
		q.waiting = without(q.waiting, r)
		q.holders = append(q.holders, r)
		if len(q.holders) > 1 && !(r.Shared && q.holders[0].Shared) {
			invariant.Fail("an exclusive reservation is one of %d on its key (T17)", len(q.holders))
		}
	}
	for _, r := range q.holders {
		if !r.read && settled(q.key, r.Early) && !q.writersBefore(r, t.now) {
			t.grant(r)
		}
	}
	t.serveBrief(q, settled)
}

// grant lets a request read its key.
func (t *Table) grant(r *Request) {
	if !r.confirming {
		t.account.Granted.Add(1)
	}
	t.answer(r, Granted)
	r.read = true
	r.since = t.now
	r.renewed = t.now
}

// timeOut removes the requests whose waiting time has expired, and reports whether there were any.
func (t *Table) timeOut(q *queue) bool {
	late := q.collect(nil, func(r *Request) bool { return !r.read && t.now-r.since >= r.Wait })
	for _, r := range late {
		t.remove(r)
	}
	return len(late) > 0
}

// Renew extends the reservations of a run. While it is yielding, older transactions can take them (rule T20).
func (t *Table) Renew(txn Txn, yielding bool, now time.Duration) {
	for _, r := range t.byTxn[txn.ID] {
		if r.read && r.Run <= txn.Run {
			r.renewed, r.yielding = now, yielding
		}
	}
}

// Release ends the reservation of a key, or the wait for it, unless it belongs to a later run.
func (t *Table) Release(key []byte, txn Txn) {
	if r := t.find(key, txn.ID); r != nil && r.Run <= txn.Run {
		t.remove(r)
	}
}

// Committed ends all reservations of a transaction.
func (t *Table) Committed(id ID) {
	all := t.byTxn[id]
	delete(t.byTxn, id)
	for _, r := range all {
		t.remove(r)
	}
}

// Wrote ends the reservations of the runs that have read a key, because they can't commit any more.
func (t *Table) Wrote(key []byte) {
	if q := t.queueOf(key); q != nil {
		for _, r := range q.collect(nil, func(r *Request) bool { return r.read }) {
			t.lose(r)
		}
	}
}

// Keep ends all reservations and waits outside a span.
func (t *Table) Keep(span keys.Span) {
	t.loseIf(func(r *Request) bool { return !span.Contains([]byte(r.queue.key)) })
}

// Clear ends all reservations and waits.
func (t *Table) Clear() { t.loseIf(func(*Request) bool { return true }) }

func (t *Table) queueOf(key []byte) *queue {
	q, _ := ordered.AsMap(&t.queues).Get(string(key))
	return q
}

func (t *Table) find(key []byte, id ID) *Request {
	if q := t.queueOf(key); q != nil {
		for r := range q.all {
			if r.ID == id {
				return r
			}
		}
	}
	return nil
}

func (t *Table) loseIf(f func(*Request) bool) {
	var lost []*Request
	ordered.AsMap(&t.queues).Scan(func(_ string, q *queue) bool {
		lost = q.collect(lost, f)
		return true
	})
	for _, r := range lost {
		t.lose(r)
	}
}

func (t *Table) lose(r *Request) {
	if r.read {
		t.account.Lost.Add(1)
	}
	t.remove(r)
}

func (t *Table) remove(r *Request) {
	q := r.queue
	switch {
	case r.Brief:
		q.brief, t.spans = without(q.brief, r), without(t.spans, r)
	case r.granted == 0:
		q.waiting = without(q.waiting, r)
	default:
		q.holders = without(q.holders, r)
	}
	if r.Brief && r.read {
		t.cycle.holders--
	}
	if r.read || r.granted != 0 {
		t.unblocked = t.unblocked || len(q.writers) > 0
	}
	if len(q.holders)+len(q.waiting)+len(q.brief) == 0 {
		ordered.AsMap(&t.queues).Delete(q.key)
	}
	if t.byTxn[r.ID] = without(t.byTxn[r.ID], r); len(t.byTxn[r.ID]) == 0 {
		delete(t.byTxn, r.ID)
	}
	if t.Empty() {
		t.byTxn = nil // a map never shrinks
	}
	if left := t.account.Bytes.Add(-int64(r.Bytes)); left < 0 {
		invariant.Fail("reservations count %d bytes (T21)", left)
	}
	if !r.read {
		t.answer(r, Queued)
	}
	if t.Empty() && t.waiters != 0 {
		invariant.Fail("an empty table of reservations counts %d waiters (T21)", t.waiters)
	}
}

func (t *Table) answer(r *Request, o Outcome) {
	invariant.Check(r.Done != nil, "a request for a reservation is answered twice (T21)")
	t.waiters--
	r.Done(o, t.now-r.since)
	r.Done = nil
}

func without[T comparable](list []T, v T) []T {
	if i := slices.Index(list, v); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}
