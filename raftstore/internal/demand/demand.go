// Package demand decides which ranges of a store stay awake for their readers (rules D11 and D12).
//
// It affects only the cost of reads, never their results. All times are counts of the store's ticks.
package demand

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/ids"
)

const (
	// burstTicks is the time within which reads count as one. It is about half of a lease, so more frequent reads renew
	// the lease by using it.
	burstTicks = 5
	// KeepTicks is the longest pause between recurring reads, and the time for which a range stays awake after the last.
	KeepTicks = 120
)

// Reads tracks one kind of read on one replica. The zero value has seen none. It is safe for concurrent use.
type Reads struct {
	// forgotten is KeepTicks after the last recorded read. until is when the range stops expecting reads.
	forgotten, until atomic.Int64
}

// Note records a read. It reports whether the read recurs after a pause, or is the first expected read of its tick.
func (r *Reads) Note(now int64) bool {
	if r.forgotten.Load() >= now+KeepTicks {
		return false // most reads of a busy range write no shared memory
	}
	pause := now + KeepTicks - r.forgotten.Swap(now+KeepTicks)
	return pause >= burstTicks && pause < KeepTicks || r.Expected(now)
}

// Paused reports whether the burst of the last recorded read is over. If only such reads are recorded, reads without any
// pause recur too.
func (r *Reads) Paused(now int64) bool { return now+KeepTicks-r.forgotten.Load() >= burstTicks }

// Expected reports whether the range should stay ready for another read.
func (r *Reads) Expected(now int64) bool { return now < r.until.Load() }

// Slots bounds the ranges of a store that expect reads. A range keeps its slot while it is read, so a client that reads
// all ranges displaces none. The zero value is empty. It is safe for concurrent use.
type Slots struct {
	mu    sync.Mutex
	until map[ids.RangeID]int64
}

// Expect makes a range expect reads for KeepTicks. It returns false instead if limit other ranges have a slot.
func (s *Slots) Expect(id ids.RangeID, r *Reads, now int64, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil {
		s.until = make(map[ids.RangeID]int64)
	}
	if _, has := s.until[id]; !has {
		maps.DeleteFunc(s.until, func(_ ids.RangeID, until int64) bool { return until <= now })
		if len(s.until) >= limit {
			return false
		}
	}
	s.until[id] = now + KeepTicks
	r.until.Store(now + KeepTicks)
	return true
}
