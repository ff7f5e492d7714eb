package client

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestDial: Options.Dial makes every connection, including those to nodes that the client has learned of, and their
// bytes are counted.
func TestDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		var mu sync.Mutex
		var dialled []string
		db := f.open(func(o *Options) {
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				mu.Lock()
				dialled = append(dialled, addr)
				mu.Unlock()
				return simnet.Dial(t)(ctx, addr)
			}
		})
		for _, key := range []string{"a", "b"} {
			_, err := db.Keyspace("default").Put(ctx, []byte(key), []byte("1"))
			require.NoError(t, err)
		}
		mu.Lock()
		defer mu.Unlock()
		require.Contains(t, dialled, f.nodes[0].addr)
		for _, addr := range dialled {
			require.True(t, slices.ContainsFunc(f.nodes, func(n *fakeNode) bool { return n.addr == addr }), addr)
		}
		require.Positive(t, db.Stats().BytesReceived)
	})
}

// TestOneWriteNeedsTwoConnections: a client that writes once connects to the node that it is opened on and to the
// leaseholder. Connections are most of what such a client costs.
func TestOneWriteNeedsTwoConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 5)
		leaseholder := f.nodes[1] // of the keyspace "default"
		for _, seed := range f.nodes {
			db := f.open(func(o *Options) { o.Addrs = []string{seed.addr} })
			_, err := db.Keyspace("default").Put(ctx, []byte("a"), []byte("1"))
			require.NoError(t, err)
			require.Subset(t, []string{seed.addr, leaseholder.addr}, db.conns.Established())
		}
	})
}
