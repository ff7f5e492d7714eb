package features

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// checkedCluster prepares a cluster for "locus check --existing-cluster". contents lists its keyspaces and functions.
func checkedCluster(t *testing.T, options ...locustest.Option) (_ context.Context, _ *locustest.Cluster, contents func() []string) {
	c := locustest.New(t, options...)
	ctx, cancel := context.WithTimeout(simnet.Context(t), 10*time.Minute)
	t.Cleanup(cancel)
	require.NoError(t, c.DB.CreateKeyspace(ctx, "check", client.KeyspaceOptions{})) // a name that the workloads use too
	require.NoError(t, c.WaitHealthy(ctx))
	for _, n := range c.Nodes {
		c.ClientLink(n).Delay(25 * time.Millisecond) // without a delay, the clients would fill each second with work
	}
	return ctx, c, func() []string {
		keyspaces, err := c.DB.Keyspaces(ctx)
		require.NoError(t, err)
		functions, err := c.DB.Functions(ctx)
		require.NoError(t, err)
		jobs, err := c.DB.ListJobs(ctx, client.JobFilter{})
		require.NoError(t, err)
		require.Empty(t, jobs)
		return append(lists.Map(keyspaces, func(k client.KeyspaceInfo) string { return k.Name }),
			lists.Map(functions, func(f client.FunctionInfo) string { return f.Name })...)
	}
}

// TestCheck checks nodes that lack the function "counter", keeps the scratch keyspace, and then removes it.
func TestCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c, contents := checkedCluster(t, locustest.Nodes(3))
		before := contents()
		o := check.Options{
			Existing: &client.Options{Addrs: c.Addrs()}, Time: 2 * time.Second, Clients: 1, NoTransactions: true, Keep: true,
		}
		s, err := check.Run(ctx, o)
		require.NoError(t, err, s.Errors)
		require.Positive(t, min(s.Operations.Keys, s.Verdict.Operations))
		require.Zero(t, s.Uncompared, s.Errors)
		require.ElementsMatch(t, append(before, s.Scratch), contents())

		_, err = check.Remove(ctx, c.DB, "check")
		require.ErrorContains(t, err, "not the name of a check")
		found, err := check.Remove(ctx, c.DB, s.Scratch)
		require.NoError(t, err)
		require.Equal(t, 1, found)
		require.Equal(t, before, contents())
	})
}

// TestCheckCountsFromTheCue delays the cue to inject faults, as a slow set-up does. The operations before the cue met
// no faults, so a verdict that rests on them says nothing.
func TestCheckCountsFromTheCue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c, _ := checkedCluster(t, locustest.Nodes(3))
		s, err := check.Run(ctx, check.Options{
			Existing: &client.Options{Addrs: c.Addrs()}, Time: 300 * time.Millisecond, Clients: 1, NoTransactions: true,
			Started: func() { time.Sleep(4 * time.Second) },
		})
		require.ErrorContains(t, err, "too few for a verdict")
		require.NotErrorAs(t, err, new(*check.Violation))
		require.LessOrEqual(t, s.Verdict.Operations, 7, "each takes a round trip of 50 ms")
	})
}
