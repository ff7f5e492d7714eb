package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/topology"
)

// A voter is *going* if its store is dead or being decommissioned, or if it is damaged.
//
// Rule L4: A replica is replaced before it is removed.
// A learner catches up on another store, and one joint configuration change exchanges it for the going voter. A voter
// on a decommissioning store gives up its lease first. It counts as healthy while it responds, and as dead after 5 s
// without a response. Ranges whose replication factor users cannot change need three replicas, or one per remaining
// node if there are fewer.
//
// Without it: the replica is removed first, and the next failure costs the range its quorum. Or no node can leave a
// cluster of three, even though every user keyspace has one replica.
//
// Tests: TestPlan, TestL4SilentStoreLeavesAtOnce, TestL4OneNodeIsEnough.
//
// Rule O13: A damaged replica is replaced like one on a dead store.
// A learner catches up on another store, and a joint configuration change swaps the two. The damaged replica reports
// that it has no history, so rule C9 does not block its removal.
//
// Without it: the damaged replica is kept because it is the only one with ten minutes of history.
//
// Tests: in raftstore, TestO13ADamagedReplicaKeepsNoHistory; in server, TestO13DamageIsRepairedOnAnotherNode.

// repairAll plans for the ranges that lack voters, have too many, or are being moved. Stores take few learners at a time,
// so the ranges that are closest to losing their data come first.
func (p *planner) repairAll() {
	var needy []*plannedRange
	for i := range p.ranges {
		if r := &p.ranges[i]; r.free && !r.complete() {
			needy = append(needy, r)
		}
	}
	slices.SortStableFunc(needy, func(a, b *plannedRange) int { return cmp.Compare(a.healthy(), b.healthy()) })
	for _, r := range needy {
		p.repair(r)
	}
}

// complete says whether the range has the wanted voters, and no other replica.
func (r *plannedRange) complete() bool { return r.going == 0 && r.hasItsVoters() }

// hasItsVoters says whether the range has the wanted voters, and no other replica but those that wait for their removal.
func (r *plannedRange) hasItsVoters() bool {
	return len(r.voters)-r.going == r.wanted && len(r.learners) == 0
}

// healthy counts the voters whose data is not known to be lost.
func (r *plannedRange) healthy() int {
	return lists.Count(r.voters, func(m member) bool { return m.state != Dead && !m.damaged })
}

// repair plans the most urgent step of one range.
func (p *planner) repair(r *plannedRange) {
	if p.removeUselessLearner(r) {
		return
	}
	if r.ledByDamaged() { // a learner would get a copy of the damage, so relocateLeases moves the lease first
		return
	}
	if s := &p.stores[r.leader]; s.Leaving && p.transfers < p.lim.Transfers && p.successor(r) >= 0 {
		p.handOver(r, fmt.Sprintf("store %s is being decommissioned", s.ID))
		return
	}
	missing := r.wanted - (len(r.voters) - r.going)
	switch {
	case missing > len(r.learners) && p.addLearner(r):
	case missing > 0:
		p.promote(r, missing)
	default:
		p.shrink(r)
	}
}

// shrink plans the removal of a replica from a range that has enough voters. If one removal has to wait, it tries the next.
func (p *planner) shrink(r *plannedRange) {
	if r.going > 0 {
		p.removeGoing(r)
	}
	if r.free && len(r.voters)-r.going > r.wanted {
		p.removeSurplus(r)
	}
	if r.free && len(r.learners) > 0 {
		p.finishMove(r)
	}
}

func (r *plannedRange) ledByDamaged() bool {
	return slices.ContainsFunc(r.voters, func(m member) bool { return m.leader && m.damaged })
}

// removeUselessLearner plans the removal of a learner that must not become a voter, if there is one.
func (p *planner) removeUselessLearner(r *plannedRange) bool {
	for _, l := range r.learners {
		var reason string
		switch {
		case l.state == Dead:
			reason = "learner on dead store %s"
		case l.state == Suspect && r.awaited:
			reason = "learner on silent store %s"
		case l.Role != topology.Learner || l.at < 0 || l.kept:
			continue
		case r.forbids(&p.stores[l.at]):
			reason = "learner on store %s, where its strict rules allow none"
		case l.going:
			reason = "learner on store %s, which is being decommissioned"
		case p.stores[l.at].NearlyFull: // the range takes no puts while it is there, and it would fill the disk further
			reason = "learner on store %s, whose disk is nearly full"
		default:
			continue
		}
		p.addReplicas(r, l.at, -1)
		p.emit(r, removeReplica(l.ID), fmt.Sprintf(reason, l.Store))
		return true
	}
	return false
}

// addLearner plans a learner on the best store. It returns false if it has planned nothing.
//
// A repair waits for a store in the right zone, but not for the emptiest store. That can double the data that is copied
// when a node is replaced, but restores redundancy much sooner.
func (p *planner) addLearner(r *plannedRange) bool {
	const step = "add a replica"
	best, busy := p.bestHost(r, none, repairMargin)
	switch {
	case best >= 0:
		p.countLearner(r, best)
		p.emit(r, addLearner(p.stores[best].ID), r.lack())
	case busy >= 0:
		r.queues(step, "%s is receiving other ranges", p.stores[busy].ID)
	case p.renewDamaged(r):
	case r.Strict:
		r.waits(step, "it is bound to %s, where no other node is up and has room for it: add a node there", r.rules().Where())
	default:
		r.waits(step, "no other node is up and has room for it: add a node")
	}
	return !r.free
}

// lack says why the range needs another voter.
func (r *plannedRange) lack() string {
	dead := lists.Count(r.voters, func(m member) bool { return m.state == Dead })
	if dead > 0 {
		return fmt.Sprintf("%d of %d voters are on dead stores", dead, len(r.voters))
	}
	if i := slices.IndexFunc(r.voters, func(m member) bool { return m.going }); i >= 0 {
		return r.voters[i].whyGoing()
	}
	return fmt.Sprintf("%d of %d wanted voters", len(r.voters), r.wanted)
}

func (m *member) whyGoing() string {
	switch {
	case m.state == Dead:
		return fmt.Sprintf("voter on dead store %s has been replaced", m.Store)
	case m.damaged:
		return fmt.Sprintf("the replica on store %s is damaged", m.Store)
	}
	return fmt.Sprintf("store %s is being decommissioned", m.Store)
}

// renewDamaged removes a damaged voter for whose successor there is no store, so that a later plan makes it anew on its
// own store. It returns false if the range has no such voter.
//
// Rule O14: Without a spare store, a damaged replica is rebuilt in place.
// The replica is removed first, provided that all other voters are up to date and none of them is draining, and its
// replacement gets a new ID. Until the snapshot arrives, the range has one voter fewer, as after the loss of a node.
//
// Without it: a cluster of three nodes detects corruption but never repairs it.
//
// Tests: in raftstore, TestO14AReplicaIsCreatedAnewOnItsStore; in server, TestO14DamageIsRepairedOnThreeNodes.
func (p *planner) renewDamaged(r *plannedRange) bool {
	const step = "make the damaged replica anew"
	i := slices.IndexFunc(r.voters, func(m member) bool { return m.going && m.damaged })
	if i < 0 || len(r.learners) > 0 {
		return false
	}
	m := &r.voters[i]
	other := slices.IndexFunc(r.voters, func(o member) bool { return o.ID != m.ID && !o.votes })
	draining := slices.IndexFunc(r.voters, func(o member) bool { return o.ID != m.ID && o.votes && p.stores[o.at].Draining })
	switch s := &p.stores[m.at]; {
	case other >= 0:
		r.waits(step, "%s", r.voters[other].whyNotReady())
	case draining >= 0:
		r.waits(step, "%s is draining", r.voters[draining].Store)
	case !s.stays() || s.NotReady || r.forbids(s) || !s.keepsFree(r, repairMargin):
		r.waits(step, "%s can't take a new replica, and no other node can", s.ID)
	case !p.mayFill(r, m.at):
		r.queues(step, "%s is receiving other ranges", s.ID)
	default:
		p.countFill(r, m.at)
		p.replace(r, nil, r.voters[i:i+1], m.whyGoing()+", and no other store can take its successor")
	}
	return true
}

func (m *member) whyNotReady() string {
	switch {
	case m.state == Dead:
		return fmt.Sprintf("%s is dead", m.Store)
	case m.state != Up:
		return fmt.Sprintf("%s is silent", m.Store)
	case m.damaged:
		return fmt.Sprintf("the replica on %s is damaged", m.Store)
	}
	return fmt.Sprintf("%s has not caught up", m.Store)
}

// promote plans to make caught-up learners voters, in exchange for going voters if there are any.
func (p *planner) promote(r *plannedRange, missing int) {
	ready, filling := r.ready()
	n := min(missing, len(ready))
	remove := r.removable()
	remove = remove[:min(n, len(remove))]
	// An even number of voters tolerates no more failures than the odd number below it, and two voters tolerate none.
	// So wait for a learner that is still catching up, and promote both at once.
	if after := len(r.voters) + n - len(remove); n == 0 || after%2 == 0 && n < missing && filling > 0 {
		r.waitsForLearners()
		return
	}
	reason := fmt.Sprintf("learner caught up; %d of %d voters were healthy", r.healthy(), r.wanted)
	if r.healthy() >= r.wanted {
		reason = "learner caught up; " + r.lack()
	}
	p.replace(r, ready[:n], remove, reason)
}

// ready lists the caught-up learners that may become voters, and counts those that are still catching up on stores that
// are up.
func (r *plannedRange) ready() (ready []member, filling int) {
	for _, l := range r.learners {
		switch {
		case l.Role != topology.Learner || l.going:
		case l.ready:
			ready = append(ready, l)
		case l.state == Up:
			filling++
		}
	}
	return ready, filling
}

func (r *plannedRange) waitsForLearners() {
	for _, l := range r.learners {
		switch {
		case l.state != Up:
			r.waits("make the learner a voter", "%s", l.whyNotReady())
		case !l.ready:
			r.queues("make the learner a voter", "it is being copied to %s", l.Store)
		}
	}
}

// removable lists the going voters that can be removed at present, those that don't vote first.
func (r *plannedRange) removable() (out []member) {
	for _, votes := range []bool{false, true} {
		for _, m := range r.voters {
			if m.going && !m.leader && !m.kept && m.votes == votes {
				out = append(out, m)
			}
		}
	}
	return out
}

// removeGoing plans the removal of the going voters of a range that has enough others.
func (p *planner) removeGoing(r *plannedRange) {
	if going := r.removable(); len(going) > 0 {
		p.replace(r, nil, going, going[0].whyGoing())
		return
	}
	m := &r.voters[slices.IndexFunc(r.voters, func(m member) bool { return m.going })]
	if m.leader {
		p.handOver(r, m.whyGoing())
	} else {
		r.waitsForHistory(fmt.Sprintf("remove the replica on %s", m.Store))
	}
}

// removeSurplus plans the removal of one voter. If a move for work has brought the surplus, the lease moves first.
func (p *planner) removeSurplus(r *plannedRange) {
	reason := fmt.Sprintf("%d voters, %d wanted", len(r.voters), r.wanted)
	v := r.victim
	if v == none {
		r.waitsForHistory("remove a replica")
		return
	}
	if to := p.successor(r); to >= 0 && p.relieves(r, to) && !p.aloneWorst(r, to) && r.voterOn(to).ID != r.Replacing {
		p.transfer(r, to, p.workReason(r.leader, to))
	} else if r.voters[v].leader {
		p.handOver(r, reason)
	} else {
		p.replace(r, nil, r.voters[v:v+1], reason)
	}
}

// finishMove ends a move: the learner replaces the worst voter, or is removed if the move would not help any more.
func (p *planner) finishMove(r *plannedRange) {
	ready, _ := r.ready()
	if len(ready) == 0 {
		r.waitsForLearners()
		return
	}
	l := ready[0]
	if r.victim == none {
		p.awaitVictim(r, l)
		return
	}
	switch v := r.voters[r.victim]; {
	case r.forWork: // the leader may be the one to go, so the lease moves before any voter does
		p.replace(r, ready[:1], nil, fmt.Sprintf("store %s is to take over its work", l.Store))
	case !p.moveHelps(r, v.at, l.at):
		p.addReplicas(r, v.at, 1)
		p.addReplicas(r, l.at, -1)
		p.emit(r, removeReplica(l.ID), fmt.Sprintf("moving it to store %s would no longer help", l.Store))
	case v.leader:
		p.moveLeader(r, l)
	default:
		p.replace(r, ready[:1], r.voters[r.victim:r.victim+1], fmt.Sprintf("move from store %s to store %s", v.Store, l.Store))
	}
}

// awaitVictim goes on with a move whose voter must be kept. A learner in a better zone is promoted beside that voter. One in
// an equal zone waits, because a fourth voter could give one region half of the votes.
func (p *planner) awaitVictim(r *plannedRange, l member) {
	w, change := p.worst(r), 1
	if w != none {
		change = p.compareRemovals(r, r.voters[w].at, l.at)
	}
	switch {
	case change < 0:
		p.replace(r, []member{l}, nil, fmt.Sprintf("it is to replace the replica on store %s, which has to stay for now", r.voters[w].Store))
	case change == 0 || l.kept:
		r.waitsForHistory("end the move")
	default:
		p.addReplicas(r, l.at, -1)
		p.emit(r, removeReplica(l.ID), fmt.Sprintf("no voter can make room for it on store %s", l.Store))
	}
}

// moveHelps says whether a move under way is worth completing. countMoves has taken the voter off its store's load, and
// the load of the other store includes the learner. Loads count only if it is not known what the learner was for (rule
// L41). A move that just swaps them does not help, because the next plan would begin another.
func (p *planner) moveHelps(r *plannedRange, from, to int) bool {
	change := p.compareRemovals(r, from, to)
	planned := r.voterOn(from).ID == r.Replacing
	return p.stores[from].NearlyFull || change < 0 || change == 0 && (planned || p.cost(r, from) > p.relief(r, to))
}

// moveLeader goes on with a move that removes the leader. If no other voter can take the lease, the learner becomes one.
func (p *planner) moveLeader(r *plannedRange, l member) {
	reason := fmt.Sprintf("its replica on store %s is to be removed", r.Leader)
	if p.successor(r) < 0 && p.couldLead(r, l.at) && r.allReady() {
		p.replace(r, []member{l}, nil, reason)
		return
	}
	p.handOver(r, reason)
}

// replace plans a joint change if it is safe, which means a quorum of caught-up voters before and after it. (Entries in the
// joint configuration need both quorums to commit.) A damaged voter counts before, as its log is sound, but not after.
func (p *planner) replace(r *plannedRange, promote, remove []member, reason string) {
	before := 0
	readyAfter := len(promote)
	after := len(promote)
	var missed *member
	for i, m := range r.voters {
		if m.votes {
			before++
		}
		if !m.ready {
			missed = &r.voters[i]
		}
		if !slices.ContainsFunc(remove, func(o member) bool { return o.ID == m.ID }) {
			after++
			if m.ready {
				readyAfter++
			}
		}
	}
	if before < quorum(len(r.voters)) || readyAfter < quorum(after) {
		r.waits("change its voters", "%s, and too few others have caught up", missed.whyNotReady())
		return
	}
	for _, m := range remove {
		if r.victim < 0 || r.voters[r.victim].ID != m.ID {
			p.addReplicas(r, m.at, -1)
		}
	}
	p.emit(r, replaceVoters(promote, remove), reason)
}

func quorum(voters int) int { return voters/2 + 1 }
