package health

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestSurvivalOfZonesAndRegions(t *testing.T) {
	nodes := []client.NodeInfo{{Store: 1, State: "up", Region: "eu"}, {Store: 2, State: "up", Region: "us"}, {Store: 3, State: "up", Region: "ap"}}
	s := client.Status{Ranges: 9, FaultTolerance: &client.FaultTolerance{Nodes: 1}, RegionLoss: &client.DomainLoss{}}
	survives := func(level string) error {
		_, err := Surviving(func(context.Context) (client.Status, error) { return s, nil }, Failure{Level: level})(t.Context())
		return err
	}
	require.Equal(t, []string{"the failure of any 1 node", "the loss of any region"}, Survival(s, nodes))
	require.NoError(t, survives("region"))
	require.ErrorContains(t, survives("zone"), "with --zone")

	s.RegionLoss = &client.DomainLoss{Name: "region eu", Ranges: 5, Confined: 2, Keyspaces: []string{"a", "b"}}
	require.ErrorContains(t, survives("region"), "no loss of region eu, which would stop 5 ranges, such as in a, b; the rules or the number of replicas of 2 of them")
	require.Contains(t, Warnings(s, nil, nodes)[0].Lines[0], "would stop 3 ranges that could survive it")
	require.Empty(t, Missing(s, nodes), "status --check keeps its exit status")

	s.RegionLoss.Confined = 5
	require.Empty(t, Warnings(s, nil, nodes))
	require.Contains(t, Survival(s, nodes[:2])[1], "needs nodes in three regions")
	nodes[2].Region = ""
	require.Contains(t, Warnings(s, nil, nodes)[0].Lines[0], "no region on s3")
}

func TestMovesHaveALineForEachReason(t *testing.T) {
	require.Empty(t, Moves(client.Movement{}))
	require.Equal(t, []string{
		"1 range moving, 7 waiting, 500 B being copied",
		"range 4 of a: it is being copied to s4",
		"range 5 of a, for example, waits to add a replica: s2 is silent",
	}, Moves(client.Movement{Moving: 1, MovingBytes: 500, Waiting: 7, Steps: []client.RangeStep{
		{Range: 4, Keyspace: "a", Step: "it is being copied to s4"},
		{Range: 5, Keyspace: "a", Step: "add a replica", Waits: "s2 is silent"},
		{Range: 6, Keyspace: "b", Step: "add a replica", Waits: "s2 is silent"},
	}}))
}
