package reserve

import "slices"

// queue has the requests for one key. It serves them in rounds. A round takes its mode, shared or exclusive, from the
// request that has waited longest, and consists of all requests of that mode that are waiting when it begins, the oldest
// transaction first. So readers share the key in large groups, and no request is overtaken for more than two rounds.
type queue struct {
	key string
	// Invariant: there is at most one holder, or all are shared.
	holders []*Request
	waiting []*Request // in the order of arrival
	brief   []*Request // granted or not; they are outside the rounds
	writers []*Writer
	// shared is the mode of the current round, and cutoff the last ticket that belongs to it.
	shared bool
	cutoff uint64
	active bool // it is in Table.active
}

func (q *queue) all(yield func(*Request) bool) {
	for _, list := range [...][]*Request{q.holders, q.waiting, q.brief} {
		for _, r := range list {
			if !yield(r) {
				return
			}
		}
	}
}

// collect appends the requests that satisfy f.
func (q *queue) collect(to []*Request, f func(*Request) bool) []*Request {
	for r := range q.all {
		if f(r) {
			to = append(to, r)
		}
	}
	return to
}

// admits reports whether a request is compatible with the holders.
func (q *queue) admits(r *Request) bool {
	return len(q.holders) == 0 || r.Shared && q.holders[0].Shared
}

// next returns the request whose turn it is, or nil if it has to wait. latest is the highest ticket so far.
func (q *queue) next(latest uint64) *Request {
	if len(q.waiting) == 0 || len(q.holders) > 0 && !q.holders[0].Shared {
		return nil
	}
	inRound := func(r *Request) bool { return r.Shared == q.shared && r.arrived <= q.cutoff }
	if first := q.waiting[0]; q.admits(first) && !slices.ContainsFunc(q.waiting, inRound) {
		q.shared, q.cutoff = first.Shared, latest
	}
	return q.oldest(func(r *Request) bool { return inRound(r) && q.admits(r) })
}

// deadlocked returns a request that gets the key out of turn because it may be part of a deadlock, or nil (rule T20).
// It has other reservations, all holders are waiting elsewhere, and it is compatible with them or older than they are.
func (q *queue) deadlocked() *Request {
	if !q.stalled() {
		return nil
	}
	return q.oldest(func(r *Request) bool {
		return r.Holding && (q.admits(r) || !slices.ContainsFunc(q.holders, func(h *Request) bool { return h.olderThan(r.Txn) }))
	})
}

// stalled reports whether there are holders, and all of them are waiting for other keys.
func (q *queue) stalled() bool {
	return len(q.holders) > 0 && !slices.ContainsFunc(q.holders, func(h *Request) bool { return !h.yielding })
}

func (q *queue) oldest(f func(*Request) bool) (found *Request) {
	for _, r := range q.waiting {
		if (found == nil || r.olderThan(found.Txn)) && f(r) {
			found = r
		}
	}
	return found
}
