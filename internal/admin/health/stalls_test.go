package health

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// A rolling restart waits for health. With one disk frozen, stopping another node would cost the majority.
func TestAStalledNodeIsNotHealthy(t *testing.T) {
	s, flow := client.Status{Ranges: 1, LiveNodes: 3}, &client.NodeFlow{Stalls: []client.Stall{{Stage: "log", Ongoing: true}}}
	nodes := []client.NodeInfo{{Store: 3, State: "up", Flow: flow}}
	require.Equal(t, "writes are stalled on s3", Missing(s, nodes))
	_, err := WithHeartbeats(func(context.Context) (client.Status, error) { return s, nil },
		func(context.Context) ([]client.NodeInfo, error) { return nodes, nil })(t.Context())
	require.EqualError(t, err, "writes are stalled on s3")
	flow.Stalls[0].Ongoing = false
	require.Empty(t, Missing(s, nodes))
}

func TestStallWarnings(t *testing.T) {
	flow := &client.NodeFlow{Pressure: 0.3, Stalls: []client.Stall{
		{Stage: "log", Duration: 3210 * time.Millisecond, Ongoing: true}, {Stage: "apply", Duration: time.Second, Ago: time.Minute},
	}}
	got := Warnings(client.Status{}, nil, []client.NodeInfo{{Store: 1, State: "up"}, {Store: 2, State: "up", Flow: flow}, {Store: 3, State: "dead", Flow: flow}})
	require.Equal(t, Warning{"stalls", []string{"s2 has been stalled for 3.2s in stage log", "s2 was stalled for 1s in stage apply, 1m0s ago"}}, got[0])
	require.Equal(t, "writes", got[1].About)
	require.Contains(t, got[1].Lines[0], "s2 does not keep up")
}
