//go:build integration

package cluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/udf"
)

// TestEachLimitIsNamed: a request above a limit fails at once with the name of the limit, and a request at the limit
// succeeds.
func TestEachLimitIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		db := startNode(t,
			udf.Pure("length", func(_ context.Context, b []byte) (string, error) { return fmt.Sprint(len(b)), nil }, udf.Raw()),
			udf.ReadWrite("length-at", func(_ context.Context, _ udf.Tx, b []byte) (string, error) { return fmt.Sprint(len(b)), nil }, udf.Raw()),
			udf.Pure("zeros", func(_ context.Context, n int) (string, error) { return string(make([]byte, n)), nil }),
			udf.Range("pad", udf.Aggregate[[]byte, int, int]{
				Init: func([]byte) (int, error) { return 0, nil }, Add: func(_ context.Context, n int, b udf.Batch) (int, error) { return n + b.Len(), nil },
				Merge: func(a, b int) (int, error) { return a + b, nil }, Result: func(n int) (int, error) { return n, nil },
			}),
		)
		require.NoError(t, db.CreateKeyspace(ctx, "grouped", client.KeyspaceOptions{Group: client.GroupRule{Length: 1}}))
		ks := db.Keyspace("grouped")
		group := ks.Group([]byte("k"))
		length, lengthAt := client.NewFunc[[]byte, string]("length", client.Raw), client.NewFunc[[]byte, string]("length-at", client.Raw)

		// fill makes a batch of exactly size bytes, as a range counts them: with 4 bytes of the keyspace before each key.
		fill := func(size int) *client.Batch {
			b := new(client.Batch)
			for i, left := 0, size-keys.WriteOverhead; left > 0; i++ {
				key := fmt.Appendf(nil, "k%03d", i)
				n := min(left-len(key)-4-keys.WriteOverhead, 400<<10)
				b.Put(key, make([]byte, n))
				left -= n + len(key) + 4 + keys.WriteOverhead
			}
			return b
		}
		_, err := ks.Apply(ctx, group, fill(client.MaxBatchBytes))
		require.NoError(t, err, "MaxBatchBytes is what a range takes")
		out, err := length.Call(ctx, db, make([]byte, api.MaxArgument))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(api.MaxArgument), out)

		conditions := func() error {
			var b client.Batch
			b.Put([]byte("k"), nil)
			for range 40 {
				b.Require([]byte("k"), client.IfValue(make([]byte, keys.MaxValueLen)))
			}
			_, err := ks.Apply(ctx, group, &b)
			return err
		}
		before := db.Stats()
		for _, tc := range []struct {
			name string
			do   func() error
		}{
			{"size of a batch", func() error { _, err := ks.Apply(ctx, group, fill(client.MaxBatchBytes+1)); return err }},
			{"size of a request, with its conditions,", conditions},
			{"length of a condition's value", func() error {
				_, err := ks.Put(ctx, []byte("k"), nil, client.IfValue(make([]byte, 17<<20)))
				return err
			}},
			{`argument of function "length"`, func() error { _, err := length.Call(ctx, db, make([]byte, 17<<20)); return err }},
			{`argument of function "length-at"`, func() error { _, err := lengthAt.Call(ctx, group, make([]byte, 17<<20)); return err }},
			{`argument of function "pad"`, func() error {
				_, err := client.NewRangeFunc[[]byte, int]("pad").Run(ctx, ks.All(), make([]byte, 17<<20))
				return err
			}},
			{`argument of function "locus.query"`, func() error {
				_, err := db.Query(ctx, ks.All(), client.Query{Where: string(make([]byte, 17<<20))})
				return err
			}},
			{`size of the module of function "m"`, func() error { _, err := db.RegisterFunction(ctx, "m", make([]byte, 20<<20)); return err }},
			{"size of a CreateKeyspaceRequest", func() error {
				o := client.KeyspaceOptions{}
				for range 5000 {
					o.SplitAt = append(o.SplitAt, make([]byte, keys.MaxKeyLen))
				}
				return db.CreateKeyspace(ctx, "many", o)
			}},
		} {
			err := tc.do()
			var limit *client.LimitError
			require.ErrorAs(t, err, &limit, tc.name)
			require.Equal(t, tc.name, limit.What)
			require.Greater(t, limit.Got, limit.Limit)
			var unknown *client.AmbiguousError
			require.NotErrorAs(t, err, &unknown)
		}
		require.Equal(t, before.Requests, db.Stats().Requests, "something was sent")
		require.Less(t, db.Stats().BytesSent-before.BytesSent, uint64(1<<20))

		// Limits that only a node can check.
		var limit *client.LimitError
		_, err = client.NewFunc[int, string]("zeros").Call(ctx, db, 17<<20)
		require.ErrorAs(t, err, &limit)
		_, err = db.RegisterFunction(ctx, "m", make([]byte, 12<<20))
		require.ErrorAs(t, err, &limit)
		_, err = lengthAt.Call(ctx, group, make([]byte, 3<<20))
		require.ErrorAs(t, err, &limit)
	})
}
