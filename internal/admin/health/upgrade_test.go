package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestUpgrade(t *testing.T) {
	nodes := []client.NodeInfo{{Store: 2, Address: "b:1", State: "up"}, {Store: 3, Address: "c:1", State: "dead"}}
	for want, u := range map[string]client.Upgrade{
		"": {Version: 1},
		"all nodes support cluster version 2: locus upgrade finish begins it, and no node can go back to an earlier release then":                                                                              {Version: 1, Next: 2},
		"cluster version 2 begins after all nodes support it, and s2 (b:1, up) is not known to: start what is down, and upgrade the rest":                                                                      {Version: 1, Next: 2, Awaited: []client.StoreID{2}},
		"cluster version 2 begins when s2 (b:1, up), s3 (c:1, dead) and s4 are ready, and no other node can go back: start or restart what is missing with this release or a later one, or let it be replaced": {Version: 1, Next: 2, Preparing: true, Awaited: []client.StoreID{2, 3, 4}},
		"all nodes are ready for cluster version 2, which begins in a moment":                                                                                                                                  {Version: 1, Next: 2, Preparing: true},
	} {
		require.Equal(t, want, Upgrade(u, nodes))
	}
}
