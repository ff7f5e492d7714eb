// Package slowness decides which nodes are slow, from the latencies that all nodes report. It has no clock and does no
// I/O.
//
// Rule L48: A node is slow only in comparison with others, and only a minority is.
// A node's disk is compared with the median of all disks. Its link to a peer is compared with the links to that peer
// from the other nodes of its region (without regions, of its zone). If there are no such nodes, the link is compared
// with its own usual round trip plus the delay that all other links of the peer have gained. One normal link shows that
// the node is not the cause.
//
// Without it: a distant region never leads, or all nodes of an overloaded cluster give up their leases.
//
// Tests: TestL48….
package slowness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
)

const (
	// linkFloor and syncFloor are the least excess latencies of a round trip and of a sync that make a node look slow.
	// Smaller differences are common on busy machines.
	linkFloor = 100 * time.Millisecond
	syncFloor = 50 * time.Millisecond
	// A node becomes slow once it has looked slow in slowAfter more rounds than it has looked normal.
	slowAfter = 10
	// A slow node recovers after recoverAfter normal rounds in a row. That number doubles with each recovery that the
	// same Judge has seen, up to maxDoublings times, because a node may be slow only while it has leases.
	recoverAfter = 20
	maxDoublings = 4
)

// Node is a node that is not dead. Info.Slow is its present verdict: the reason why it is slow, or empty. Speed is nil
// if the node has not reported recently.
type Node struct {
	Info  *locuspb.NodeInfo
	Speed *locuspb.NodeSpeed
}

// Judge remembers how the nodes have looked. The zero value is ready for use.
type Judge struct{ histories map[uint64]history }

// history is what a Judge remembers of one node.
type history struct {
	suspicion    int // rises in a round in which the node looks slow, and falls in a normal one; from 0 to slowAfter
	normalRounds int // since the node last looked slow
	recoveries   int // how often the Judge has let it recover
}

// Round judges the nodes, and is called once a second. It returns one store whose verdict should change, or 0. The
// reason says why that store is slow, and is empty if the store has recovered.
func (j *Judge) Round(nodes []Node) (store uint64, reason string) {
	c := newComparison(nodes)
	earlier := j.histories
	j.histories = make(map[uint64]history, len(nodes))

	// room is how many more nodes may become slow while the slow ones stay a minority. It is negative if too many are.
	room := (len(nodes)-1)/2 - lists.Count(nodes, func(n Node) bool { return n.Info.Slow != "" })
	for _, n := range nodes {
		h := earlier[n.Info.StoreId]
		why := cmp.Or(c.slowLinks(n.Info), c.slowDisk(n))
		if why != "" {
			h.suspicion = min(h.suspicion+1, slowAfter)
			h.normalRounds = 0
		} else if n.Speed != nil { // a node without a recent report looks neither slow nor normal
			h.suspicion = max(h.suspicion-1, 0)
			h.normalRounds++
		}

		slow := n.Info.Slow != ""
		mayRecover := room < 0 || h.normalRounds >= recoverAfter<<min(h.recoveries, maxDoublings)
		switch {
		case store != 0: // a round changes only one verdict
		case slow && mayRecover:
			store = n.Info.StoreId
			h.recoveries++
		case !slow && room > 0 && why != "" && h.suspicion == slowAfter:
			store = n.Info.StoreId
			reason = why
		}
		j.histories[n.Info.StoreId] = h
	}
	return store, reason
}

// comparison has the measurements of one round.
type comparison struct {
	nodes map[uint64]*locuspb.NodeInfo
	// links has the round trips between two stores, under both orders of their IDs. Where both ends report, it has the
	// lower values, so that the peers of a restarted node still supply what is usual for it.
	links map[uint64]map[uint64]link
	syncs []time.Duration // the nodes' recent sync latencies, sorted
}

// link has the recent and the usual time of a round trip between two nodes.
type link struct{ recent, usual time.Duration }

func newComparison(nodes []Node) *comparison {
	c := &comparison{nodes: map[uint64]*locuspb.NodeInfo{}, links: map[uint64]map[uint64]link{}}
	for _, n := range nodes {
		c.nodes[n.Info.StoreId] = n.Info
		c.links[n.Info.StoreId] = map[uint64]link{}
	}

	for _, n := range nodes {
		if s := n.Speed.GetSync(); s != nil {
			c.syncs = append(c.syncs, micros(s.RecentUs))
		}
		for _, m := range n.Speed.GetRoundTrips() {
			self := n.Info.StoreId
			peer := m.StoreId
			l := link{micros(m.RecentUs), micros(m.UsualUs)}
			if other, ok := c.links[self][peer]; ok {
				l = link{min(l.recent, other.recent), min(l.usual, other.usual)}
			}
			if c.nodes[peer] != nil {
				c.links[self][peer] = l
				c.links[peer][self] = l
			}
		}
	}
	slices.Sort(c.syncs)
	return c
}

func micros(n uint64) time.Duration { return time.Duration(n) * time.Microsecond }

// exceeds reports whether a node's latency is above the expected one by more than a margin. For a node that is already
// slow, half the margin is enough.
func exceeds(n *locuspb.NodeInfo, latency, expected, margin time.Duration) bool {
	if n.Slow != "" {
		margin /= 2
	}
	return latency > expected+margin
}

// slowDisk says why a node's disk looks slow, or returns "".
func (c *comparison) slowDisk(n Node) string {
	if n.Speed.GetSync() == nil {
		return ""
	}
	own := micros(n.Speed.Sync.RecentUs)
	median := c.syncs[len(c.syncs)/2]
	if !exceeds(n.Info, own, median, max(syncFloor, 3*median)) {
		return ""
	}
	return fmt.Sprintf("its disk takes %s longer for a sync than the others", (own - median).Round(time.Millisecond))
}

// slowLinks says why a node's links look slow, or returns "". They look slow if none is normal, and those that exceed
// their estimates are at least two and outnumber those whose delay the peer's other links share.
func (c *comparison) slowLinks(n *locuspb.NodeInfo) string {
	var excesses []time.Duration // of the links that exceed their estimates
	shared := 0                  // links that are slower than usual, but within their estimates
	for peer, l := range c.links[n.StoreId] {
		above := func(expected time.Duration) bool { return exceeds(n, l.recent, expected, max(linkFloor, expected/2)) }
		expected := c.estimates(n, peer, l.usual)
		switch {
		case len(expected) == 0: // the peer has no other link to compare with
		case above(slices.Min(expected)):
			excesses = append(excesses, l.recent-slices.Min(expected))
		case above(l.usual):
			shared++
		default:
			return ""
		}
	}

	if len(excesses) <= max(1, shared) {
		return ""
	}
	return fmt.Sprintf("round trips to it take %s longer than they should",
		slices.Min(excesses).Round(time.Millisecond))
}

// estimates returns what a node's round trip to a peer should be, according to each of the peer's other links. It
// prefers the links of the node's siblings, which are the nodes of its region or, without regions, of its zone.
func (c *comparison) estimates(n *locuspb.NodeInfo, peer uint64, usual time.Duration) []time.Duration {
	var bySiblings, byHistory []time.Duration
	for id, l := range c.links[peer] {
		other := c.nodes[id]
		sameZone := n.Zone != "" && other.Zone == n.Zone
		sibling := other.Region == n.Region && (n.Region != "" || sameZone)
		switch {
		case other == n:
		case sibling:
			bySiblings = append(bySiblings, l.recent)
		default:
			byHistory = append(byHistory, usual+l.recent-l.usual)
		}
	}
	if len(bySiblings) > 0 {
		return bySiblings
	}
	return byHistory
}
