package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestWarningsOfNodesAndZones(t *testing.T) {
	nodes := []client.NodeInfo{
		{Store: 1, Address: "a:1", State: "up", Zone: "a", WithoutJoin: true},
		{Store: 2, Address: "b:1", State: "suspect", Zone: "b"},
		{Store: 3, Address: "c:1", State: "up", Leaving: true},
		{Store: 4, Address: "d:1", State: "up", Draining: true},
	}
	require.Equal(t, []Warning{
		{"stores", []string{
			"s1 was started without --join: with an empty directory it would begin another cluster; add --join d:1",
			`s2 (b:1) is silent, and keeps its replicas until --dead-after is over; if it is gone for good, run "locus node decommission 2"`,
			`s3 (c:1) is being decommissioned: see "locus node status 3"`,
			`s4 (d:1) is draining, until it is restarted or "locus node recommission 4"`,
		}},
		{"zones", []string{
			"no zone on s4: no replica moves for zones or regions until every node is started with --zone",
			`2 of 9 ranges are not in the zones or regions where they should be; "locus range explain" says what they wait for`,
		}},
	}, Warnings(client.Status{Ranges: 9, Misplaced: 2}, nil, nodes))
	require.Empty(t, Warnings(client.Status{}, nil, nodes[:1]), "the only node has nobody to join")
}
