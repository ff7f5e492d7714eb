// Package replicas reads the replicas of a store a page at a time, for work that must visit all of them.
package replicas

import (
	"sync"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore"
)

// PageSize is the largest number of replicas in a page. Reading it takes less than a millisecond.
const PageSize = 1024

// Store is the part of *raftstore.Store that describes its replicas.
type Store interface {
	RangeIDs(after ids.RangeID, limit int) []ids.RangeID
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
}

// Page returns the first replicas with an id above after. next is the argument for the following page, or 0 if this is
// the last.
func Page(s Store, after ids.RangeID) (page []raftstore.RangeInfo, next ids.RangeID) {
	list := s.RangeIDs(after, PageSize)
	for _, id := range list {
		if info, ok := s.Range(id); ok {
			page = append(page, info)
		}
	}
	if len(list) == PageSize {
		next = list[PageSize-1]
	}
	return page, next
}

// Totals sum up the replicas of a store.
type Totals struct {
	Replicas, Leases, Leaderless int
	Unled                        ids.RangeID // one of the ranges without a known leader
	DeadTasks                    uint64      // of the ranges led here
	Sessions                     float64     // the highest RangeInfo.Sessions
}

func (t *Totals) add(page []raftstore.RangeInfo) {
	for _, r := range page {
		t.Replicas++
		if r.Leaseholder {
			t.Leases = t.Leases + 1
			t.DeadTasks = t.DeadTasks + r.DeadTasks
			t.Sessions = max(t.Sessions, r.Sessions)
		}
		if r.Leader == 0 {
			t.Leaderless, t.Unled = t.Leaderless+1, r.Descriptor.ID
		}
	}
}

// Counter computes the Totals of a store in rounds. The zero value is ready, and it is safe for concurrent use.
type Counter struct {
	mu         sync.Mutex
	cursor     ids.RangeID
	stepped    time.Time
	next, last Totals
}

// Step counts the next page, unless the last step was less than a pause ago.
func (c *Counter) Step(s Store, pause time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.stepped) < pause {
		return
	}
	page, next := Page(s, c.cursor)
	c.next.add(page)
	c.cursor, c.stepped = next, time.Now()
	if next == 0 {
		c.last, c.next = c.next, Totals{}
	}
}

// Totals returns the present totals of a store with one page, and those of the last complete round of a larger one.
// They are zero until there was such a round.
func (c *Counter) Totals(s Store) (t Totals) {
	if page, next := Page(s, 0); next == 0 {
		t.add(page)
		return t
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}
