//go:build integration

package released

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
)

// A released node gives no ticket, so a busy client keeps its one connection.
func TestABusyClientStaysOnGRPCWithAReleasedNode(t *testing.T) {
	eachRelease(t, func(t *testing.T, r clustertest.Release, _ string) {
		c := clustertest.New(t, cluster.Options{Binary: r.Binary(t)}, false)
		require.NoError(t, c.Start(t.Context(), 1))
		var dialed atomic.Int32
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			dialed.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		db, err := client.Open(t.Context(), client.Options{Addrs: c.Addrs(), Dial: dial})
		require.NoError(t, err)
		defer db.Close()

		for range 200 {
			_, err := db.Keyspace("default").Put(t.Context(), []byte("k"), []byte("v"))
			require.NoError(t, err)
		}
		require.EqualValues(t, 1, dialed.Load())
	})
}
