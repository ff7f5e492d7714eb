package client

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// How a BulkWriter keeps the order of writes to one key. A retried write could be applied after a later one, so at
// most one write to a key is in flight. Writes to the key that are given meanwhile become its followers, and are sent one
// after another, so that each is a change.
//
// Writes that are refused because their key exists are combined: the refusal of b also counts for the
// followers at the head that had the same condition when b was sent (sameCondition).

// queueLocked queues an accepted write: to be submitted or, if another write to the same key has not ended, as its
// follower.
func (w *BulkWriter) queueLocked(b *bulkWrite) {
	key := string(b.mutation.Key)
	if first := w.mu.byKey[key]; first != nil {
		first.followers = append(first.followers, b)
		return
	}
	w.mu.byKey[key] = b
	w.waitLocked(b)
	// Earlier writes to the key have ended, so ownWrites has them.
	if w.o.OwnOnly && !w.shared.Load() && w.ks.db.driver.Writes.Load() == w.before {
		b.write().PresumedNew = !w.own.own(b.mutation.Key, Timestamp(hlc.Max))
	}
}

// followLocked queues the next write to the key after b has ended: next if it is not nil, otherwise the first
// follower.
func (w *BulkWriter) followLocked(b, next *bulkWrite) {
	rest := b.followers
	b.followers = nil
	if next == nil && len(rest) > 0 {
		next, rest = rest[0], rest[1:]
	}
	key := b.mutation.Key
	if next == nil {
		delete(w.mu.byKey, string(key))
		return
	}
	next.followers, next.sameCondition = rest, 0
	for ifAbsentOnly(next) && next.sameCondition < len(rest) && ifAbsentOnly(rest[next.sameCondition]) {
		next.sameCondition++
	}
	w.mu.byKey[string(key)] = next
	w.waitLocked(next)
}

// refused calls BulkEvents.Refused for a write whose condition does not hold, and for the followers that share its
// refusal. It returns the writes that have ended, and the one that is to be written in spite of its condition, if
// there is one.
func (w *BulkWriter) refused(b *bulkWrite, why *api.ConditionError) (over []*bulkWrite, next *bulkWrite) {
	w.mu.Lock()
	asked := append([]*bulkWrite{b}, b.followers[:b.sameCondition]...)
	w.mu.Unlock()
	for i, x := range asked {
		if w.writeAnyway(x, why) {
			next = x
			asked = asked[:i]
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := len(asked) // how many writes are decided, b included
	if next != nil {
		next.reissue(nil)
		taken++
	}
	b.followers = b.followers[taken-1:]
	return asked, next
}

// reissue makes a new command of a write that was refused. Without conditions, the command writes the record after all.
// With the same conditions, it asks for the refusal again: a retry is refused without the value of a long record, which
// BulkEvents.Refused needs. The request is a new message, because an attempt with the old one may still be queued on a
// connection.
func (b *bulkWrite) reissue(conditions []*locuspb.Condition) *bulkWrite {
	b.skipped = false
	b.req = &locuspb.Request{Bulk: true, Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
		Mutations: b.write().Mutations, Conditions: conditions, TellReplaced: b.write().TellReplaced,
	}}}
	return b
}

func unconditional(b *bulkWrite) bool { return len(b.write().Conditions) == 0 }

// ifAbsentOnly says whether IfAbsent is the only condition of a write.
func ifAbsentOnly(b *bulkWrite) bool {
	c := b.write().Conditions
	return len(c) == 1 && c[0].Kind == locuspb.Condition_ABSENT
}
