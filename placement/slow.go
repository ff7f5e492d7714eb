package placement

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement/internal/slowness"
)

// findSlow compares the speeds of the nodes once a second, and records the verdict on a node if it has changed.
//
// Rule L49: A node counts as slow only once that is recorded.
// The verdict is part of the store's record, so it outlasts the driver's term and a restart of the node.
//
// Without it: a slow node hands over the system range, and the next driver gives it the other leases back.
//
// Tests: in internal/suites/regions, TestL49….
func (d *core) findSlow(now time.Duration) {
	if now < d.speedsDue {
		return
	}
	d.speedsDue = now + time.Second

	// Dead nodes are left out. A silent node counts, but its last measurements are too old to be compared.
	var nodes []slowness.Node
	for _, id := range d.cl.storeIDs() {
		if n := d.cl.nodes[id]; n.silence(now) < d.o.SuspectAfter {
			nodes = append(nodes, slowness.Node{Info: n.info, Speed: n.speed})
		} else if n.state != Dead {
			nodes = append(nodes, slowness.Node{Info: n.info})
		}
	}

	if store, reason := d.speeds.Round(nodes); store != 0 {
		d.recordSlow(d.cl.nodes[ids.StoreID(store)], reason)
	}
}

// recordSlow writes a verdict to a store's record. An empty reason means that the node has recovered.
func (d *core) recordSlow(n *node, reason string) {
	var record *locuspb.NodeInfo
	d.speedsDue = math.MaxInt64 // no round is due until the write has ended
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			record = withVerdict(d.cat.stores[n.id], reason)
			return []*locuspb.Mutation{putMessage(storeKey(record.StoreId), record)}, nil
		},
		commit: func() {
			d.cat.putStore(record)
			n.info = withVerdict(n.info, reason)
			d.cl.version++
			if d.o.OnNotice != nil {
				d.notify(Notice{Kind: SpeedChanged}, []ids.StoreID{n.id})
			}
		},
		done: func(error) { d.locked(func() { d.speedsDue = 0 }) },
	})
}

// withVerdict returns a copy of a node's description that has a verdict instead of the measurements.
func withVerdict(info *locuspb.NodeInfo, reason string) *locuspb.NodeInfo {
	info = proto.CloneOf(info)
	info.Slow = reason
	info.Speed = nil
	return info
}
