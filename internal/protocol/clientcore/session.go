package clientcore

import (
	"bytes"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// Each command has an until: the last moment, by Locus's clock, at which it may be evaluated (rule B1). On the wire
// it is first_attempt, the time one sessionWindow before until, because every release of Locus refuses a command once
// sessionWindow has passed since its first_attempt.
const (
	sessionWindow = time.Hour
	// deadlineSlack is the time from a command's deadline to its until. It covers the error of this client's estimate
	// of Locus's clock and the differences between the clocks of the stores.
	deadlineSlack = 2 * time.Second
	// A command is long if its until is more than longCommand away. The results of such commands may take half of a
	// range's session table (rule B3). They use a session pool of their own: in a shared session an unanswered long
	// command would keep the floor from rising, and the range would have to keep all results above it.
	longCommand = 2 * time.Minute
	// briefCommand is the time that a command gets, however far away its deadline is, once a range had no room for it as
	// a long one. It is less than longCommand because the client only estimates Locus's clock.
	briefCommand = longCommand - 5*time.Second
)

// SessionID names a session; 16 random bytes.
type SessionID [16]byte

// Identity is a permanent name for one command, chosen before its first attempt: a session of its own, in which the
// command has number 1. A process that stores the identity can repeat the command after a restart, within the session
// window.
type Identity struct {
	Session SessionID
	// FirstAttempt is the time of Locus's clock at which the identity was made (Core.NewIdentity). The command may be
	// sent until one session window after it.
	FirstAttempt hlc.Timestamp
}

// session is one session of a Core: it numbers commands and tracks which of them are answered. The floor is the lowest
// number that is not answered. A range keeps a result for every number above the floor, so the numbers in use must stay
// within a window. A command that is not answered keeps the floor from rising, and ends the session's use when the window
// is full.
type session struct {
	id    SessionID
	pool  *sessionPool
	floor uint64
	next  uint64 // number of the next command
	// answered is a ring: whether number n of [floor, next) is answered is at index n % len(answered).
	answered []bool
	// of is the range whose commands take their numbers from the session; 0 if there is none.
	of ids.RangeID
	// lateCopies: a copy of some command may still be on its way to a range (see Core.Release).
	lateCopies bool
	// paused has the bulk writes that back off after an overload, by number. resumedAt is the floor at which some of them
	// were last resumed (see bulk.go).
	paused    map[uint64]*op
	resumedAt uint64
}

// take returns the next number; false if the window is full.
func (s *session) take() (uint64, bool) {
	if s.answered == nil {
		s.answered = make([]bool, s.pool.window)
	}
	if s.next-s.floor >= uint64(len(s.answered)) {
		return 0, false
	}
	n := s.next
	s.answered[n%uint64(len(s.answered))] = false
	s.next++
	return n, true
}

// answer records that no caller waits for number n any more. It returns true if the floor rose.
func (s *session) answer(n uint64) bool {
	size := uint64(len(s.answered))
	s.answered[n%size] = true
	if n != s.floor {
		return false
	}
	for s.floor < s.next && s.answered[s.floor%size] {
		s.floor++
	}
	return true
}

// idle says whether all commands of the session are answered.
func (s *session) idle() bool { return s.floor == s.next }

// sessionPool is a set of sessions, and the commands that wait for a number from one of them. A Core has two pools:
// one for long commands (longCommand) and one for all others.
//
// Each range has a session of its own, as long as there are enough. So a range that does not answer holds up no other,
// and a floor says exactly which results of its range are still needed.
type sessionPool struct {
	base     SessionID
	size     int        // the most sessions
	sessions []*session // made when they are first needed: most clients need one
	byRange  map[ids.RangeID]*session
	free     []*session // of no range, and idle
	next     int        // the session to try next if ranges have to share
	window   int
	waiting  []*op // in phaseNumbering, oldest first; may include operations that are done
}

// newSessionPool makes a pool of n sessions, whose ids are derived from base. Pools with the same base need different
// numbers.
func newSessionPool(base SessionID, number byte, n, window int) *sessionPool {
	base[len(base)-2] ^= number
	return &sessionPool{base: base, size: n, window: window, byRange: make(map[ids.RangeID]*session)}
}

// grow adds a free session.
func (p *sessionPool) grow() {
	s := &session{id: p.base, pool: p, floor: 1, next: 1}
	s.id[len(s.id)-1] ^= byte(len(p.sessions))
	p.sessions, p.free = append(p.sessions, s), append(p.free, s)
}

// assign gives a command for a range its session and number; false if all windows are full.
func (p *sessionPool) assign(o *op, to ids.RangeID) bool {
	s := p.byRange[to]
	if s != nil && o.takeFrom(s) {
		return true
	}
	if s != nil { // its window is full
		s.of = 0
		delete(p.byRange, to)
	}
	if len(p.free) == 0 && len(p.sessions) < p.size {
		p.grow()
	}
	if len(p.free) == 0 {
		p.reclaim()
	}
	if n := len(p.free); n > 0 {
		s, p.free = p.free[n-1], p.free[:n-1]
		s.of, p.byRange[to] = to, s
		return o.takeFrom(s)
	}
	for range p.sessions {
		s := p.sessions[p.next]
		if o.takeFrom(s) {
			if s.of == 0 {
				s.of, p.byRange[to] = to, s
			}
			return true
		}
		p.next = (p.next + 1) % len(p.sessions)
	}
	return false
}

// reclaim takes their sessions from the ranges that have no command under way.
func (p *sessionPool) reclaim() {
	for r, s := range p.byRange {
		if s.idle() {
			s.of = 0
			delete(p.byRange, r)
			p.free = append(p.free, s)
		}
	}
	slices.SortFunc(p.free, func(a, b *session) int { return bytes.Compare(a.id[:], b.id[:]) }) // always in the same order
}

// takeFrom takes a command's number from a session; false if its window is full.
func (o *op) takeFrom(s *session) bool {
	n, ok := s.take()
	if ok {
		o.session, o.number = s, n
	}
	return ok
}

// room is how many numbers can be taken before a floor has to rise.
func (p *sessionPool) room() int {
	n := p.size * p.window
	for _, s := range p.sessions {
		n -= int(s.next - s.floor)
	}
	return n
}

// sessionHeader is the session message of a command's attempt (rule B1). Only the floor is current; everything else
// is the same in all attempts.
func (o *op) sessionHeader() *locuspb.Session {
	if o.identity != nil {
		return &locuspb.Session{
			Id: o.identity.Session[:], Number: 1, Floor: 1, FirstAttempt: uint64(o.identity.FirstAttempt),
			Retry: true, // another process may have sent the command before
		}
	}
	return &locuspb.Session{
		Id: o.session.id[:], Number: o.number, Floor: o.session.floor, FirstAttempt: uint64(o.firstAttempt),
		Retry: o.repeated,
	}
}
