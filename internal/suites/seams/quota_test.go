//go:build integration

package seams

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// TestA10AKeyspaceStaysNearItsQuota follows a keyspace that outgrows its quota, through a restart of all nodes.
func TestA10AKeyspaceStaysNearItsQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const (
			quota     = 100_000
			value     = 1000
			perSecond = 20
		)
		c := locustest.New(t, locustest.Nodes(3))
		ctx := simnet.Context(t)
		db := c.DB
		shop := c.DB.Keyspace("shop")
		require.NoError(t, db.CreateKeyspace(ctx, "shop", client.KeyspaceOptions{Quota: quota, Partition: client.PartitionHash, SplitInto: 3}))
		put := func(i int) error {
			_, err := shop.Put(ctx, fmt.Append(nil, i), make([]byte, value))
			return err
		}
		for i := range 5 * quota / value {
			require.NoError(t, put(i%10), "overwrites do not count")
			time.Sleep(10 * time.Millisecond)
		}

		written, refusal := 0, error(nil)
		for ; refusal == nil && written < 10*quota/value; written++ {
			refusal = put(written)
			time.Sleep(time.Second / perSecond)
		}
		require.EqualError(t, refusal, "locus: keyspace shop is over its quota of 100 kB: delete records, or have an administrator "+
			"of the cluster raise the quota (locus keyspace alter shop --quota SIZE)")
		t.Logf("refused after %d records", written)
		require.InDelta(t, quota/value+3*perSecond/2, written, 3*perSecond/2, "at most three seconds of writes are too many")
		_, err := db.Keyspace("default").Put(ctx, []byte("k"), nil)
		require.NoError(t, err, "other keyspaces go on")

		time.Sleep(3 * time.Second)
		sizes, err := db.KeyspaceSizes(ctx)
		require.NoError(t, err)
		require.True(t, sizes[1].OverQuota)
		require.InEpsilon(t, written*value, sizes[1].Bytes, 0.02)
		nodes, err := db.Nodes(ctx)
		require.NoError(t, err)
		var reported []client.LimitUse
		for _, n := range nodes {
			if n.Alerts != nil {
				reported = append(reported, n.Alerts.Limits...)
			}
		}
		require.Len(t, reported, 1)
		require.Equal(t, client.LimitUse{Name: "bytes in the quota", Object: "shop", Used: int64(sizes[1].Bytes), Max: quota}, reported[0])

		for _, n := range c.Nodes {
			n.Crash()
		}
		restarted := make(chan error)
		for _, n := range c.Nodes {
			go func() { restarted <- n.Restart(ctx) }()
		}
		for range c.Nodes {
			require.NoError(t, <-restarted)
		}
		for i := range 50 {
			require.ErrorAs(t, put(written+i), new(*client.DiskFullError))
			time.Sleep(100 * time.Millisecond)
		}

		for i := range written - quota/value + 5 {
			_, err := shop.Delete(ctx, fmt.Append(nil, i))
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool { return !errors.As(put(0), new(*client.DiskFullError)) }, 3*time.Second, 100*time.Millisecond)
	})
}
