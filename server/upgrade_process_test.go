//go:build integration

package server

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestUpgradeKilledInEachStep raises the version of a cluster of three processes under load. Each kills itself in another
// step. One of them comes back with the older program before its directory is ready: the cluster works, and waits for the
// newer one. In the end all gates are open, nothing is lost, and older programs are refused.
func TestUpgradeKilledInEachStep(t *testing.T) {
	t.Parallel()
	for _, from := range []version.Number{version.First, version.Records} {
		t.Run(fmt.Sprint("from ", from), func(t *testing.T) {
			if from != version.First {
				testflag.SoakOnly(t, "the upgrade from the first version has the same steps")
			}
			upgradeKilledInEachStep(t, from, version.Supported)
		})
	}
}

func upgradeKilledInEachStep(t *testing.T, from, to version.Number) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*testTimeout)
	defer cancel()
	base := t.TempDir()
	nodes, db := startProcesses(t, base, from)
	load := newSteadyLoad(db)

	for i, step := range []string{stepHeard, stepMarked, stepRaised} {
		nodes[i].kill()
		nodes[i].start(to, step)
		awaitProcesses(t, db, "the node is back", threeHealthy)
	}
	awaitProcesses(t, db, "all support the next version", func(s client.Status) bool { return s.Upgrade.Next == uint32(to) && len(s.Upgrade.Awaited) == 0 })
	require.NoError(t, db.FinishUpgrade(ctx))
	nodes[0].killed()
	nodes[1].killed()
	nodes[1].start(to, "")
	nodes[0].start(from, "")
	awaitProcesses(t, db, "the first node is awaited", func(s client.Status) bool {
		return threeHealthy(s) && s.Upgrade.Version == uint32(from) && s.Upgrade.Preparing && len(s.Upgrade.Awaited) == 1
	})
	_, err := db.Keyspace("default").Put(ctx, []byte("while it waits"), []byte("x"))
	require.NoError(t, err)
	nodes[0].kill()
	nodes[0].start(to, "")
	nodes[2].killed()
	nodes[2].start(to, "")
	awaitProcesses(t, db, "the next version", func(s client.Status) bool {
		return threeHealthy(s) && s.Upgrade.Version == uint32(to) && s.Upgrade.Next == 0
	})
	for _, n := range nodes {
		select {
		case <-n.opened:
		case <-ctx.Done():
			t.Fatal("a gate stays closed")
		}
	}
	load.check(ctx, t)

	nodes[2].kill()
	o := testOptions(t, nodes[2].p.Data)
	o.supports = from
	var format *FormatError
	require.ErrorAs(t, tryStart(t, o), &format)
	o = testOptions(t, filepath.Join(base, "new"), nodes[0].p.Listen, nodes[1].p.Listen)
	o.supports = from
	err = tryStart(t, o)
	require.ErrorContains(t, err, fmt.Sprint("does not support cluster version ", to))
	o.supports = to
	require.NoError(t, startNode(t, o).gate.Need(to), "a new node begins at the cluster's version")
}

// killed waits until the node has killed itself.
func (n *processNode) killed() {
	n.t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- n.cmd.Wait() }()
	select {
	case err := <-ended:
		require.Error(n.t, err)
	case <-time.After(testTimeout):
		n.t.Fatal("the node has not reached the step")
	}
	n.cmd = nil
}
