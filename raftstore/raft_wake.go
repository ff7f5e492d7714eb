package raftstore

import (
	"cmp"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Rule D10: A store wakes its replicas at a bounded rate, and first those that have a request.
// The store groups its quiesced replicas by the event that must wake them, so a tick checks only the groups. It wakes at
// most Options.PacedReplicas, less those that have yet to handle an earlier wake. After a start, replicas with nothing to
// replay wait in such a group too. While no other store is heard, the store wakes nothing, because nobody can be elected.
//
// A replica that is due to wake does so at once if it refuses a request or is asked for its vote.
//
// A range that has woken without a proposal or a read quiesces at its first idle tick. So does every range while more than
// PacedReplicas are awake, and one that has had only a single read then gives up its lease. A replica that has yet to
// handle a tick gets no further one, so Raft's timeouts grow with the delay of its messages.
//
// Without it: a node with 10,000 ranges restarts, or a client reads a key in each of them. They wake on all nodes, and
// their ticks and heartbeats take all processors. Leaders lose their quorums, and the elections keep the ranges awake.
//
// Tests: TestD10…, TestQuiescedRangesNoticeALostStore; the simulation, in half of its seeds.

// tickGroup names the replicas that a tick treats alike. A quiesced leader is in several groups.
type tickGroup struct {
	kind  groupKind
	store ids.StoreID
	// incarnation identifies the process of store, for the kind following.
	incarnation uint64
}

// groupKind says what the replicas of a group wait for. If several groups are due, earlier kinds wake first.
type groupKind uint8

const (
	awake      groupKind = iota // they tick
	following                   // quiesced followers wake when the process with their leader sends no liveness messages
	leading                     // quiesced leaders with other voters wake when this store's clock is off (rule C4)
	opened                      // replicas that have not ticked since the store started wake after an election timeout
	aheadOf                     // quiesced leaders wake when the store of a follower that they left behind is heard (rule D9)
	followedBy                  // quiesced leaders never wake for this, but need liveness messages sent to the store
)

// tickQuiesced does a tick's work for quiesced replicas. It sends liveness messages for those that lead, wakes those that
// are due, and returns the replicas that are awake.
func (s *Store) tickQuiesced() []*Replica {
	now := s.opts.Monotonic()
	if now-s.lastTick() > 3*s.opts.TickInterval {
		s.resumed.Store(int64(now))
	}
	s.ticked.Store(int64(now))
	ticking := s.awakeReplicas()
	s.crowded.Store(len(ticking) > s.opts.PacedReplicas)
	groups := s.tickGroups.Names()
	slices.SortStableFunc(groups, func(a, b tickGroup) int { return cmp.Compare(a.kind, b.kind) })
	room := s.opts.PacedReplicas - int(s.waking.Load())
	if s.liveness.AllSilent(now - s.absentAfter()) {
		room = 0
	}
	sendLiveness := int(s.ticks.Load())%s.opts.livenessTicks() == 0 && s.liveness.Promise() == 0 // rule D13
	for _, g := range groups {
		if g.kind == followedBy && sendLiveness {
			s.opts.Transport.Send(g.store, []*locuspb.RaftEnvelope{{
				FromStore: uint64(s.opts.StoreID), ToStore: uint64(g.store), Incarnation: s.incarnation,
			}})
		}
		if !s.mustWake(g) {
			continue
		}
		for _, r := range s.replicasOf(s.tickGroups.Members(g, room)) {
			room--
			s.waking.Add(1)
			r.post(raftInput{run: func() {
				s.waking.Add(-1)
				r.wakeIfDue()
			}})
		}
	}
	return ticking
}

// lastTick returns the time of the last tick on the monotonic clock. Unlike that clock, it needs no system call.
func (s *Store) lastTick() time.Duration { return time.Duration(s.ticked.Load()) }

// awakeReplicas returns the replicas that tick, in the order of their range ids.
func (s *Store) awakeReplicas() []*Replica {
	return s.replicasOf(s.tickGroups.Members(tickGroup{kind: awake}, math.MaxInt))
}

// livenessTicks is the number of ticks between two liveness messages: two heartbeat intervals, or fewer if an election
// timeout would not have room for two messages.
func (o *Options) livenessTicks() int {
	return min(2*o.HeartbeatTicks, max(o.HeartbeatTicks, o.ElectionTicks/2))
}

// mustWake reports whether the event has happened for which a group waits.
func (s *Store) mustWake(g tickGroup) bool {
	switch g.kind {
	case following:
		return !s.liveness.Alive(g.store, g.incarnation, s.opts.Monotonic()-s.opts.electionTimeout())
	case leading:
		return s.clocks.off.Load()
	case opened:
		return s.lastTick() >= s.started+s.opts.electionTimeout() // until then they could not vote (rule D3)
	case aheadOf:
		return !s.absent(g.store)
	}
	return false
}

// dueGroup returns a group of the replica that must wake; false if it has none.
func (r *Replica) dueGroup() (tickGroup, bool) {
	for _, g := range r.store.tickGroups.Of(r.id) {
		if r.store.mustWake(g) {
			return g, true
		}
	}
	return tickGroup{}, false
}

// wakeIfDue wakes a quiesced replica if one of its groups must wake, and begins what that event calls for.
func (r *Replica) wakeIfDue() {
	g, due := r.dueGroup()
	if !due || r.raft.stopped {
		return
	}
	r.wakeBriefly()
	s := r.snapshot()
	switch g.kind {
	case following:
		r.leaderLost(g.store)
	case leading:
		r.giveUpLeadership()
	case opened:
		// A replica whose last vote was for itself has probably led. If it campaigns at once, the range need not tick
		// through a random timeout, and the leases stay as balanced as they were.
		if r.raft.logged.vote == uint64(r.self) {
			r.raft.campaigns = eagerCampaigns
			r.campaign()
		}
		r.queryMembership(&s) // a quiesced leader answers without waking
	}
}

// wakeFor wakes a quiesced replica for a message, before Raft handles it.
//
// A follower that is asked for its vote may already know that its leader is lost. Raft would ignore the request unless it
// forgets that leader. Otherwise the follower asks its leader for a heartbeat, because the candidate may be unable to
// reach the leader, which then stays quiesced.
func (r *Replica) wakeFor(m *raftpb.Message) {
	if !r.raft.quiesced {
		return
	}
	groups := r.store.tickGroups.Of(r.id)
	r.wakeBriefly()
	if !asksForVote(m) || len(groups) == 0 || groups[0].kind != following {
		return
	}
	s := r.snapshot()
	if r.store.mustWake(groups[0]) {
		r.forgetLeader(&s, groups[0].store)
	} else {
		r.queryMembership(&s)
	}
}

// absentAfter is the silence after which a store counts as absent. Stores that share a range exchange clock probes, also
// while it is quiesced, and one of them may be lost.
func (s *Store) absentAfter() time.Duration {
	return 2 * time.Duration(max(probeTicks, s.opts.ElectionTicks)) * s.opts.TickInterval
}

// absent reports whether another store is down or cut off from this one.
func (s *Store) absent(store ids.StoreID) bool {
	return store != s.opts.StoreID && s.liveness.Missing(store, s.lastTick()-s.absentAfter())
}
