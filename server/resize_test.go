package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestReplaceANode: a node that joins gets replicas and leases by rebalancing. Another one is then decommissioned and
// stops by itself, and the remaining nodes have all ranges and records.
func TestReplaceANode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
		defer cancel()
		c, db := threeNodes(t, shortRetention) // the first node stays until others have the history of the whole window
		require.NoError(t, db.CreateKeyspace(ctx, "spread", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 6}))
		ks, want := db.Keyspace("spread"), map[string]string{}
		for i := range 30 {
			key := fmt.Sprint(i)
			want[key] = key
			_, err := ks.Put(ctx, []byte(key), []byte(key))
			require.NoError(t, err)
		}

		c.grow(1, shortRetention)
		old, added := c.nodes()[0], c.nodes()[3]
		eventually(t, "the new node has replicas and a lease", func() bool { return len(added.store.Ranges()) >= 3 && leasesOf(added) > 0 })

		require.NoError(t, db.DecommissionNode(ctx, client.StoreID(old.StoreID())))
		eventually(t, "the old node has left", old.Left)
		require.NoError(t, old.Wait())
		eventually(t, "three replicas of everything", func() bool {
			s, err := db.Status(ctx)
			return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.Unavailable == 0
		})
		require.Equal(t, want, valuesOf(t, ks))
	})
}

// TestSplitAndMerge: a range is split on request, and its halves merge once their writes are older than the retention
// window.
func TestSplitAndMerge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, db := threeNodes(t, shortRetention)
		ctx, ks := t.Context(), db.Keyspace("default")
		_, err := ks.Split(ctx, []byte("m"))
		require.NoError(t, err)
		want := map[string]string{"a": "left", "z": "right"}
		for key, value := range want {
			_, err := ks.Put(ctx, []byte(key), []byte(value))
			require.NoError(t, err)
		}
		ranges, err := ks.Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, 2)

		eventually(t, "the writes are old enough", func() bool {
			err = db.MergeRange(ctx, ranges[0].ID)
			return !errors.As(err, new(*client.InvalidArgumentError))
		})
		require.NoError(t, err)
		ranges, err = ks.Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, 1)
		require.Equal(t, want, valuesOf(t, ks))
	})
}

func shortRetention(o *Options) { o.Retention, o.checkpointTicks = time.Second, 5 }
