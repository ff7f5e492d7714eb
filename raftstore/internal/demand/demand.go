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
	// burstTicks is the shortest pause that separates two bursts of reads. It is about half of a lease, so reads with
	// shorter pauses renew the lease by using it.
	burstTicks = 5
	// KeepTicks is the longest pause between recurring reads, and the time for which a range stays awake after the
	// last.
	KeepTicks = 120
)

// Reads tracks one kind of read on one replica. The zero value has seen none. It is safe for concurrent use.
type Reads struct {
	forgotten atomic.Int64 // KeepTicks after the last recorded read
	until     atomic.Int64 // when the range stops expecting reads
}

// Note records a read, and reports whether the range should expect more. That is so if the read recurs after a pause,
// or if the range expects reads already. Only the first read of a tick counts.
func (r *Reads) Note(now int64) bool {
	if r.forgotten.Load() >= now+KeepTicks {
		return false // most reads of a busy range write no shared memory
	}
	pause := now + KeepTicks - r.forgotten.Swap(now+KeepTicks)
	recurs := pause >= burstTicks && pause < KeepTicks
	return recurs || r.Expected(now)
}

// Paused reports whether burstTicks have passed since the last recorded read. If a caller records a read only then,
// Note also takes a stream of reads without any pause for recurring reads.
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
