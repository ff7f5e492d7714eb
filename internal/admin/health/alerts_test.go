package health

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestANodeWithoutAnswersIsNotHealthy(t *testing.T) {
	s := healthy
	s.FaultTolerance = &client.FaultTolerance{Nodes: 2}
	nodes := []client.NodeInfo{
		{Store: 1, State: "up", Alerts: &client.NodeAlerts{CutOff: []client.StoreID{4}}},
		{Store: 2, State: "up", Alerts: &client.NodeAlerts{Unanswered: 25 * time.Second}},
		{Store: 4, State: "dead", Alerts: &client.NodeAlerts{Unanswered: time.Minute}},
	}
	require.Equal(t, "s2 has got no answer from the placement driver for 25s", Missing(s, nodes))
	require.Equal(t, 1, Doubt(s, nodes).FaultTolerance.Nodes)

	nodes[0].Alerts, nodes[1].Alerts = &client.NodeAlerts{CutOff: []client.StoreID{2}}, &client.NodeAlerts{CutOff: []client.StoreID{1}}
	require.Equal(t, "s1 cannot reach s2, s2 cannot reach s1", Missing(s, nodes))
	require.Equal(t, 1, Doubt(s, nodes).FaultTolerance.Nodes, "both ends report the same link")
	require.Equal(t, 2, s.FaultTolerance.Nodes)
}

func TestLimits(t *testing.T) {
	nodes := []client.NodeInfo{{Store: 1, State: "up", Alerts: &client.NodeAlerts{Limits: []client.LimitUse{
		{Name: "holds", Used: 720, Max: 960, TopUsed: 720, TopMax: 720},
		{Name: "bytes", Object: "shop", Used: 2000, Max: 1000},
	}}}, {Store: 2, State: "up", Alerts: &client.NodeAlerts{Limits: []client.LimitUse{{Name: "holds", Used: 700, Max: 960}}}}}
	require.Empty(t, Missing(healthy, nodes), "the other users go on")
	require.Equal(t, []Warning{{"limits", []string{
		"bytes (shop): 2.0 kB of 1.0 kB, reported by s1",
		`holds: 720 of 960, reported by s1 s2; one owner has 720 and is refused above 720; "locus activity" shows the owners`,
	}}}, Warnings(healthy, nil, nodes))
	nodes[0].Alerts.Limits[0].Used = 960
	require.Equal(t, "the limit of holds is reached", Missing(healthy, nodes))
}

func TestANodeOverItsMemoryBudgetIsNotHealthy(t *testing.T) {
	over := client.LimitUse{Name: "bytes of memory", Used: 5e9, Max: 1e9}
	nodes := []client.NodeInfo{{Store: 2, State: "up", Alerts: &client.NodeAlerts{Limits: []client.LimitUse{over}}}}
	require.Equal(t, "s2 is over its memory budget", Missing(healthy, nodes))
	require.Contains(t, limits(nodes)[0], "bytes of memory: 5.0 GB of 1.0 GB, reported by s2; the node may get killed")
}

func TestFailed(t *testing.T) {
	require.Empty(t, Failed("the list of jobs", &client.InvalidArgumentError{Reason: "the cluster runs an earlier release"}))
	require.Equal(t, "the list of jobs could not be read (context deadline exceeded)", Failed("the list of jobs", context.DeadlineExceeded))
}
