// Package cohort makes the ranges of a saturated store propose together. Their entries then share messages and syncs,
// and each entry has more commands.
//
//	range 1: [ entry    ]
//	range 2:  [ entry    ]
//	range 3:   [ entry    ]
//	range 4:     waits...[ entry    ]
//	range 5:       waits.[ entry    ]
//
// The Gate only advises: an entry is correct whenever it is proposed. It reads no clock and starts no goroutine.
package cohort

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxWait is the highest limit that a caller may pass to Gate.Holds.
	MaxWait = 100 * time.Millisecond
	// fewEntries is the number of entries in flight from which further ranges wait.
	fewEntries = 3
)

// Gate counts the entries that a store has in flight, and holds ranges back while there are several. It is safe for
// concurrent use.
//
// Rule A13: A range waits for other ranges only on a saturated store, and for at most 100 ms.
// Ranges wait while three or more entries are in flight, if the store has had entries in flight for 100 ms without a
// pause. They are all admitted when fewer remain, or when the first of them has waited for its limit. The entries that
// are still in flight are then forgotten, so one that is never applied delays at most one cohort. If the Executor is no
// Timer, the limit is noticed at the next tick.
//
// The limit follows the time that appends spend in the store's own log writer. A range neither waits nor is waited for
// if its entries take longer than the limit, or if none of them has taken less than 15 ms.
//
// Without it: three ranges lose their quorum, and no other range of the store writes until they step down. Or near
// ranges write at the pace of the most distant one.
//
// Also enforced in raftstore/eval_cohort.go, which says which commands never wait.
//
// Tests: TestA13….
type Gate struct {
	// After calls f when d has passed, and never before it returns.
	After func(d time.Duration, f func())

	mu sync.Mutex
	// ended counts the cohorts before the current one, of which flying entries are not applied yet.
	ended  uint64
	flying int
	// busySince is when the store last began to have entries in flight; 0: it has none.
	busySince time.Duration
	waiting   []*Member
}

// Member is a range.
type Member struct {
	// Wake is called when the range is admitted. It must neither wait nor call the Gate.
	Wake func()

	waits    bool // guarded by the Gate
	admitted atomic.Bool
}

// Proceed ends the range's admission. It is called when the commands that may have waited are evaluated. Other entries
// of the range, such as the steps of jobs, must not end it, or these commands could wait for one cohort after another.
func (m *Member) Proceed() { m.admitted.Store(false) }

// Ticket identifies the cohort of an entry. The zero Ticket is that of an entry for which nobody waits.
type Ticket uint64

// Holds reports whether a range has to wait before it proposes. If so, it is woken within limit, or within the limit of
// a range that was already waiting.
func (g *Gate) Holds(m *Member, now, limit time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.admitted.Load() || g.flying < fewEntries || now-g.busySince < MaxWait {
		return false
	}
	if len(g.waiting) == 0 {
		current := g.ticketLocked()
		g.After(limit, func() { g.expire(current) })
	}
	if !m.waits {
		m.waits = true
		g.waiting = append(g.waiting, m)
	}
	return true
}

// Proposed counts an entry. The caller passes the result to Applied, unless the entry is lost.
func (g *Gate) Proposed(now time.Duration) Ticket {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flying++
	if g.busySince == 0 {
		g.busySince = now
	}
	return g.ticketLocked()
}

// Applied is called when an entry is not in flight any more.
func (g *Gate) Applied(t Ticket) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t != g.ticketLocked() {
		return
	}
	g.flying--
	switch {
	case g.flying < fewEntries && len(g.waiting) > 0:
		g.admitLocked()
	case g.flying == 0:
		g.busySince = 0
	}
}

func (g *Gate) ticketLocked() Ticket { return Ticket(g.ended + 1) }

func (g *Gate) expire(t Ticket) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t == g.ticketLocked() {
		g.admitLocked()
	}
}

// admitLocked begins the next cohort with all ranges that wait.
func (g *Gate) admitLocked() {
	for _, m := range g.waiting {
		m.waits = false
		m.admitted.Store(true)
		m.Wake()
	}
	g.ended++
	g.flying, g.waiting = 0, nil
}
