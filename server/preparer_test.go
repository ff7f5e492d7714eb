//go:build integration

package server

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// isReady reports whether a node has compiled the first version of vcall.
func isReady(n *node) bool {
	return n.functions.IsCompiled(&locuspb.FunctionInfo{Name: "vcall", Hash: functions.HashOf(versionGuest('1'))})
}

// TestReadyWithoutACall: a function that is registered at one node is compiled on every node.
func TestReadyWithoutACall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := threeNodes(t)
		for _, n := range c.nodes() {
			eventually(t, "it has heard of the functions", n.functions.Lease.Current)
		}
		registerVersions(t, db, 1, "vcall")
		for _, n := range c.nodes() {
			eventually(t, "the function is ready on each node", func() bool { return isReady(n) })
		}
	})
}

// TestReadyAgain: after a restart, a node compiles a function before it is called.
func TestReadyAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "n")
		n := startNode(t, testOptions(t, dir))
		eventually(t, "it has heard of the functions", n.functions.Lease.Current)
		registerVersions(t, openClient(t, []*node{n}), 1, "vcall")
		eventually(t, "its module is on the disk", func() bool { return n.functions.OnDisk(functions.HashOf(versionGuest('1'))) })
		require.NoError(t, n.Stop(context.Background()))
		again := startNode(t, testOptions(t, dir))
		eventually(t, "the function is ready", func() bool { return isReady(again) })
	})
}
