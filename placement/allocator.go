package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/topology"
)

// Plan decides the next step of every range that needs one. It is pure: equal inputs give equal plans, and it keeps no
// state between calls. The purpose of a half-done change is read from the range itself (a learner beside enough voters
// is a move), so another driver continues where this one stopped.
//
// The steps, by priority:
//
//  1. Repair of each range (repair.go), those with the fewest healthy voters first. Missing voters are added as learners,
//     and promoted once they are caught up; the same joint change removes the voters that they replace. Then surplus
//     voters are removed, and moves are completed.
//  2. Transfers of leases that must not stay where they are (leases.go).
//  3. Splits that leaseholders propose. The caller gives such an operator the id of the new range.
//  4. In a settled cluster, moves of replicas off disks that are nearly full (fulldisk.go).
//  5. In a settled cluster without suspects: moves for zones (rules.go), then balancing of replicas by bytes and
//     number (balance.go) and of leases by weight (leases.go). Merges, and the moves that they need, come before
//     balancing (merge.go).
//
// Invariant: before and after every removal or promotion, a quorum of voters is up and caught up. Without that there is
// no operator, so the last healthy replicas are never removed.
func Plan(v *View, limits Limits) []*locuspb.Operator {
	p := newPlanner(v, limits)
	p.plan()
	return p.out
}

func (p *planner) plan() {
	p.repairAll()
	p.relocateLeases()
	p.splitRanges()
	if p.settled {
		p.drainFullStores()
	}
	p.moveForZones()
	p.mergeRanges()
	if p.pause() == "" {
		p.balanceReplicas()
		p.balanceLeases()
	}
}

// pause says why moves that are not urgent wait; empty if they don't.
func (p *planner) pause() string {
	switch {
	case p.suspect != none:
		return fmt.Sprintf("%s is silent", p.stores[p.suspect].ID)
	case !p.settled:
		return "not all ranges have reported to the placement driver"
	}
	return ""
}

// planner is the state of one call of Plan. It names stores by their index in the input.
type planner struct {
	lim     Limits
	stores  []storeLoad
	index   map[ids.StoreID]int
	zones   []zone // the first one has the stores without a region and a zone
	ranges  []plannedRange
	byStore [][]*plannedRange // made when rangesOn first needs it
	unit    float64           // of bytes (rule L40)
	settled bool
	suspect int // a store that is suspect; -1: none
	unzoned int // a store that stays and lacks a label that others have; -1: none
	regions int // in which stores stay
	out     []*locuspb.Operator

	moves     int // ranges that are being moved, and have a replica too many meanwhile
	parked    int // ranges whose learner has caught up, and waits until a voter may go; they are not in moves
	transfers int
	splits    int
	merges    int
	pairs     []mergePair // in the order of their priority
	deferred  []mergePair // candidates with a range that is in one of pairs
}

// storeLoad is a store with the counts of what it has, all operators under way counted as done.
type storeLoad struct {
	StoreView
	zone     int // index in planner.zones
	replicas int
	leases   int
	weight   int     // of its leases
	bytes    int64   // of its replicas
	share    float64 // the size of its disk relative to the mean
	filling  int     // cost of the learners that are catching up
	incoming uint64  // bytes of the learners that are catching up
	// ingesting says that a replica of a large range has not caught up (rule M12).
	ingesting bool
	// balancing says that the store has given or got a lease in this plan, or got one a moment ago.
	balancing bool
}

// stays says whether the store is up and not being decommissioned.
func (s *storeLoad) stays() bool { return s.State == Up && !s.Leaving }

// takesLeases says whether the store may get leases.
func (s *storeLoad) takesLeases() bool {
	return s.stays() && !s.ClockOff && !s.Unreachable && !s.Draining && !s.Slow
}

// plannedRange is a range as the planner sees it: its replicas have the state of their stores.
type plannedRange struct {
	*RangeView
	wanted   int
	weight   int // of its lease
	voters   []member
	learners []member
	going    int  // number of voters that are to be replaced
	leader   int  // index of the leader's store
	adding   int  // index of the store that gets a learner by the pending operator; -1: none
	victim   int  // index of the voter that is removed when the move under way ends; -1: none
	forWork  bool // the learner of the move under way is to get the lease (rule L12)
	free     bool // an operator may be planned
	queued   bool // its next step waits for its turn
	paired   bool // it is in planner.pairs, so balancing leaves its replicas alone
	// mergesInto is the left range of the pair whose right range this is, or nil.
	mergesInto *plannedRange
	// explanation collects why the planner does what it does; nil: nobody asks.
	explanation *Explanation
}

// member is one replica.
type member struct {
	topology.Replica
	at      int // index of the store, -1 if unknown
	state   Liveness
	damaged bool
	going   bool // it is to be replaced: its store is dead or leaves, or it is damaged and may be repaired
	votes   bool // up and caught up
	ready   bool // it votes, and is not damaged
	kept    bool // the leaseholder refused its removal a moment ago, or probably would
	mayLead bool // ready, on a store that takes leases, and in the lease zone if such a voter is there
	founder bool // ready, and in RangeView.Founders
	leader  bool
}

func newPlanner(v *View, lim Limits) *planner {
	p := &planner{
		lim:     lim.withDefaults().forStores(v.Stores),
		stores:  make([]storeLoad, len(v.Stores)),
		index:   make(map[ids.StoreID]int, len(v.Stores)),
		ranges:  make([]plannedRange, len(v.Ranges)),
		settled: v.Settled, suspect: -1,
	}
	for i, s := range v.Stores {
		o := v.outside[s.ID]
		p.stores[i] = storeLoad{StoreView: s, replicas: o.replicas, leases: o.leases, weight: o.weight, bytes: o.bytes}
		p.index[s.ID] = i
		if s.State == Suspect {
			p.suspect = i
		}
	}
	p.findZones()
	total := 0
	for i := range v.Ranges {
		total += len(v.Ranges[i].Desc.Replicas)
	}
	arena := make([]member, 0, total)
	for i := range v.Ranges {
		arena = p.resolve(&p.ranges[i], &v.Ranges[i], arena)
		p.count(&p.ranges[i])
	}
	p.findScales()
	p.pairNeighbours()
	p.countMoves()
	return p
}

// resolve fills r from its input. It appends the members to the arena, which saves an allocation per range, and returns
// the arena.
func (p *planner) resolve(r *plannedRange, input *RangeView, arena []member) []member {
	*r = plannedRange{
		RangeView: input, wanted: cmp.Or(input.Wanted, p.lim.Replicas), weight: weightOf(input.Work),
		leader: p.at(input.Leader), adding: -1, victim: -1,
	}
	for _, wantVoter := range []bool{true, false} {
		from := len(arena)
		for _, rep := range input.Desc.Replicas {
			if voter := rep.Role == topology.Voter || rep.Role == topology.VoterIncoming; voter == wantVoter {
				arena = append(arena, p.member(input, rep))
			}
		}
		part := arena[from:len(arena):len(arena)]
		if wantVoter {
			r.voters = part
		} else {
			r.learners = part
		}
	}
	for _, m := range r.voters {
		if m.going {
			r.going++
		}
	}
	p.keepFounders(r)
	p.preferLeaseZone(r)
	r.free = r.leader >= 0 && p.stores[r.leader].State == Up && input.Pending == nil && !input.BackingOff && !input.Desc.Joint()
	return arena
}

func (p *planner) member(input *RangeView, rep topology.Replica) member {
	m := member{Replica: rep, at: p.at(rep.Store), state: Suspect, leader: rep.Store == input.Leader}
	if m.at < 0 {
		return m
	}
	s := &p.stores[m.at]
	m.state = s.State
	m.damaged = slices.Contains(input.Damaged, rep.ID)
	m.going = m.state == Dead || s.Leaving || slices.Contains(input.ToRepair, rep.ID)
	m.votes = m.state == Up && (m.leader || p.caughtUp(input, rep.ID))
	s.ingesting = s.ingesting || !m.votes && input.Leader != 0 && input.Bytes > rangesize.Small
	m.ready = m.votes && !m.damaged
	m.kept = m.state != Dead && !m.damaged && slices.Contains(input.Kept, rep.ID)
	m.mayLead = m.ready && s.takesLeases()
	m.founder = m.ready && slices.Contains(input.Founders, rep.ID)
	return m
}

// at is the index of a store, or -1 if the input does not have it. Such a store counts as suspect, because it is known
// neither to be dead nor to be healthy.
func (p *planner) at(id ids.StoreID) int {
	if i, ok := p.index[id]; ok {
		return i
	}
	return -1
}

func (p *planner) caughtUp(r *RangeView, id ids.ReplicaID) bool {
	for _, g := range r.Progress {
		if g.Replica == id {
			return g.Active && g.Match > 0 && uint64(g.Match)+p.lim.CatchUp >= uint64(r.Applied)
		}
	}
	return false
}

// count adds a range to the loads of its stores, with its pending operator counted as done.
func (p *planner) count(r *plannedRange) {
	for _, m := range r.voters {
		p.addReplicas(r, m.at, 1)
	}
	for _, m := range r.learners {
		if m.Role != topology.Learner {
			continue // removed when the range leaves the joint configuration
		}
		p.addReplicas(r, m.at, 1)
		if !m.ready && m.at >= 0 {
			p.countFill(r, m.at)
		}
	}
	if r.leader >= 0 {
		s := &p.stores[r.leader]
		s.leases++
		s.weight += r.weight
		s.balancing = s.balancing || r.LeaseCooldown && r.Desc.ID != ids.SystemRange
	}
	switch step := r.Pending.GetStep().(type) {
	case *locuspb.Operator_AddLearner:
		if r.adding = p.at(ids.StoreID(step.AddLearner.StoreId)); r.adding >= 0 {
			p.countLearner(r, r.adding)
		}
	case *locuspb.Operator_Replace:
		for _, id := range step.Replace.Remove {
			p.countRemoved(r, ids.ReplicaID(id))
		}
	case *locuspb.Operator_Remove:
		p.countRemoved(r, ids.ReplicaID(step.Remove.ReplicaId))
	case *locuspb.Operator_Transfer:
		p.transfers++
		p.moveLease(r, p.at(ids.StoreID(step.Transfer.StoreId)))
	case *locuspb.Operator_Split:
		p.splits++
	}
}

// countMoves counts the moves under way, each of which has a learner or a surplus voter. It takes the voters that will be
// removed off their stores' loads, and counts the leases where they will be.
func (p *planner) countMoves() {
	var moving []*plannedRange
	for i := range p.ranges {
		r := &p.ranges[i]
		surplus := len(r.voters) - r.going - r.wanted
		copying := surplus >= 0 && r.target() != none
		if copying { // a surplus voter may wait for minutes, and must not hold up other moves
			p.moves++
		}
		if (copying || surplus > 0) && len(r.Pending.GetReplace().GetRemove()) == 0 { // otherwise count has counted its removals
			moving = append(moving, r)
		}
	}
	// The second round chooses with all other moves counted as done, as the plan did that began the move. By the loads of the
	// first round a move may seem useless, be given up, and begin again.
	for range 2 {
		for _, r := range moving {
			p.addReplicas(r, r.victimAt(), 1)
			if r.victim = p.worst(r); r.victim != none && r.voters[r.victim].kept {
				r.victim = none
			}
			p.addReplicas(r, r.victimAt(), -1)
		}
	}
	for _, r := range moving {
		from, to := r.victimAt(), r.target()
		if from == none && to != none && r.adding == none && r.learnersReady() {
			p.moves, p.parked = p.moves-1, p.parked+1
		}
		if r.forWork = !r.paired && from != none && to != none && p.relieves(r, to) && p.score(r, from, none).compare(p.score(r, to, none)) <= 0; r.forWork {
			p.moveLease(r, to)
		}
	}
}

// target returns the store of the learner that the range has, or is about to get; none if there is no such learner.
func (r *plannedRange) target() int {
	for _, m := range r.learners {
		if m.Role == topology.Learner && !m.going {
			return m.at
		}
	}
	return r.adding
}

// learnersReady says whether all learners of the range have caught up.
func (r *plannedRange) learnersReady() bool {
	return !slices.ContainsFunc(r.learners, func(m member) bool { return !m.ready })
}

// victimAt returns the store of the voter that the move under way removes, or none.
func (r *plannedRange) victimAt() int {
	if r.victim == none {
		return none
	}
	return r.voters[r.victim].at
}

// countRemoved takes a replica off its store's load. A damaged one that has no successor will be made anew there.
func (p *planner) countRemoved(r *plannedRange, id ids.ReplicaID) {
	rep, ok := r.Desc.Replica(id)
	at := p.at(rep.Store)
	if !ok || at < 0 {
		return
	}
	p.addReplicas(r, at, -1)
	if slices.Contains(r.ToRepair, id) && len(r.Desc.Replicas) <= r.wanted {
		p.countFill(r, at)
	}
}

func (p *planner) addReplicas(r *plannedRange, at, n int) {
	if at >= 0 {
		p.stores[at].replicas += n
		p.stores[at].bytes += int64(n) * int64(r.Bytes)
	}
}

// moveLease counts the range's lease on another store.
func (p *planner) moveLease(r *plannedRange, to int) {
	if r.leader < 0 || to < 0 {
		return
	}
	src, dst := &p.stores[r.leader], &p.stores[to]
	src.leases = src.leases - 1
	src.weight = src.weight - r.weight
	src.balancing = true
	dst.leases = dst.leases + 1
	dst.weight = dst.weight + r.weight
	dst.balancing = true
}

// countLearner adds a new learner to a store's load.
func (p *planner) countLearner(r *plannedRange, at int) {
	p.addReplicas(r, at, 1)
	p.countFill(r, at)
}

// countFill adds what a learner costs until it has caught up.
func (p *planner) countFill(r *plannedRange, at int) {
	p.stores[at].filling += p.fillCost(r)
	p.stores[at].incoming += copyShare * r.Bytes
}

// fillCost is the cost of a learner of the range while it catches up.
func (p *planner) fillCost(r *plannedRange) int {
	if r.Bytes <= p.lim.SmallRange {
		return fillSmall
	}
	return fillLarge
}

// splitRanges plans the splits that leaseholders propose. A range waits while a learner catches up, because the learner
// should keep the bounds that its snapshot was made with.
func (p *planner) splitRanges() {
	for i := range p.ranges {
		r := &p.ranges[i]
		if r.Split == nil || !r.free || !r.learnersReady() {
			continue
		}
		switch {
		case r.Split.Requests > 0 && !p.busy(r.leader, r.Split.ForWork):
			r.waits("split it", "%s has no more load than the other nodes", r.Leader)
		case p.splits >= p.lim.Splits:
			r.queues("split it", "%d other ranges are being split", p.splits)
		default:
			p.splits++
			p.emit(r, splitAt(r.Split.Key, 0), r.Split.Reason)
		}
	}
}

// busy says whether a store has notably more requests, or work, than the average of those that are up. If the load is
// even, or there is only one store, a split for load would not help, as no store could take over one half.
func (p *planner) busy(at int, byWork bool) bool {
	load := func(s *storeLoad) uint64 {
		if byWork {
			return uint64(s.work())
		}
		return s.Requests
	}
	sum, n := uint64(0), uint64(0)
	for i := range p.stores {
		if p.stores[i].stays() {
			sum, n = sum+load(&p.stores[i]), n+1
		}
	}
	return load(&p.stores[at])*n*100 > sum*uint64(100+p.lim.BusyPercent)
}

// emit adds an operator to the plan. The range gets no other operator in this plan.
func (p *planner) emit(r *plannedRange, op *locuspb.Operator, reason string) {
	op.RangeId = uint64(r.Desc.ID)
	op.ConfEpoch, op.BoundsEpoch = r.Desc.Epoch.Conf, r.Desc.Epoch.Bounds
	op.Reason = reason
	removed := givenUpBy(op)
	op.Repair = len(removed) > 0 && (r.keepsFounder(removed...) || !slices.ContainsFunc(removed, func(id uint64) bool {
		return p.historyCounts(r, ids.ReplicaID(id))
	}))
	r.free = false
	r.takes(op)
	p.out = append(p.out, op)
}

// historyCounts says whether the leaseholder should keep a replica that is the last one which can be read far back (rule C9).
// It should not if the replica is on a full disk, because the range takes no puts until it is gone, or if nobody can read it:
// it is damaged, or a learner that has no data yet.
func (p *planner) historyCounts(r *plannedRange, id ids.ReplicaID) bool {
	rep, _ := r.Desc.Replica(id)
	empty := rep.Role == topology.Learner && slices.ContainsFunc(r.Progress, func(g Progress) bool { return g.Replica == id && g.Match == 0 })
	at := p.at(rep.Store)
	return at == none || !p.stores[at].NearlyFull && !slices.Contains(r.Damaged, id) && !empty
}

func addLearner(s ids.StoreID) *locuspb.Operator {
	return &locuspb.Operator{Step: &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: uint64(s)}}}
}

func removeReplica(id ids.ReplicaID) *locuspb.Operator {
	return &locuspb.Operator{Step: &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(id)}}}
}

func transferLease(s ids.StoreID) *locuspb.Operator {
	return &locuspb.Operator{Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(s)}}}
}

func replaceVoters(promote, remove []member) *locuspb.Operator {
	r := &locuspb.ReplaceVoters{}
	for _, m := range promote {
		r.Promote = append(r.Promote, uint64(m.ID))
	}
	for _, m := range remove {
		r.Remove = append(r.Remove, uint64(m.ID))
	}
	return &locuspb.Operator{Step: &locuspb.Operator_Replace{Replace: r}}
}

func splitAt(key []byte, id ids.RangeID) *locuspb.Operator {
	return &locuspb.Operator{Step: &locuspb.Operator_Split{Split: &locuspb.SplitAt{Key: key, NewRangeId: uint64(id)}}}
}
