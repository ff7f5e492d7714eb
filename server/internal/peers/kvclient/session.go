package kvclient

import (
	"crypto/rand"
	"sync"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// Session numbers this node's own commands, so that each takes effect exactly once. It lasts as long as the process.
type Session struct {
	clock *hlc.Clock
	id    [16]byte

	mu struct {
		sync.Mutex
		next uint64
		open map[uint64]struct{} // numbers of commands whose outcome is still awaited
	}
}

func NewSession(clock *hlc.Clock) *Session {
	s := &Session{clock: clock}
	_, _ = rand.Read(s.id[:]) // never fails (crypto/rand)
	s.mu.next = 1
	s.mu.open = make(map[uint64]struct{})
	return s
}

// Begin returns the next number. The caller must call End once the outcome is known or given up.
func (s *Session) Begin() *locuspb.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.mu.next
	s.mu.next++
	s.mu.open[n] = struct{}{}
	floor := n
	for o := range s.mu.open {
		floor = min(floor, o)
	}
	return &locuspb.Session{Id: s.id[:], Number: n, Floor: floor, FirstAttempt: uint64(s.clock.Now())}
}

func (s *Session) End(p *locuspb.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.open, p.Number)
}
