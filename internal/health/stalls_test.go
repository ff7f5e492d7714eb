package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestStallWarnings(t *testing.T) {
	flow := &client.NodeFlow{Pressure: 0.3, Stalls: []client.Stall{
		{Stage: "log", Duration: 3210 * time.Millisecond, Ongoing: true}, {Stage: "apply", Duration: time.Second, Ago: time.Minute},
	}}
	got := Warnings(client.Status{}, nil, []client.NodeInfo{{Store: 1, State: "up"}, {Store: 2, State: "up", Flow: flow}, {Store: 3, State: "dead", Flow: flow}})
	require.Equal(t, Warning{"stalls", []string{"s2 has been stalled for 3.2s in stage log", "s2 was stalled for 1s in stage apply, 1m0s ago"}}, got[0])
	require.Equal(t, "writes", got[1].About)
	require.Contains(t, got[1].Lines[0], "s2 does not keep up")
}
