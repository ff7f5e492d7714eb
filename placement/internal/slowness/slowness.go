// Package slowness decides which nodes are slow, from the latencies that all nodes report. It has no clock and does no I/O.
//
// Rule L48: A node is slow only in comparison with others, and only a minority is.
// Its disk is compared with the median of the other disks. Each of its links is compared with the links from the other nodes
// of its region (without regions, of its zone) to the same peer, or else with its usual round trip plus the delay that all
// links of that peer have gained. One normal link shows that the node is not the cause.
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
	// Smaller differences than these are common on busy machines.
	linkFloor, syncFloor = 100 * time.Millisecond, 50 * time.Millisecond
	// A node becomes slow once it has looked slow in slowAfter more rounds than it has looked normal.
	slowAfter = 10
	// It recovers after recoverAfter normal rounds in a row. That doubles with each relapse under one judge, up to
	// maxDoublings times, because a node may be slow only while it has leases.
	recoverAfter, maxDoublings = 20, 4
)

// Node is a node that is not dead. Info.Slow is its present verdict. Speed is nil without a recent report.
type Node struct {
	Info  *locuspb.NodeInfo
	Speed *locuspb.NodeSpeed
}

// Judge remembers how the nodes have looked. The zero value is ready for use.
type Judge struct{ histories map[uint64]history }

type history struct{ suspicion, normalRounds, recoveries int }

// Round is called once a second. It returns one store whose verdict should change, or 0. An empty reason means recovery.
func (j *Judge) Round(nodes []Node) (store uint64, reason string) {
	c := newComparison(nodes)
	earlier := j.histories
	j.histories = make(map[uint64]history, len(nodes))
	room := (len(nodes)-1)/2 - lists.Count(nodes, func(n Node) bool { return n.Info.Slow != "" })
	for _, n := range nodes {
		h, why := earlier[n.Info.StoreId], cmp.Or(c.slowLinks(n.Info), c.slowDisk(n))
		if why != "" {
			h.suspicion = min(h.suspicion+1, slowAfter)
			h.normalRounds = 0
		} else if n.Speed != nil { // a silent node does not look normal either
			h.suspicion = max(h.suspicion-1, 0)
			h.normalRounds = h.normalRounds + 1
		}
		switch slow := n.Info.Slow != ""; {
		case store != 0:
		case slow && (room < 0 || h.normalRounds >= recoverAfter<<min(h.recoveries, maxDoublings)):
			store = n.Info.StoreId
			h.recoveries = h.recoveries + 1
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
	// links has the lower values of the two ends, so the peers of a restarted node still know what is usual for it.
	links map[uint64]map[uint64]link
	syncs []time.Duration // sorted
}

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
			a := n.Info.StoreId
			b := m.StoreId
			l := link{micros(m.RecentUs), micros(m.UsualUs)}
			if other, ok := c.links[a][b]; ok {
				l = link{min(l.recent, other.recent), min(l.usual, other.usual)}
			}
			if c.nodes[b] != nil {
				c.links[a][b] = l
				c.links[b][a] = l
			}
		}
	}
	slices.Sort(c.syncs)
	return c
}

func micros(n uint64) time.Duration { return time.Duration(n) * time.Microsecond }

// exceeds says whether a node's latency is above the expected one by more than a margin, or by half of it if the node is slow.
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

// slowLinks says why a node's links look slow, or returns "".
func (c *comparison) slowLinks(n *locuspb.NodeInfo) string {
	var excesses []time.Duration
	shared := 0 // links that are slower than usual, like the others of their peers
	for peer, l := range c.links[n.StoreId] {
		above := func(expected time.Duration) bool { return exceeds(n, l.recent, expected, max(linkFloor, expected/2)) }
		switch expected := c.estimates(n, peer, l.usual); {
		case len(expected) == 0:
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
	return fmt.Sprintf("round trips to it take %s longer than they should", slices.Min(excesses).Round(time.Millisecond))
}

// estimates returns what a node's round trip to a peer should be, according to the peer's other links.
func (c *comparison) estimates(n *locuspb.NodeInfo, peer uint64, usual time.Duration) []time.Duration {
	var bySiblings, byHistory []time.Duration
	for id, l := range c.links[peer] {
		switch o := c.nodes[id]; {
		case o == n:
		case o.Region == n.Region && (n.Region != "" || n.Zone != "" && o.Zone == n.Zone):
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
