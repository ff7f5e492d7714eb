// Package features has a short test of each feature on a cluster in fake time, in a file for each feature. It is part of the
// default run, so each test should take less than a second of CPU time. Edge cases belong in the suites beside it, which
// need the build tag "integration".
//
// Locks, queues, tables and rewinds have their short tests and examples in their own packages, and package server has those
// for operating a cluster.
package features

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

// failover is enough time to replace a leaseholder, and for the new one to catch up with its background work.
const failover = 10 * time.Second

// world is a cluster of three nodes in fake time, with the functions of package examples/functions.
type world struct {
	*locustest.Cluster
	t   *testing.T
	ctx context.Context
	// ks is the keyspace "data". The keys "a" and "z" are in different ranges.
	ks *client.Keyspace
}

// inWorld runs a test in a world of its own, whose nodes have some more functions.
func inWorld(t *testing.T, test func(*testing.T, *world), more ...udf.Function) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Functions(functions.All()...), locustest.Functions(more...))
		// Without a deadline, a test that waits in vain would keep the nodes ticking until go test gives up.
		ctx, cancel := context.WithTimeout(simnet.Context(t), 5*time.Minute)
		defer cancel()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "data", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		test(t, &world{Cluster: c, t: t, ctx: ctx, ks: c.DB.Keyspace("data")})
	})
}

// put writes a value to the keys "a" and "z".
func (w *world) put(value string, options ...client.WriteOption) {
	w.t.Helper()
	for _, key := range []string{"a", "z"} {
		_, err := w.ks.Put(w.ctx, []byte(key), []byte(value), options...)
		require.NoError(w.t, err)
	}
}

// register registers a function of a WebAssembly module, whose path is relative to the root of the repository.
func (w *world) register(name, path string) {
	w.t.Helper()
	module, err := os.ReadFile("../../../" + path)
	require.NoError(w.t, err)
	_, err = w.DB.RegisterFunction(w.ctx, name, module)
	require.NoError(w.t, err)
}

// records returns the records of a keyspace, each as key=value.
func (w *world) records(ks *client.Keyspace, options ...client.ReadOption) (all []string) {
	w.t.Helper()
	for item, err := range ks.Scan(w.ctx, ks.All(), options...) {
		require.NoError(w.t, err)
		all = append(all, fmt.Sprintf("%s=%s", item.Key, item.Value))
	}
	return all
}

// crashLeaseholder crashes the node that serves the key "a", once every range has its three replicas.
func (w *world) crashLeaseholder() {
	w.t.Helper()
	require.NoError(w.t, w.WaitHealthy(w.ctx))
	ranges, err := w.ks.Ranges(w.ctx)
	require.NoError(w.t, err)
	i := slices.IndexFunc(w.Nodes, func(n *locustest.Node) bool { return n.StoreID() == uint64(ranges[0].Leaseholder) })
	require.NotEqual(w.t, -1, i, "the range has no leaseholder")
	w.Nodes[i].Crash()
}
