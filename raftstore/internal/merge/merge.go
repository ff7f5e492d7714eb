package merge

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Phase is the part that a range has in a merge.
type Phase uint8

const (
	// Idle is the phase of a range that takes part in no merge.
	Idle Phase = iota
	// Wanting is the phase of a left range that has not decided yet.
	Wanting
	// Canceled is the phase of a left range that waits until the attempt can't keep the right range frozen.
	Canceled
	// Frozen is the phase of a right range that accepts no entry except its Thaw.
	Frozen
)

// State is the part of a range's applied state that describes a merge attempt. It is zero in the phase Idle.
//
// Because it is in the applied state, snapshots and recovery need no further records. Likewise, the commit carries
// sessions as ordinary writes, so replicas need not agree on which sessions have expired.
type State struct {
	Phase Phase
	Peer  ids.RangeID    // the other range
	Epoch topology.Epoch // the only epoch at which the right range may freeze
	// Attempt is the left range's count of accepted entries after its Want.
	Attempt uint64
}

// Active reports whether the range takes part in a merge.
func (s State) Active() bool { return s.Phase != Idle }

// Frozen reports whether the range is frozen.
func (s State) Frozen() bool { return s.Phase == Frozen }

// FrozenFor returns the state of the right range once it has frozen for the attempt s of the range left.
func (s State) FrozenFor(left ids.RangeID) State {
	s.Phase, s.Peer = Frozen, left
	return s
}

// Awaits reports whether the range left, which has the state s, may still absorb a range with the state right.
func (s State) Awaits(left ids.RangeID, right State) bool {
	return s.Phase == Wanting && right == s.FrozenFor(left)
}

// Action is what a merge entry does.
type Action uint8

// The actions. Freeze and Thaw are entries of the right range, and the others of the left one.
const (
	Want Action = iota + 1
	Freeze
	Commit
	Cancel
	Thaw
	Clear
)

// Step is the payload of a merge entry.
type Step struct {
	Action Action
	Next   State // the range's state after the entry
	// LeftWrite and RightWrite are upper bounds for the last writes of the two ranges. Only a Commit has them.
	LeftWrite, RightWrite hlc.Timestamp
}

// Follow returns the step by which the range right, whose state is own, responds to the state s of the range left. It
// returns false if there is nothing to do.
//
// Rule M2: A canceled attempt ends when the right range's epoch changes.
// An attempt names the right range's epoch, and that range freezes only at that epoch. After a cancel, the right range
// thaws by raising its bounds epoch, even if it never froze. The left range clears the attempt once its store shows a
// newer epoch of the right range, or its removal. Until then, the left range accepts no split, replica change or other
// merge. Neither range quiesces while it has a merge state. A leaseholder that waits for five election timeouts
// transfers its leadership, because the other range's replica on its store may be lagging.
//
// Without it: the left range could cancel and move to other stores. A slow leaseholder of the right range would then
// freeze it, and nothing would thaw it.
//
// Also enforced in raftstore/eval_batch.go (change).
//
// Tests: TestM2ALateFreezeIsThawed, TestM2ANewLeaseholderContinuesTheMerge.
func (s State) Follow(left ids.RangeID, right *topology.Descriptor, own State) (Step, bool) {
	switch {
	case s.Peer != right.ID || s.Epoch != right.Epoch:
	case s.Phase == Wanting && !own.Active():
		return Step{Action: Freeze, Next: s.FrozenFor(left)}, true
	case s.Phase == Canceled && own == s.FrozenFor(left):
		return Step{Action: Thaw}, true
	case s.Phase == Canceled && !own.Frozen():
		// The new epoch prevents a late Freeze. The range may be the left side of another merge, which continues.
		return Step{Action: Thaw, Next: own}, true
	}
	return Step{}, false
}

// CheckPair returns an error unless the descriptors allow left to absorb right.
//
// Rule M1: Only neighbors on the same stores merge.
// Both ranges have only voters, on the same stores. Their last replica changes are settled, and no replica is
// unresponsive, waiting for a snapshot or damaged. The system range never merges. The placement driver also respects
// the boundaries of keyspaces and pinned boundaries, which stores do not check.
//
// Without it: a store could receive the commit without having the right range's data.
//
// Tests: TestM1OnlyNeighborsOnTheSameStoresMerge.
func CheckPair(left, right *topology.Descriptor) error {
	switch {
	case left.ID == ids.SystemRange || right.ID == ids.SystemRange:
		return &api.InvalidArgumentError{Reason: "the system range can't be merged"}
	case left.Span.End == nil || !bytes.Equal(left.Span.End, right.Span.Start):
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("range %d is not the right neighbor of range %d", right.ID, left.ID)}
	}
	same := len(left.Replicas) == len(right.Replicas)
	for _, l := range left.Replicas {
		r, _ := right.On(l.Store)
		same = same && l.Role == topology.Voter && r.Role == topology.Voter
	}
	if !same {
		return &api.RetryError{Reason: fmt.Sprintf("the replicas of ranges %d and %d must be voters on the same stores", left.ID, right.ID)}
	}
	return nil
}

// Join returns the descriptor of left after it has absorbed right. The result supersedes right.
func Join(left, right *topology.Descriptor) *topology.Descriptor {
	d := left.Clone()
	d.Span.End = right.Span.End
	d.Epoch.Bounds = max(left.Epoch.Bounds, right.Epoch.Bounds) + 1
	return d
}
