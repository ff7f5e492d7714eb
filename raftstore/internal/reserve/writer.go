package reserve

import (
	"slices"
	"time"
)

// MaxWriterWait bounds the time from a command's first wait for a reservation until it ignores all of them.
const MaxWriterWait = time.Second

// Writer is a command that writes keys which may be reserved. It waits for the present holders of a key, and goes
// before the next ones (rule T18).
type Writer struct {
	// Txn is zero for a plain write. A transaction does not wait for itself or for younger ones, except for
	// their brief reservations.
	Txn
	// Admitted is set for a command that is already in the backlog of its keys, which a new holder waits for.
	Admitted bool

	// arrived is its ticket, and since the time of its first wait.
	arrived uint64
	since   time.Duration
	queue   *queue
}

func (w *Writer) overdue(now time.Duration) bool {
	return w.arrived != 0 && now-w.since >= MaxWriterWait
}

// Blocks reports whether a reservation keeps a writer from a key. For a waiting writer only its own queue counts, so
// that it resumes, and then waits in the queue whose end will wake it.
func (t *Table) Blocks(key []byte, w *Writer) bool {
	q := t.blocker(key, w)
	ownQueue := w.queue == nil || w.queue == q
	return q != nil && ownQueue && !w.overdue(t.now)
}

// blocker returns the queue of a reservation that keeps a writer from a key, or nil if there is none.
func (t *Table) blocker(key []byte, w *Writer) *queue {
	q := t.queueOf(key)
	if q != nil && slices.ContainsFunc(q.holders, w.waitsFor) {
		return q
	}

	granted := func(r *Request) bool { return r.read }
	if q != nil && slices.ContainsFunc(q.brief, granted) {
		t.cycle.block(t.now)
		return q
	}
	for _, r := range t.spans {
		if granted(r) && r.queue.key <= string(key) && string(key) < r.End {
			t.cycle.block(t.now)
			return r.queue
		}
	}
	return nil
}

// waitsFor reports whether a writer has to wait for a holder of its key.
func (w *Writer) waitsFor(h *Request) bool {
	if w.Txn != (Txn{}) && (w.ID == h.ID || w.olderThan(h.Txn)) {
		return false
	}
	first := w.Admitted || w.arrived != 0 && w.arrived < h.granted
	return h.read || !first
}

// Wait notes that a writer waits for a key. Later holders do not read the key before it has resumed.
// REQUIRES: Blocks(key, w).
func (t *Table) Wait(key []byte, w *Writer, now time.Duration) {
	t.now = now
	if w.arrived == 0 {
		w.arrived, w.since = t.ticket(), now
	}
	w.queue = t.blocker(key, w)
	w.queue.writers = append(w.queue.writers, w)
}

// Resume ends the wait of a writer, if it is waiting.
func (w *Writer) Resume() {
	if w.queue != nil {
		w.queue.writers, w.queue = without(w.queue.writers, w), nil
	}
}

// Unblocked reports whether a reservation that writers wait for has ended since the last call.
func (t *Table) Unblocked() (unblocked bool) {
	unblocked, t.unblocked = t.unblocked, false
	return unblocked
}

// writersBefore reports whether a holder has to let writers go first. It does not if they wait for a holder that may in
// turn be waiting for this one.
func (q *queue) writersBefore(r *Request, now time.Duration) bool {
	if slices.ContainsFunc(q.holders, func(h *Request) bool { return h.yielding }) {
		return false
	}
	q.writers = slices.DeleteFunc(q.writers, func(w *Writer) bool { return w.overdue(now) })
	return slices.ContainsFunc(q.writers, func(w *Writer) bool { return w.arrived < r.granted })
}
