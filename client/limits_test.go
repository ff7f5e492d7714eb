package client

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/keys"
)

// TestWithoutATimeLimit: the greatest duration and a deadline in the far future mean that there is no limit.
func TestWithoutATimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFake(t, 1).open(func(o *Options) { o.Timeout = math.MaxInt64 })
		far, cancel := context.WithDeadline(ctx, time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))
		defer cancel()
		for _, ctx := range []context.Context{ctx, far} {
			_, err := db.Keyspace("default").Put(ctx, []byte("a"), nil)
			require.NoError(t, err)
			_, err = db.Keyspace("default").Get(ctx, []byte("a"))
			require.NoError(t, err)
		}
	})
}

// TestBatchSize: a batch of MaxBatchBytes, by its Size, is accepted in every kind of keyspace.
func TestBatchSize(t *testing.T) {
	for _, partition := range []keys.Partition{keys.PartitionRange, keys.PartitionHash} {
		l := &keys.Layout{ID: 1, Partition: partition, Group: keys.GroupRule{Length: 1}}
		var b Batch
		require.Zero(t, b.Size())
		b.Put([]byte("k1"), make([]byte, 400<<10))
		b.Put([]byte("k2"), nil)
		b.Put([]byte("k3"), make([]byte, MaxBatchBytes-b.Size()-2-batchOverhead))
		require.Equal(t, MaxBatchBytes, b.Size())
		_, err := b.message(l, []byte("k"))
		require.NoError(t, err)
	}
}
