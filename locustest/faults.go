package locustest

import (
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// Link is the network between two nodes, or between a node and the clients. It exists only in fake time.
type Link struct{ a, b *simnet.Host }

// Link returns the link between two nodes. REQUIRES: the cluster runs in fake time.
func (c *Cluster) Link(a, b *Node) Link { return Link{a.simulated(), b.simulated()} }

// ClientLink returns the link between a node and all clients. REQUIRES: the cluster runs in fake time.
func (c *Cluster) ClientLink(n *Node) Link { return Link{n.simulated(), c.network().Clients()} }

// Delay sets the time that data needs in each direction, which is half of a round trip. The default is 1 ms.
func (l Link) Delay(oneWay time.Duration) { l.a.Network().Delay(l.a, l.b, oneWay) }

// Cut silently blocks the link until it is healed. Connections stay open, so their users notice it only by timeouts.
func (l Link) Cut() {
	l.a.Network().Cut(l.a, l.b)
	l.a.Network().Cut(l.b, l.a)
}

// Heal undoes [Link.Cut]. The data that was sent meanwhile arrives, if its connection is still open.
func (l Link) Heal() { l.a.Network().Heal(l.a, l.b) }

// Drop resets the connections on the link, and loses the data in flight. New connections work at once.
func (l Link) Drop() { l.a.Network().Drop(l.a, l.b) }

// Partition cuts the links between some nodes and all others. Clients still reach both sides.
// REQUIRES: the cluster runs in fake time.
func (c *Cluster) Partition(side ...*Node) {
	for _, a := range side {
		a.simulated() // also refuses a cluster of one node
		for _, b := range c.Nodes {
			if !slices.Contains(side, b) {
				c.Link(a, b).Cut()
			}
		}
	}
}

// Heal heals all links. Their delays stay. REQUIRES: the cluster runs in fake time.
func (c *Cluster) Heal() {
	for i, a := range c.Nodes {
		c.ClientLink(a).Heal()
		for _, b := range c.Nodes[:i] {
			c.Link(a, b).Heal()
		}
	}
}

// Crash ends the node as if its process were killed: its connections close at once, it hands over no lease, and it takes
// no checkpoint. [Node.Restart] recovers it from its Raft log. Unlike a power loss, a crash keeps unsynced writes.
// REQUIRES: the cluster runs in fake time.
func (n *Node) Crash() {
	n.simulated().Crash()
	_ = n.Stop(context.Background()) // Restart and Cluster.Close return this error
}

// SetClockOffset makes the wall clock of the node lead the test's, or lag it if the offset is negative.
// REQUIRES: the cluster runs in fake time.
func (n *Node) SetClockOffset(offset time.Duration) { n.simulated().SetClockOffset(offset) }

// SetSyncDelay makes the node's disk slow: each sync of its Raft log takes so long. REQUIRES: the cluster runs in fake time.
func (n *Node) SetSyncDelay(d time.Duration) { n.simulated().SetSyncDelay(d) }

func (n *Node) simulated() *simnet.Host {
	if n.host == nil {
		panic("locustest: faults need a cluster in fake time; start it inside synctest.Test")
	}
	return n.host
}

// network returns nil in real time.
func (c *Cluster) network() *simnet.Network {
	if h, ok := c.clients.(*simnet.Host); ok {
		return h.Network()
	}
	return nil
}
