//go:build integration

package kill

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestReleasedAndBack runs nodes of the released program and of this one in one cluster, under load. One node after
// another gets the other program, after a stop or a kill: first at random, then all get this one, the released one, and
// this one again. Then "locus upgrade finish" begins the next version, while a node is killed, and the way back is closed.
// The load also transfers between accounts in different ranges, and checks their sums.
func TestReleasedAndBack(t *testing.T) {
	t.Parallel()
	released := clustertest.Released(t)
	c, rng := newCluster(t), newRand(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	programs := map[bool]string{true: released, false: ""}
	old := make(map[*cluster.Node]bool)
	for i := range 3 {
		n, err := c.Add()
		require.NoError(t, err)
		old[n] = i != 1 // the released program begins the cluster: this one would begin it at a later version
		n.SetBinary(programs[old[n]])
	}
	require.NoError(t, cluster.StartAll(ctx, c.Nodes()...))
	l := startLoad(ctx, t, c, 4)
	require.NoError(t, l.StartEvents(ctx))
	require.NoError(t, l.StartTransactions(ctx))
	require.NoError(t, l.AwaitHealthy(ctx, 3))
	exchange := func(n *cluster.Node, wanted bool) {
		t.Helper()
		killed := rng.IntN(2) == 0
		t.Logf("%s: released %t, then %t; killed %t", n.Name(), old[n], wanted, killed)
		if killed {
			require.NoError(t, n.Kill())
		} else {
			require.NoError(t, n.Stop(ctx))
		}
		old[n] = wanted
		n.SetBinary(programs[wanted])
		require.NoError(t, n.Start(ctx))
		require.NoError(t, l.AwaitHealthy(ctx, 3))
		awaitTransfers(t, l)
	}
	if testflag.Soak() {
		for range 20 {
			n := c.Nodes()[rng.IntN(3)]
			exchange(n, !old[n])
		}
	}
	all := func(wanted bool) {
		t.Helper()
		for _, i := range rng.Perm(3) {
			if n := c.Nodes()[i]; old[n] != wanted {
				exchange(n, wanted)
			}
		}
	}
	all(false)
	if clustertest.ReleasedVersion == version.Supported { // there is no upgrade to finish
		all(true)
		l.Stop()
		judge(ctx, t, l, 3)
		return
	}
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
	require.NoError(t, err)
	defer db.Close()
	require.EventuallyWithT(t, func(t *assert.CollectT) { // the last node tells its version with its first heartbeat
		s, err := db.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, client.Upgrade{Version: clustertest.ReleasedVersion, Next: uint32(version.Supported)}, s.Upgrade)
	}, time.Minute, 100*time.Millisecond)
	all(true)
	all(false)

	require.Eventually(t, func() bool { return db.FinishUpgrade(ctx) == nil }, time.Minute, 100*time.Millisecond)
	last := c.Nodes()[rng.IntN(3)]
	require.NoError(t, last.Kill())
	require.NoError(t, last.Start(ctx))
	require.Eventually(t, func() bool {
		s, err := db.Status(ctx)
		return err == nil && s.Upgrade.Version == uint32(version.Supported) && !s.Upgrade.Preparing
	}, time.Minute, 100*time.Millisecond)
	require.NoError(t, l.AwaitHealthy(ctx, 3))
	require.NoError(t, last.Stop(ctx))
	last.SetBinary(released)
	require.Error(t, last.Start(ctx), "its directory is of a later version")
	require.NoError(t, last.Kill(), "it has ended, or is about to")
	last.SetBinary("")
	require.NoError(t, last.Start(ctx))
	require.NoError(t, l.AwaitHealthy(ctx, 3))
	l.Stop()
	judge(ctx, t, l, 3)
}

// awaitTransfers waits until the load has made further transfers, and has checked further sums of the accounts.
func awaitTransfers(t *testing.T, l *check.Load) {
	t.Helper()
	before := l.Transactions()
	now := before
	err := check.Poll(l.Context(), 2*time.Minute, func() (bool, error) {
		now = l.Transactions()
		return now.Transfers >= before.Transfers+20 && now.Sums >= before.Sums+5, nil
	})
	t.Logf("%d transfers and %d sums so far", now.Transfers, now.Sums)
	requireRight(t, l, l.Failure(err))
}
