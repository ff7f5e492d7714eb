package locustest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server"
)

// Place is the region and the zone of a node, as in "locus start --region eu --zone a". Either may be empty.
type Place struct{ Region, Zone string }

// Places starts one node in each of the places, which may repeat. After it, [Nodes] can ask for more nodes, which take
// the places in turn.
func Places(places ...Place) Option {
	return func(c *config) {
		c.nodes = len(places)
		c.places = places
	}
}

// RegionDelay sets the delay of the links between nodes of different regions, as [Link.Delay] does. It needs fake time.
// The clients are near all nodes until [Cluster.MoveClients] is called.
func RegionDelay(oneWay time.Duration) Option { return func(c *config) { c.regionDelay = oneWay } }

// MoveClients puts all clients into a region, so that [RegionDelay] applies to their links to the nodes of other
// regions.
//
// REQUIRES: the cluster runs in fake time.
func (c *Cluster) MoveClients(region string) {
	c.clientRegion = region
	for _, n := range c.Nodes {
		c.ClientLink(n).Delay(c.delay(region, n.Options.Region))
	}
}

// delay returns the delay of a link between two regions. A host without a region is near all others.
func (c *Cluster) delay(a, b string) time.Duration {
	if a == b || a == "" || b == "" || c.cfg.regionDelay == 0 {
		return time.Millisecond
	}
	return c.cfg.regionDelay
}

// AddNode starts another node with the cluster's options, and appends it to Nodes. It does not wait for ranges to move
// there. It must not run at the same time as another method of the cluster.
func (c *Cluster) AddNode(ctx context.Context, at Place) (*Node, error) {
	number := c.started
	c.started++
	n, err := c.newNode(number)
	if err != nil {
		return nil, err
	}

	o := &n.Options
	o.Functions = c.functions
	o.Region = at.Region
	o.Zone = at.Zone
	if c.nodeFiles != (server.TLSFiles{}) {
		o.Insecure = false
		o.TLS = c.nodeFiles
	}
	for _, change := range c.cfg.configure {
		change(number, o)
	}

	if c.cfg.regionDelay != 0 {
		c.ClientLink(n).Delay(c.delay(c.clientRegion, o.Region))
		for _, other := range c.Nodes {
			c.Link(n, other).Delay(c.delay(o.Region, other.Options.Region))
		}
	}

	if err := n.start(ctx); err != nil {
		return nil, fmt.Errorf("start node %d: %w", number, err)
	}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

// RemoveNode decommissions a node, which may be stopped, waits until its replicas are elsewhere, and takes it out of
// Nodes. It must not run at the same time as another method of the cluster.
func (c *Cluster) RemoveNode(ctx context.Context, n *Node) error {
	store := client.StoreID(n.StoreID())
	if err := c.DB.DecommissionNode(ctx, store); err != nil {
		return err
	}

	// In fake time, nothing but this timeout would end the wait for a node that can't leave.
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	for {
		s, err := c.DB.NodeStatus(ctx, store)
		if err != nil {
			return fmt.Errorf("locustest: wait for s%d to leave: %w", store, err)
		}
		if s.State == "left" {
			c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Node) bool { return other == n })
			return n.Stop(ctx)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
