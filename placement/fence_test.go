package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Rule L50: a silent node counts as a minority only by a descriptor that is known to be current.
//
// *Breaks:* a range shrinks from three voters to one, and that node is cut off before the driver has heard of it. The
// drop succeeds, and the node goes on to acknowledge writes.
func TestL50AnOutdatedDescriptorProvesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*rangeState)
		unfenced []ids.StoreID
	}{
		"current":                     {func(*rangeState) {}, nil},
		"from an earlier term":        {func(r *rangeState) { r.source = remembered }, []ids.StoreID{1}},
		"with an operator":            {func(r *rangeState) { r.op = new(inflight) }, []ids.StoreID{1}},
		"after an operator's timeout": {func(r *rangeState) { r.failures = 1 }, []ids.StoreID{1}},
		"with a leader that reports":  {func(r *rangeState) { r.op, r.leader = new(inflight), 2 }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			const keyspace = 7
			b := newDropBench(t)
			b.now += 2 * b.core.o.SuspectAfter
			r := b.core.cl.tile().find(keys.KeyspacePrefix(keyspace))
			r.leader = 1
			r.op = nil
			r.desc.Replicas = []topology.Replica{
				{Store: 1, ID: 1, Role: topology.Voter}, {Store: 2, ID: 2, Role: topology.Voter}, {Store: 3, ID: 3, Role: topology.Voter},
			}
			c.change(r)

			stores, err := b.core.unfenced([]uint32{keyspace}, func(n *node) bool { return n.id == 1 })
			require.NoError(t, err)
			require.Equal(t, c.unfenced, stores)
		})
	}
}
