package raftstore

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/clockoffset"
	"github.com/locuskv/locus/raftstore/internal/flow"
)

// Rule C4: A store with a wrong clock does not lead.
// A store gives up leadership and stops proposing in either of two cases:
//
//   - Its wall clock differs from the median of the stores it can reach by more than half the maximum offset.
//   - No other store has confirmed its clock since it started, or since the clock last jumped.
//
// It still follows, votes and applies entries, and the jump does not affect any timestamp. Ranges without another voter
// are exempt.
//
// A request whose clock is too far ahead fails. A Raft message with such a clock is processed, but does not advance the
// local clock.
//
// If most wall clocks are wrong in the same way, their time does enter the log. When a hybrid clock is then ahead of
// its wall clock by more than twice the maximum offset, it measures offsets against its own timestamps, so that nodes
// keep accepting each other's messages.
//
// Without it: a leaseholder that is an hour ahead issues timestamps in the future. Every other store then rejects, for
// an hour, any client that has seen one.
//
// Also enforced in internal/hlc/steady.go, eval_sequencer.go (step, begin, submit), raft_transfer.go (transferToBest),
// read_lease.go (mayTick) and replica.go (campaign).
//
// Tests: TestC4…, TestLateProbes; TestJudgeClock, TestSampleBoundsTheTrueOffset in raftstore/internal/clockoffset;
// TestSteadyClock… in internal/hlc; the simulation (ledger.go: plausible, node.go: checkJump); TestBadRequests
// (tokens); TestFastClock in server/transport; TestUpdateWhenTheLogIsAhead in internal/hlc.

// Each store asks the stores that it shares ranges with for their wall clocks, and keeps the answers relative to its
// own monotonic clock. So a step of its own wall clock shows at once, and the answers stay valid when that clock is
// set.
//
// One other store that disagrees proves nothing, since either of the two may be wrong. One that agrees is enough to
// confirm a clock. A clock has to be confirmed, by one other store or by the median of several, after the store has
// started and after each step of its wall clock that the monotonic clock did not make. Once it is confirmed, only two
// or more other stores can outvote it. Otherwise a follower with a wrong clock could stop a range of three replicas
// while the third one is down.
//
// So two stores that have both just started lead nothing if their clocks differ by more than the maximum offset and
// there is no third store. They wait until one of the clocks is set.

// clockWatch is what a store knows about the wall clocks of other stores and its own.
type clockWatch struct {
	// off: this store's clock is wrong or not confirmed, so the store must neither lead nor propose (see fenced).
	off atomic.Bool
	// stale: the replicas of a range here have changed since peers was last computed.
	stale atomic.Bool

	mu struct {
		sync.Mutex
		samples map[ids.StoreID]clockoffset.Sample
		// neighbors says of other stores whether they run on this store's machine.
		neighbors map[ids.StoreID]bool
		// peers are the stores that this one shares ranges with.
		peers map[ids.StoreID]bool
		// alone: this store is the only voter of at least one range.
		alone bool
		// hasReplicas: this store has at least one initialized replica.
		hasReplicas bool
		// confirmed: other stores have confirmed or outvoted the clock, or for an election timeout there was no other
		// store. A clock that is not steady (hlc.Clock.Steady) needs no confirmation.
		confirmed bool
		// since is when off became true, on the monotonic clock, or the time of the last check while off is false.
		since time.Duration
		// logged is the status that was logged last. ClockState reports it, too.
		logged clockStatus
		// offset is how far the median of all is ahead of this store's wall clock.
		offset time.Duration
	}
}

// clockStatus is the status of a store's wall clock as users see it, in the log and in ClockState. Later ones are
// worse.
type clockStatus uint8

const (
	statusRight       clockStatus = iota
	statusUnconfirmed             // no other store has confirmed it yet, as on the first store that starts
	statusDiffers                 // it differs from the only other clock, and either may be wrong
	statusWrong                   // two or more other stores agree on another time
)

// ClockState is what a store knows about its own wall clock.
type ClockState struct {
	// Off: the store gives up leadership and proposes nothing, because its clock is wrong or no other store confirms
	// it. A clock that waits for its first confirmation is reported only after an election timeout.
	Off bool
	// Wrong: another store disagrees with the clock. Off without Wrong is a clock that waits for confirmation.
	Wrong bool
	// Ahead is how far the clock was ahead of the median of the stores it hears at the last measurement.
	Ahead time.Duration
}

// ClockState returns the status of the store's wall clock.
func (s *Store) ClockState() ClockState {
	s.clocks.mu.Lock()
	defer s.clocks.mu.Unlock()
	return ClockState{Off: s.clocks.mu.logged != statusRight, Wrong: s.clocks.mu.logged >= statusDiffers, Ahead: -s.clocks.mu.offset}
}

// fenced says whether this replica must neither lead nor propose, because its store's clock is wrong or not confirmed.
// The only voter of a range is never fenced: no other replica could serve the range.
func (r *Replica) fenced(d *topology.Descriptor) bool {
	return r.store.clocks.off.Load() && d != nil && len(d.Voters()) > 1
}

// noteMachine records whether another store runs on this store's machine.
func (w *clockWatch) noteMachine(store ids.StoreID, same bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.neighbors == nil {
		w.mu.neighbors = make(map[ids.StoreID]bool)
	}
	w.mu.neighbors[store] = same
}

// onOneMachine reports whether all replicas of a range that vote, other than the store self, are on this machine.
func (w *clockWatch) onOneMachine(d *topology.Descriptor, self ids.StoreID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(d.Replicas, func(rep topology.Replica) bool {
		return rep.Role != topology.Learner && rep.Store != self && !w.mu.neighbors[rep.Store]
	})
}

// probeTicks is the interval, in ticks, at which a store asks others for their clocks. A store whose own clock is off
// or not confirmed asks at the interval of heartbeats.
const probeTicks = 10

// turnTicks is the interval between two probes of a store that asks its peers in turn (rule D13).
func (o *Options) turnTicks() int { return max(1, probeTicks/o.ProbedPeers) }

// watchClock asks for other stores' clocks when that is due, and checks this store's clock. It is called once a tick.
func (s *Store) watchClock() {
	ticks, every := int(s.ticks.Load()), probeTicks
	unsure := s.clocks.off.Load() || !s.clock.Anchored()
	if unsure {
		every = s.opts.HeartbeatTicks
	}
	if ticks%every == 1%every {
		peers := s.notePeers()
		if unsure || s.liveness.Promise() == 0 {
			s.probeClocks(peers, nil)
		}
	}
	s.probeClocks(s.liveness.Tick(s.opts.Monotonic(), ticks%s.opts.turnTicks() == 0))
	s.judgeOwnClock()
}

// probeClocks asks some stores for their clocks, and tells them of stores that do not answer.
func (s *Store) probeClocks(stores []ids.StoreID, unheard []uint64) {
	for _, to := range stores {
		now := s.opts.Monotonic()
		s.liveness.Asked(to, now)
		s.sendProbe(to, &locuspb.ClockProbe{Incarnation: s.incarnation, Asked: int64(now)}, unheard...)
	}
}

// notePeers computes the stores to compare clocks with from the descriptors here, and drops the samples of all others.
func (s *Store) notePeers() []ids.StoreID {
	peers := make(map[ids.StoreID]bool)
	for _, store := range s.byStore.Names() {
		peers[store] = true
	}
	alone, hasReplicas := peers[soleVoter], len(peers) > 0
	if alone && !s.clock.Anchored() {
		// After a crash the descriptor may be an old one until the log has been applied again.
		alone = slices.ContainsFunc(s.replicasOf(s.byStore.Members(soleVoter, s.opts.PacedReplicas)), func(r *Replica) bool {
			st := r.snapshot()
			return st.desc != nil && len(st.desc.Voters()) == 1 && s.allApplied(&st, r.id)
		})
	}
	delete(peers, soleVoter)
	delete(peers, s.opts.StoreID)
	w := &s.clocks
	w.mu.Lock()
	w.mu.peers = peers
	w.mu.alone = alone
	w.mu.hasReplicas = hasReplicas
	maps.DeleteFunc(w.mu.samples, func(id ids.StoreID, _ clockoffset.Sample) bool { return !peers[id] })
	sorted := slices.Sorted(maps.Keys(peers))
	s.liveness.SetPeers(sorted, len(peers) > s.opts.ProbedPeers && s.opts.Gate.Version() >= version.Regions)
	w.mu.Unlock()
	return sorted
}

// allApplied says whether a replica with state st has applied its whole log.
func (s *Store) allApplied(st *replicaState, id ids.RangeID) bool {
	g, ok := s.log.Group(id)
	return !ok || st.applied.Index >= g.Last
}

func (s *Store) sendProbe(to ids.StoreID, p *locuspb.ClockProbe, unheard ...uint64) {
	h := s.flow.Health(s.opts.StoreID)
	p.Pressure, p.Stalled = h.Pressure, h.Stalled
	if p.Wall != 0 && s.opts.Gate.Version() >= version.SafeDefaults {
		p.Clock = &locuspb.CallerClock{Machine: s.opts.Machine, Monotonic: int64(s.opts.Monotonic())}
	}
	e := &locuspb.RaftEnvelope{
		FromStore: uint64(s.opts.StoreID), ToStore: uint64(to), Probe: p,
		Unheard: unheard, LivenessMs: uint64(s.liveness.Promise().Milliseconds()),
	}
	if e.LivenessMs > 0 && len(s.tickGroups.Members(tickGroup{kind: followedBy, store: to}, 1)) > 0 {
		e.Incarnation = s.incarnation // the probe is also a liveness message
	}
	s.opts.Transport.Send(to, []*locuspb.RaftEnvelope{e})
}

// heardProbe handles a clock probe of another store: it answers a question, or takes the answer to a question that this
// process has asked.
func (s *Store) heardProbe(from ids.StoreID, p *locuspb.ClockProbe) {
	s.flow.Report(from, flow.Health{Pressure: p.Pressure, Stalled: p.Stalled})
	if p.Wall == 0 {
		s.sendProbe(from, &locuspb.ClockProbe{Incarnation: p.Incarnation, Asked: p.Asked, Wall: s.clock.Reading().UnixNano()})
		return
	}
	now := s.opts.Monotonic()
	asked := time.Duration(p.Asked)
	if p.Incarnation != s.incarnation || asked < s.started || asked > now {
		return
	}
	if s.opts.OnRoundTrip != nil {
		s.opts.OnRoundTrip(from, now-asked)
	}
	s.liveness.Answered(from, now-asked)
	s.clocks.noteMachine(from, witness.SameMachine(p.Clock, s.opts.Machine, asked, now))
	sample, drift := clockoffset.NewSample(asked, now, time.Duration(p.Wall)), s.opts.MaxClockDrift
	w := &s.clocks
	w.mu.Lock()
	old, known := w.mu.samples[from]
	if w.mu.peers[from] && (!known || sample.Replaces(old, now, drift)) {
		if w.mu.samples == nil {
			w.mu.samples = make(map[ids.StoreID]clockoffset.Sample)
		}
		w.mu.samples[from] = sample
	}
	w.mu.Unlock()
	s.judgeOwnClock()
}

// othersLocked returns the offsets of the other stores' clocks, without samples whose possible error exceeds the
// tolerance. ahead is how far this store's wall clock is ahead of its monotonic clock.
func (s *Store) othersLocked(ahead, now time.Duration) []clockoffset.Offset {
	var out []clockoffset.Offset
	for _, c := range s.clocks.mu.samples {
		if uncertainty := c.UncertaintyAt(now, s.opts.MaxClockDrift); uncertainty <= s.clock.Tolerance() {
			out = append(out, clockoffset.Offset{By: c.Ahead - ahead, Uncertainty: uncertainty})
		}
	}
	return out
}

// judgeOwnClock compares this store's clock with the others again, and gives up leadership if it has just turned out to
// be off.
func (s *Store) judgeOwnClock() {
	w := &s.clocks
	if w.stale.Swap(false) {
		s.notePeers() // a store without peers may have got one
	}
	w.mu.Lock()
	now := s.opts.Monotonic()
	ahead := time.Duration(s.clock.Reading().UnixNano()) - now
	others := s.othersLocked(ahead, now)
	verdict, median := clockoffset.Judge(others, s.clock.Tolerance())
	was, off := w.off.Load(), false
	waited := now-s.started >= s.opts.electionTimeout()
	switch {
	case verdict == clockoffset.InSync:
		s.clock.Anchor(ahead)
		w.mu.confirmed = true
	case verdict == clockoffset.Skewed:
		s.clock.Anchor(ahead + median) // the median is taken for the right time
		w.mu.confirmed, off = true, true
	case len(w.mu.peers) == 0:
		if w.mu.alone {
			s.clock.Anchor(ahead) // there is no other clock to compare with
		}
		w.mu.confirmed = w.mu.alone && waited || !s.clock.Steady()
		off = w.mu.hasReplicas && !s.clock.Anchored() // the descriptors may be old until the log is applied: see notePeers
	case !w.mu.confirmed:
		if w.mu.alone && waited && !s.clock.Anchored() {
			s.clock.Anchor(ahead) // no other store can serve the ranges of which this one is the only voter
		}
		off = true
	default: // a confirmed clock is right until it makes a step or others outvote it
		off = s.clock.Stepped() || was && len(others) >= 2
	}
	w.mu.offset = median
	w.off.Store(off)
	if !off || !was {
		w.mu.since = now
	}
	log, confirmed := s.updateStatusLocked(off, now-w.mu.since >= s.opts.electionTimeout(), len(others)), w.mu.confirmed
	w.mu.Unlock()
	log()
	if off && !was && confirmed {
		s.giveUpLeadership() // an unconfirmed clock has until the next tick to be confirmed
	}
}

// updateStatusLocked updates the status of the store's clock and returns a function that logs the change, if there is
// one. waited: the clock has been off for an election timeout. A clock that waits for its first confirmation is logged
// only after that time, and not as an error: after a stop of the whole cluster some store has to be the first.
func (s *Store) updateStatusLocked(off, waited bool, others int) func() {
	w := &s.clocks
	now := statusRight
	switch {
	case off && !w.mu.confirmed && !waited:
		return func() {}
	case off && others >= 2:
		now = statusWrong
	case off && others == 1:
		now = statusDiffers
	case off:
		now = statusUnconfirmed
	}
	// A status only gets better when the clock is right again. That other stores fall silent does not improve it.
	if now == w.mu.logged || off && now < w.mu.logged {
		return func() {}
	}
	w.mu.logged = now
	attrs := []any{"store", s.opts.StoreID, "ahead", -w.mu.offset, "others", others, "tolerance", s.clock.Tolerance()}
	return func() {
		switch now {
		case statusRight:
			s.logger.Info("this store's wall clock is right, and it may lead ranges", attrs...)
		case statusUnconfirmed:
			s.logger.Info("this store waits for another to confirm its wall clock: until then it leads no range", attrs[:2]...)
		case statusDiffers:
			s.logger.Warn("clock skew between this store and the only other reachable store is too large, and either wall clock may be wrong: this store leads no range until it reaches a third store or the two agree", attrs...)
		case statusWrong:
			s.logger.Error("this store's wall clock is too far from the others': it gives up leadership of its ranges and accepts no writes until the clock skew is corrected", attrs...)
		}
	}
}

// noticeStep checks this store's clock again if its wall clock has made a step. The sequencer calls it before it
// evaluates anything, so that no timestamp is taken from a clock that has just jumped.
func (s *Store) noticeStep() {
	if !s.clocks.off.Load() && s.clock.Stepped() {
		s.judgeOwnClock()
	}
}

// giveUpLeadership has the fenced replicas that are awake give up leadership. Each tries again at every tick. Quiesced
// leaders have no lease, and follow when they wake (rule D10).
func (s *Store) giveUpLeadership() {
	for _, r := range s.awakeReplicas() {
		r.post(raftInput{run: r.giveUpLeadership})
	}
}

// giveUpLeadership voids the lease of a fenced or damaged leader, and transfers its leadership to another replica.
// Without a transfer, Raft would replace the leader only after an election timeout of silence. A transfer may fail, so
// this is called again at every tick.
func (r *Replica) giveUpLeadership() {
	s := r.snapshot()
	if r.raft.stopped || !s.isLeader || !r.unfit(&s) {
		return
	}
	r.wake() // such a leader does not quiesce again (canQuiesce)
	r.update(func(s *replicaState) { s.leaseVoid = true })
	r.seq.rejectAll()
	r.transferToBest(&s)
}
