package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestDamage(t *testing.T) {
	s := client.Status{Ranges: 20, LiveNodes: 3, Damage: []client.Damage{{Range: 4, Store: 1, Repairing: true}, {Range: 5, Store: 2}}}
	nodes := []client.NodeInfo{
		{Store: 1, State: "up", Checks: &client.NodeChecks{Damaged: []client.RangeID{4}, Unclear: []client.RangeID{9}}},
		{Store: 2, State: "up", Checks: &client.NodeChecks{Damaged: []client.RangeID{5, 6, 7, 8, 10, 11, 12, 13, 14}}},
		{Store: 3, State: "up"},
		{Store: 4, State: "dead", Checks: &client.NodeChecks{Unclear: []client.RangeID{3}}},
	}
	require.Equal(t, "1 damaged replica is being replaced, 9 damaged replicas wait for repair, the replicas of 1 range differ without a majority", Missing(s, nodes))
	require.Contains(t, Warnings(s, nil, nodes), Warning{"damage", []string{
		`on s2 in ranges 5 6 7 8 10 11 12 13 and 1 more: these replicas serve nothing; "locus range check RANGE --repair" replaces them`,
		"on s1 in range 4: these replicas serve nothing, and are being replaced; look at the node's disk and memory",
		`unclear in range 9: the replicas differ, no majority agrees, and all of them serve; "locus range check RANGE" lists the records`,
	}})
	s.Damage = s.Damage[1:]
	require.Empty(t, incomplete(s), "waiting does not end damage that needs an operator")
	require.NotEmpty(t, Missing(s, nil))
}
