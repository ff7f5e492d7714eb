package drain

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/ranges/replicas"
)

// successorLag is how many entries a voter may be behind the leaseholder and still get the lease. The range takes no writes
// while its successor catches up. It is the default of placement.Limits.CatchUp, so both agree on which leases can move.
const successorLag = 256

// handOver transfers the leases of a store to others. It needs no placement driver, and never waits. One goroutine
// calls stepPage again and again.
//
// Rule L2: A draining node spreads its leases evenly.
// Each lease goes to the up-to-date voter whose store has received the fewest, in the keyspace's lease zone if it has
// one, and never to another draining node. A stopping node offers a lease to each store once, and skips stores that
// gossip reports as gone.
//
// Without it: in an idle cluster, choosing the longest log always picks the first voter, so one store gets all leases.
// Or s1 and s2 drain while s3 lags, and pass the same leases back and forth forever.
//
// Tests: TestLeasesAreHandedOverEvenly, TestNoLeaseGoesToADrainingNode, TestEachSuccessorIsTriedOnce.
type handOver struct {
	self   ids.StoreID
	reason string
	// retry is how long a lease is not offered again to a store that it was offered to. Two draining nodes that have not heard
	// of each other would otherwise pass it to and fro as fast as they can.
	retry time.Duration
	// patience is how long a transfer may take. Raft gives up after one election timeout, and the store may wait for another
	// one before it begins.
	patience time.Duration

	run        func(op *locuspb.Operator, done func(error))
	note       func(op *locuspb.Operator, d *topology.Descriptor, refusal error)
	node       func(ids.StoreID) (*locuspb.NodeInfo, bool) // by the cluster map
	gone       func() map[ids.StoreID]bool                 // by gossip
	leasePlace func(keys.Span) locality.Place

	received  map[ids.StoreID]int // leases that were transferred, or are being transferred
	transfers map[ids.RangeID]*transfer
	offered   map[offer]time.Time // within the last retry
	// cursor is where the next page of replicas begins. unfinished says that a step of this round wanted to go on.
	cursor     ids.RangeID
	unfinished bool
}

type offer struct {
	lease ids.RangeID
	to    ids.StoreID
}

// transfer is the transfer of one lease that is under way.
type transfer struct {
	op      *locuspb.Operator
	to      ids.StoreID
	term    ids.Term
	began   time.Time
	refused chan error
}

var (
	errSuccessorGone = &api.UnavailableError{Reason: "the other node is unavailable"}
	errNotTakenOver  = &api.UnavailableError{Reason: "the other replica did not take over"}
)

// stepPage takes a step with the next page of a store's replicas. It returns false after a whole round without a reason to
// go on.
func (h *handOver) stepPage(now time.Time, s replicas.Store) (more bool) {
	page, next := replicas.Page(s, h.cursor)
	for id := range h.transfers {
		if info, ok := s.Range(id); ok && (id <= h.cursor || next != 0 && id > next) {
			page = append(page, info)
		}
	}
	more = h.step(now, page) || h.unfinished
	h.cursor, h.unfinished = next, more && next != 0
	return more || next != 0
}

// step ends the transfers that have succeeded or failed, and begins new ones. ranges include all that have a transfer. It
// reports whether to go on: a transfer is under way, or a voter is about to be ready for one.
func (h *handOver) step(now time.Time, ranges []raftstore.RangeInfo) (more bool) {
	if h.received == nil {
		h.received, h.offered = make(map[ids.StoreID]int), make(map[offer]time.Time)
	}
	maps.DeleteFunc(h.offered, func(_ offer, at time.Time) bool { return now.Sub(at) >= h.retry })
	gone, earlier := h.gone(), h.transfers
	h.transfers = make(map[ids.RangeID]*transfer) // without those of replicas that were removed
	for _, info := range ranges {
		if t := earlier[info.Descriptor.ID]; t != nil && !h.finish(now, t, info, gone) {
			h.transfers[info.Descriptor.ID] = t
			continue
		}
		if info.Leader != h.self {
			continue
		}
		to, soon := h.successor(info, gone)
		if to != 0 {
			h.begin(now, info, to)
		}
		more = more || soon
	}
	return more || h.underWay()
}

func (h *handOver) underWay() bool { return len(h.transfers) > 0 }

// successor returns the store that is to get a lease. If there is none, soon says whether a voter that may lead is still
// catching up, or this replica has only just been elected.
func (h *handOver) successor(info raftstore.RangeInfo, gone map[ids.StoreID]bool) (best ids.StoreID, soon bool) {
	wanted, bestInside := h.leasePlace(info.Descriptor.Span), false
	for _, v := range info.Descriptor.Voters() {
		node, _ := h.node(v.Store)
		if _, offered := h.offered[offer{info.Descriptor.ID, v.Store}]; offered || v.Store == h.self || gone[v.Store] || !mayLead(node, info.Descriptor.ID, v.ID) {
			continue
		}
		at := slices.IndexFunc(info.Progress, func(p raftstore.ReplicaProgress) bool { return p.Replica == v.ID })
		if at < 0 { // the leader notes its followers with its next tick
			soon = true
			continue
		}
		switch p, inside := info.Progress[at], wanted.Contains(locality.PlaceOf(node)); {
		case !p.Active || p.Snapshotting:
		case !info.Leaseholder || p.Match == 0 || p.Match+successorLag < info.Applied:
			soon = true
		case best == 0, inside && !bestInside, inside == bestInside && h.received[v.Store] < h.received[best]:
			best, bestInside = v.Store, inside
		}
	}
	return best, soon
}

// mayLead reports whether the driver would give a lease to a replica on a node. node is nil if the map does not have it yet.
func mayLead(node *locuspb.NodeInfo, id ids.RangeID, replica ids.ReplicaID) bool {
	damaged := slices.ContainsFunc(node.GetChecks().GetDamaged(), func(d *locuspb.DamagedReplica) bool {
		return ids.RangeID(d.RangeId) == id && ids.ReplicaID(d.ReplicaId) == replica
	})
	return !damaged && node.GetSlow() == "" && !node.GetDraining() && !node.GetClockOff() && !node.GetLeaving() && !node.GetCertificate().GetExpired()
}

func (h *handOver) begin(now time.Time, info raftstore.RangeInfo, to ids.StoreID) {
	d := info.Descriptor
	t := &transfer{to: to, term: info.Term, began: now, refused: make(chan error, 1), op: &locuspb.Operator{
		RangeId: uint64(d.ID), ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds, Reason: h.reason,
		Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(to)}},
	}}
	h.transfers[d.ID], h.offered[offer{d.ID, to}] = t, now
	h.received[to]++
	h.run(t.op, func(err error) {
		if err != nil {
			t.refused <- err
		}
	})
}

// finish reports whether a transfer has ended, and logs it then.
func (h *handOver) finish(now time.Time, t *transfer, info raftstore.RangeInfo, gone map[ids.StoreID]bool) bool {
	var err error
	switch {
	case len(t.refused) > 0:
		err = <-t.refused
	case info.Leader == t.to:
	case info.Leader != 0 && info.Term > t.term: // an election was won by a third replica, or by this one
		err = errNotTakenOver
	case gone[t.to]:
		err = errSuccessorGone
	case now.Sub(t.began) >= h.patience:
		err = errNotTakenOver
	default:
		return false
	}
	if err != nil {
		h.received[t.to]--
		h.offered[offer{info.Descriptor.ID, t.to}] = now // so that the other voters get their turn
	}
	h.note(t.op, info.Descriptor, err)
	return true
}
