package backup

import (
	"bytes"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/expiry"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// delay is how much later than in the backup a restored record may expire. A node of the first release takes only a time to
// live, which begins with the write, so a write that has to be repeated makes it later. A write that takes longer than this
// is an error, because the machine may have slept for any time (rule O9).
const delay = time.Minute

// expiring compares the records that expire in a piece with those that were restored, in the order of their keys.
//
// Rule O9: Expiry times use the cluster's clock.
// A copied record gets its remaining TTL according to the cluster's clock (expiry.Clock), and expired records are
// omitted. A restore reads the expiry times back, and fails if any is off by more than a minute.
//
// Without it: a login that expired yesterday is valid again after a restore, or TTLs are extended because the restoring
// machine was suspended.
//
// Tests: TestRestoreToAnotherCluster, TestReadBack; in internal/admin/expiry, TestClockOfTheCluster.
type expiring struct {
	clock expiry.Clock
	pull  func() (client.Item, error, bool) // the saved records; nil: none of them expires
	next  client.Item
	err   error // why pull has ended early
}

// advance goes to the next saved record that expires, and reports whether there is one.
func (e *expiring) advance() (ok bool) {
	for e.pull != nil && e.err == nil {
		if e.next, e.err, ok = e.pull(); !ok || e.next.Expires != 0 {
			return ok
		}
	}
	return false
}

// has says whether the piece has a restored record, and no other one before it that must have been restored.
func (e *expiring) has(item client.Item) bool {
	for e.advance() {
		if bytes.Equal(e.next.Key, item.Key) {
			later := item.Expires.Time().Sub(e.next.Expires.Time())
			return later.Abs() <= delay && bytes.Equal(e.next.Value, item.Value)
		}
		if e.lives() {
			return false
		}
	}
	return false
}

// end says whether no other record of the piece must have been restored.
func (e *expiring) end() bool {
	for e.advance() {
		if e.lives() {
			return false
		}
	}
	return e.err == nil
}

// lives says whether the next record has not expired, and is not about to. The queue of a lock is never restored.
func (e *expiring) lives() bool {
	left, _ := e.clock.Left(e.next.Expires.Time())
	return left > delay && !lockqueue.IsRecord(e.next.Key, e.next.Value)
}
