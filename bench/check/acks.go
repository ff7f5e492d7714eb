package check

import (
	"slices"
	"sync"
	"time"
)

// acks measures for how long each key prefix had no acknowledged write of a unique key.
type acks struct {
	mu      sync.Mutex
	last    [prefixes]time.Time
	longest [prefixes]time.Duration // since the last reset
	worst   time.Duration           // longest since the beginning, of all prefixes
	count   int
}

func (a *acks) begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.last {
		a.last[i] = time.Now()
	}
}

func (a *acks) add(i int) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.longest[i] = max(a.longest[i], now.Sub(a.last[i]))
	a.worst = max(a.worst, a.longest[i])
	a.last[i] = now
	a.count++
}

// reset starts new measurements of the pauses.
func (a *acks) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.longest[:])
}

// pauses returns the longest pause of any prefix, and the shortest of the prefixes' longest pauses, both since the last
// reset.
func (a *acks) pauses() (most, least time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	least = a.longest[0]
	for _, d := range a.longest {
		most, least = max(most, d), min(least, d)
	}
	return most, least
}

// longestEver returns the longest pause of any prefix since the beginning.
func (a *acks) longestEver() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.worst
}

// silent returns a prefix without an acknowledged write since t, or -1 if there is none.
func (a *acks) silent(t time.Time) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.IndexFunc(a.last[:], func(last time.Time) bool { return last.Before(t) })
}

func (a *acks) total() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count
}
