package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// Older leaseholders hold no writers, so a read that tried again could time out.
func TestC25BeforeTheUpgradeAReadReturnsItsSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, keys := t.Context(), [][]byte{[]byte("a"), []byte("z")}
		c := startCluster(t, 1, func(o *Options) { o.supports = version.SafeDefaults - 1 })
		db := openClient(t, c.nodes())
		require.NoError(t, db.CreateKeyspace(ctx, "split", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		ks, network := db.Keyspace("split"), simnet.Of(t)
		network.Delay(network.Host(c.nodes()[0].o.Data), network.Clients(), time.Millisecond)

		// repeats reports whether one of some reads beside a writer has tried again.
		repeats := func(opts ...client.ReadOption) bool {
			before, written := db.Stats().Conflicts, make(chan struct{})
			go func() {
				defer close(written)
				for range 50 {
					_, err := ks.Put(ctx, keys[0], nil)
					assert.NoError(t, err)
				}
			}()
			for range 5 {
				_, err := ks.GetMany(ctx, keys, opts...)
				require.NoError(t, err)
			}
			<-written
			return db.Stats().Conflicts > before
		}
		require.False(t, repeats())
		require.True(t, repeats(client.Linearizable()))
	})
}
