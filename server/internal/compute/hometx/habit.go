package hometx

import (
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// A dropped run costs much less than a run in the loop, so a function keeps trying unless about three quarters of its
// runs leave. After that, one call in probeEvery finds out whether this has changed.
const (
	leftWeight, stayedWeight = 1, -3
	maxScore                 = 16
	probeEvery               = 64
	// maxHabits bounds the habits that are remembered. If there are more, all are forgotten.
	maxHabits = 16 << 10
)

// Habit remembers how often the recent runs of a function have left their home. It only steers, so it tolerates the
// loss of a concurrent update.
type Habit struct {
	score   atomic.Int32 // from 0 to maxScore
	skipped atomic.Uint32
}

func (h *Habit) note(weight int32) { h.score.Store(min(max(h.score.Load()+weight, 0), maxScore)) }

// Left notes a run that was dropped.
func (h *Habit) Left() { h.note(leftWeight) }

// Stayed notes a run that has ended at home.
func (h *Habit) Stayed() { h.note(stayedWeight) }

// WorthTrying reports whether the next call should begin at home.
func (h *Habit) WorthTrying() bool {
	return h.score.Load() < maxScore || h.skipped.Add(1)%probeEvery == 0
}

// use is what has a habit. Many applications may share a function, and one whose calls leave must not slow the others.
type use struct {
	function, caller string
	version          uint32
	home             ids.KeyspaceID
}

// Habits has the habit of each use of a function. The zero value is empty.
type Habits struct {
	mu  sync.Mutex
	all map[use]*Habit
}

// Of returns the habit of a call.
func (s *Habits) Of(q *locuspb.CallRequest) *Habit {
	s.mu.Lock()
	defer s.mu.Unlock()
	home, _ := keys.KeyspaceOf(q.Key)
	f := use{q.Function, q.Caller, q.Version, home}
	if h := s.all[f]; h != nil {
		return h
	}
	if s.all == nil || len(s.all) == maxHabits {
		s.all = make(map[use]*Habit)
	}
	s.all[f] = new(Habit)
	return s.all[f]
}
