// Package liveness tells a store which other stores are alive, and which of them to probe. It reads no clock and sends
// nothing. All times are on the store's monotonic clock.
package liveness

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// Rule D13: A store with many peers probes them in turn, and its silence counts only once an answer is overdue.
// From version.Regions on, a store with more than five peers sends no separate liveness messages (rule D8). It sends
// five clock probes a second, each to the next peer. Its probes and answers announce that it probes in turn, and serve
// as its liveness messages. So each store is also probed about five times a second, whatever the size of the cluster.
//
// If such a probe stays unanswered, its sender reports the silent store to all its peers, which then probe that store
// themselves. At most once a round they also probe all their other peers, because the stores of a region fail together.
// A follower that refuses a request probes its leader's store. A store judges a peer only by its own probes, and allows
// as much time for an answer as the last one took. So the reports of a store with a cut or slow link wake no range. A
// wrong judgment only starts or delays an election.
//
// Without it: the messages of an idle cluster grow with the square of its nodes.
//
// Tests: TestD13…; TestIdleNodes in internal/suites/regions; the simulation, in half of its seeds.

// Options configure a Tracker.
type Options struct {
	// Interval is the time between two liveness messages of a store with few peers.
	Interval time.Duration
	// Turn is the time between two probes of a store that probes in turn.
	Turn time.Duration
	// Seed decides the order of the turns. It must differ between stores, so that they do not all probe the same peer
	// at once.
	Seed uint64
}

// maxRoundTrip bounds the time that is allowed for an answer. The last round trip alone is no bound, because a network
// partition can delay an answer for any length of time.
const maxRoundTrip = 2 * time.Second

// Tracker is one store's knowledge of the others. It is safe for concurrent use, and its lock is a leaf.
type Tracker struct {
	o Options

	mu        sync.Mutex
	stores    map[ids.StoreID]*store
	peers     []ids.StoreID // the stores that share a range with this one, in the order of their turns
	next      int           // index in peers of the store that had the last turn
	rotating  bool          // this store probes in turn
	nextSweep time.Duration // the earliest time at which a report makes this store probe all peers
}

// store is what a Tracker knows of another store.
type store struct {
	heard time.Duration // time of the last message of any kind
	// incarnation identifies the process that sent the last liveness message.
	incarnation uint64
	// alive is the time until which that process is known to have led its ranges.
	alive time.Duration
	// leads is set by a liveness message, and cleared by a probe or an answer that is not a liveness message.
	leads bool
	// promise bounds the time between the messages of a store that probes in turn. It is 0 for other stores.
	promise time.Duration

	asked     time.Duration // time of the last probe to the store
	roundTrip time.Duration // how long the last answer took, at most maxRoundTrip
	// due is when the answer to the first probe since heard is expected. It is 0 if there was no such probe.
	due time.Duration
	// wanted makes the next tick probe the store.
	wanted bool
	// mustReport says that the store is to be reported to the peers if its answer is overdue. The store's turn sets it.
	// A message from the store clears it, and so does a report of the store by any store.
	mustReport bool
}

// New returns a tracker that has not heard from any store.
func New(o Options) *Tracker { return &Tracker{o: o, stores: map[ids.StoreID]*store{}} }

func (t *Tracker) storeLocked(id ids.StoreID) *store {
	if t.stores[id] == nil {
		t.stores[id] = &store{}
	}
	return t.stores[id]
}

// SetPeers sets the stores to probe, and whether to probe them in turn. If so, the next tick probes each peer that
// does not know yet that this store probes in turn.
func (t *Tracker) SetPeers(peers []ids.StoreID, rotating bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range peers {
		s := t.storeLocked(id)
		if rotating && (!t.rotating || !slices.Contains(t.peers, id)) {
			s.wanted = true
		}
	}

	rank := func(id ids.StoreID) uint64 { return rand.NewPCG(t.o.Seed, uint64(id)).Uint64() }
	t.peers = slices.SortedFunc(slices.Values(peers), func(a, b ids.StoreID) int {
		return cmp.Compare(rank(a), rank(b))
	})
	t.rotating = rotating
}

// Promise returns the time within which each peer gets another probe, or 0 unless this store probes in turn. It is two
// rounds, because a change of the peers may skip a turn.
func (t *Tracker) Promise() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.rotating {
		return 0
	}
	return 2 * t.roundLocked()
}

// roundLocked returns the time in which each peer has one turn.
func (t *Tracker) roundLocked() time.Duration { return time.Duration(len(t.peers)) * t.o.Turn }

// Tick returns the peers to probe, and the unheard stores that the probes report. turn says that Options.Turn has
// passed.
func (t *Tracker) Tick(now time.Duration, turn bool) (probe []ids.StoreID, unheard []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if turn && t.rotating {
		t.takeTurnLocked()
	}

	for _, id := range t.peers {
		s := t.stores[id]
		overdue := s.due != 0 && now >= s.due+t.o.Interval/2
		if s.mustReport && overdue {
			s.mustReport = false
			unheard = append(unheard, uint64(id))
		}
	}

	// If either side probes in turn, an unanswered probe is repeated every interval. A report goes to all peers.
	for _, id := range t.peers {
		s := t.stores[id]
		inTurn := t.rotating || s.promise > 0
		repeat := inTurn && s.due != 0 && now >= s.asked+t.o.Interval
		if s.wanted || repeat || len(unheard) > 0 {
			probe = append(probe, id)
		}
	}
	return probe, unheard
}

// takeTurnLocked chooses the next peer that owes no answer. The probes of the others are repeated anyway.
func (t *Tracker) takeTurnLocked() {
	for range t.peers {
		t.next = (t.next + 1) % len(t.peers)
		if s := t.stores[t.peers[t.next]]; s.due == 0 {
			s.wanted = true
			s.mustReport = true
			return
		}
	}
}

// Asked records that a probe is about to be sent.
func (t *Tracker) Asked(id ids.StoreID, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.storeLocked(id)
	s.asked = now
	s.due = cmp.Or(s.due, now+s.roundTrip)
	s.wanted = false
}

// Answered records the round trip of a probe.
func (t *Tracker) Answered(id ids.StoreID, roundTrip time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.storeLocked(id).roundTrip = min(roundTrip, maxRoundTrip)
}

// Heard records a message of a store. If incarnation is not 0, it was a liveness message.
func (t *Tracker) Heard(id ids.StoreID, incarnation uint64, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.storeLocked(id)
	s.alive = min(now, t.leadsUntil(s))
	s.heard = now
	s.due = 0
	s.mustReport = false
	if incarnation != 0 {
		s.incarnation = incarnation
		s.alive = now
		s.leads = true
	}
}

// Promised records the Promise that came with a probe or an answer, and whether that was a liveness message.
func (t *Tracker) Promised(id ids.StoreID, promise time.Duration, leads bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.storeLocked(id)
	s.promise = promise
	s.leads = leads
}

// Reported handles another store's report that a store does not answer. The next tick probes that store, and at
// most once a round all other peers too.
func (t *Tracker) Reported(id ids.StoreID, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sweep := now >= t.nextSweep
	if sweep {
		t.nextSweep = now + t.roundLocked()
	}

	for _, peer := range t.peers {
		s := t.stores[peer]
		if sweep || peer == id {
			s.wanted = true
			s.mustReport = s.mustReport && peer != id
		}
	}
}

// Doubt makes the next tick probe a store that probes in turn, unless it owes an answer already. Without a probe, its
// silence would not count until its promise has run out.
func (t *Tracker) Doubt(id ids.StoreID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.storeLocked(id); s.promise > 0 && s.due == 0 {
		s.wanted = true
	}
}

// presentUntil returns the time from which the silence of a store counts, which may be in the future. That is when its
// promise runs out, or earlier if it owes an answer. An answer is treated like a liveness message that is due at the
// same time, so the silence counts from one interval before that.
func (t *Tracker) presentUntil(s *store) time.Duration {
	if s.due == 0 {
		return s.heard + s.promise
	}
	return max(s.heard, min(s.heard+s.promise, s.due-t.o.Interval))
}

// leadsUntil returns the time until which a store counts as sending liveness messages.
func (t *Tracker) leadsUntil(s *store) time.Duration {
	if s.leads && s.promise > 0 {
		return t.presentUntil(s)
	}
	return s.alive
}

// Alive reports whether the liveness messages of a given process of a store have lasted until a time.
func (t *Tracker) Alive(id ids.StoreID, incarnation uint64, until time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.storeLocked(id)
	return s.incarnation == incarnation && t.leadsUntil(s) >= until
}

// Missing reports whether a store has been silent since a time, although it should have been heard.
func (t *Tracker) Missing(id ids.StoreID, since time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.presentUntil(t.storeLocked(id)) < since
}

// Silent reports whether no message has come from a store since a time. An idle store may be silent for many seconds.
func (t *Tracker) Silent(id ids.StoreID, since time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.storeLocked(id).heard < since
}

// AllSilent reports whether no message has come from any store since a time.
func (t *Tracker) AllSilent(since time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.stores {
		if s.heard != 0 && s.heard >= since {
			return false
		}
	}
	return true
}
