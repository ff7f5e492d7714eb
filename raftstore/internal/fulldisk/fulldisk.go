// Package fulldisk decides which writes may go to a disk that is nearly full. It reads no data and no clock: its caller
// describes the writes of an evaluated command as an Effect, and asks the Allowance.
//
// Rule A9: A nearly full disk takes only the writes that lead out of it.
// A range with a replica on such a disk evaluates a command as usual, and then judges it by its writes. A command that
// puts nothing always passes, and one that sends a message never does. Any other passes only if
//
//   - it deletes at least as many records as it puts, and more bytes than it puts;
//   - it only replaces records with ones that expire and are no larger; or
//   - its function declares it as upkeep. The writes alone do not tell the claim of a job from its enqueuing, because
//     both add a small record.
//
// Plain overwrites are refused, because every replaced version stays on the disk for the retention window. The puts
// that pass leave such versions too, so each kind has an allowance: a share of the disk's free space per window. A
// store therefore admits at most twice that share within a window, and less as the free space shrinks, which it does if
// a hold keeps the versions for longer. No kind can use up the allowance of another, so claims or a busy cache do not
// cost the holder of a lock or a job its renewals.
//
// A transaction is judged once, in its commit, by all its writes to such ranges. A participant reports its disk when it
// grants its lock, and cannot refuse the writes afterwards (rule T15).
//
// A trigger or a window job goes on until a change makes it put a record, send a message or create a dead task. While
// it waits, its unread changes keep the history of the whole store (rule Y4), so "locus status" names it.
//
// Without it: a backlog fills the disk, and the workers that would empty it cannot claim a job. Or a counter is
// overwritten until its versions have taken the space that compactions need.
//
// Also enforced in raftstore/eval_fulldisk.go.
//
// Tests: TestA9…, TestAFullDiskLetsPeopleOut, TestJobsOnAFullDisk.
package fulldisk

import (
	"sync"
	"time"

	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Effect sums up the writes of a command. Sizes are those of entry.DataWrite.Size.
type Effect struct {
	puts, deletes           int // deletes counts only those that find a record
	put, replaced, deleted  int // bytes
	enlargesOrNeverExpiring bool
}

// Add adds the last write of the command to a key. old is the size of the key's record before it; 0: there is none.
func (e *Effect) Add(w *entry.DataWrite, old int) {
	switch {
	case !w.Delete:
		e.puts = e.puts + 1
		e.put = e.put + w.Size()
		e.replaced = e.replaced + old
		e.enlargesOrNeverExpiring = e.enlargesOrNeverExpiring || w.Size() > old || w.Expires == 0
	case old > 0:
		e.deletes, e.deleted = e.deletes+1, e.deleted+old
	}
}

// Bytes returns the size of the puts.
func (e *Effect) Bytes() int { return e.put }

// Kind returns the allowance that the puts count against; false if they must be refused.
func (e *Effect) Kind(upkeep bool) (Kind, bool) {
	switch {
	case upkeep && e.put <= e.replaced+e.deleted:
		return Holding, true
	case upkeep, e.deletes >= e.puts && e.deleted > e.put:
		return Draining, true
	}
	return Expiring, !e.enlargesOrNeverExpiring
}

// Kind is a kind of writes with an allowance of its own.
type Kind int

const (
	// Draining is upkeep that adds data, such as the claim of a job, and commands that delete more than they put.
	Draining Kind = iota
	// Holding is upkeep that adds no data, such as the renewal or release of a lock.
	Holding
	// Expiring sets or renews the expiry of records.
	Expiring
	// Locking is the locks of transactions whose commits may be refused.
	Locking
)

// divisors has the part of the free space that each kind may write per window. Holding has more than Draining, so that
// what was claimed or acquired can be given back. Expiring has little, because a cache never stops doing it.
var divisors = [...]int64{Draining: 8, Holding: 4, Expiring: 128, Locking: 32}

// leastFree is the free space that allowances assume on a disk with less. They then live on the store's reserve file.
const leastFree = 32 << 20

// Allowance is a leaky bucket for each Kind. The zero value is ready, and safe for concurrent use.
type Allowance struct {
	mu      sync.Mutex
	buckets [len(divisors)]struct {
		used float64 // bytes
		at   time.Duration
	}
}

// Take reports whether size bytes may be written to a disk with free bytes left, and counts them if so. window is the
// retention window, and now a monotonic time.
func (a *Allowance) Take(k Kind, size int, free int64, window, now time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	b, limit := &a.buckets[k], float64(max(free, leastFree)/divisors[k])
	if now > b.at {
		b.used, b.at = max(0, min(b.used, limit)-limit*(now-b.at).Seconds()/window.Seconds()), now
	}
	if b.used+float64(size) > limit {
		return false
	}
	b.used += float64(size)
	return true
}
