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
// From version.Regions on, a store with more than five peers sends no separate liveness messages (rule D8). It sends five
// clock probes a second, each to the next peer. Its probes and answers say that it does so, and serve as its liveness
// messages. So each store is also probed about five times a second, whatever the size of the cluster.
//
// If such a probe stays unanswered, its sender reports that to all its peers, and they probe the store themselves. At most
// once a round they also probe all others, because the stores of a region fail together. A follower that refuses a request
// probes its leader's store. A store believes only its own probes, and allows for the last round trip, so the reports of a
// store with a cut or slow link wake nothing. A wrong judgment only starts or delays an election.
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
	// Seed decides the order of the turns. It must differ between stores, so that they do not all probe the same peer at once.
	Seed uint64
}

// maxRoundTrip bounds the time that is allowed for an answer. Answers that a partition has held up are arbitrarily late.
const maxRoundTrip = 2 * time.Second

// Tracker is one store's knowledge of the others. It is safe for concurrent use, and its lock is a leaf.
type Tracker struct {
	o Options

	mu        sync.Mutex
	stores    map[ids.StoreID]*store
	peers     []ids.StoreID // the stores that share a range with this one, in the order of their turns
	next      int           // index in peers
	rotating  bool          // this store probes in turn
	nextSweep time.Duration // the earliest time at which a report makes this store probe all peers
}

type store struct {
	heard time.Duration // time of the last message of any kind
	// incarnation identifies the process that sent the last liveness message. alive is until when that is known to have led.
	incarnation uint64
	alive       time.Duration
	// leads is true from a liveness message until a probe or an answer that is not one.
	leads bool
	// promise bounds the time between the messages of a store that probes in turn. It is 0 for other stores.
	promise time.Duration

	asked, roundTrip time.Duration // of the last probe, and of the last answer
	due              time.Duration // when the answer to the first probe after heard is expected; 0: there was no probe
	wanted           bool          // the next tick probes the store
	mustReport       bool          // the unanswered probe was a turn, and no store has reported this one since
}

// New returns a tracker that has heard no store.
func New(o Options) *Tracker { return &Tracker{o: o, stores: map[ids.StoreID]*store{}} }

func (t *Tracker) storeLocked(id ids.StoreID) *store {
	if t.stores[id] == nil {
		t.stores[id] = &store{}
	}
	return t.stores[id]
}

// SetPeers sets the stores to probe, and whether to probe them in turn. The next tick probes those that have yet to
// learn of the turns.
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
	t.peers = slices.SortedFunc(slices.Values(peers), func(a, b ids.StoreID) int { return cmp.Compare(rank(a), rank(b)) })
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

func (t *Tracker) roundLocked() time.Duration { return time.Duration(len(t.peers)) * t.o.Turn }

// Tick returns the peers to probe, and the stores to report to them. turn says that Options.Turn has passed.
func (t *Tracker) Tick(now time.Duration, turn bool) (probe []ids.StoreID, unheard []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if turn && t.rotating {
		t.takeTurnLocked()
	}
	for _, id := range t.peers {
		if s := t.stores[id]; s.mustReport && s.due != 0 && now >= s.due+t.o.Interval/2 {
			s.mustReport = false
			unheard = append(unheard, uint64(id))
		}
	}
	for _, id := range t.peers {
		s := t.stores[id]
		repeat := (t.rotating || s.promise > 0) && s.due != 0 && now >= s.asked+t.o.Interval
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

// Reported handles another store's report that a store does not answer.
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

// Doubt makes the next tick probe a store whose silence would not count otherwise.
func (t *Tracker) Doubt(id ids.StoreID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.storeLocked(id); s.promise > 0 && s.due == 0 {
		s.wanted = true
	}
}

// presentUntil returns the time from which the silence of a store counts, which may be in the future. An overdue answer
// counts like an overdue liveness message, whose predecessor came one interval earlier.
func (t *Tracker) presentUntil(s *store) time.Duration {
	if s.due == 0 {
		return s.heard + s.promise
	}
	return max(s.heard, min(s.heard+s.promise, s.due-t.o.Interval))
}

// leadsUntil is presentUntil for liveness messages.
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
