package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

// TestLoadOfRanges: whoever lists the ranges sees which one gets requests.
func TestLoadOfRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{startNode(t, testOptions(t, t.TempDir()))})
		ks := db.Keyspace("default")
		eventually(t, "the range has a load", func() bool {
			for range 500 {
				_, err := ks.Get(t.Context(), []byte("a"))
				require.ErrorIs(t, err, client.ErrNotFound)
			}
			ranges, err := ks.Ranges(t.Context())
			return err == nil && ranges[0].Requests > 0 && ranges[0].Work > 0
		})
	})
}

// TestWorkOfFunctions: the time of calls reaches those who list the ranges, with the group that causes it.
func TestWorkOfFunctions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		var err error
		o.Functions, err = udf.NewRegistry(udf.ReadWrite("slow", func(context.Context, udf.Tx, int64) (int64, error) {
			time.Sleep(20 * time.Millisecond) // its time is what counts
			return 0, nil
		}))
		require.NoError(t, err)
		n := startNode(t, o)
		db, calls := openClient(t, []*node{n}), newTestClient(t, func() []*node { return []*node{n} })
		eventually(t, "the group is hot", func() bool {
			_, err := calls.call(defaultLayout, "slow", "a", 0)
			require.NoError(t, err)
			ranges, err := db.Keyspace("default").Ranges(t.Context())
			return err == nil && string(ranges[0].HotGroup) == "a" && ranges[0].Work > 50*time.Millisecond
		})
	})
}

// TestRangesSplitByLoad: all requests go to one range, which is split at keys that were requested. All records are
// still there.
func TestRangesSplitByLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, func(o *Options) {
			o.MaxRangeRequests = 20
			o.loadSampling = 1
			o.loadMinBusy = 2 * time.Second
		})
		client := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(client)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3 && s.Ranges >= 3
		})
		const records = 100
		for n := range records {
			require.NoError(t, client.put(defaultLayout, fmt.Sprintf("%02d", n), "v"))
		}
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for ctx.Err() == nil {
					_, found, err := client.get(defaultLayout, fmt.Sprintf("%02d", rand.IntN(records)))
					assert.NoError(t, err)
					assert.True(t, found)
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		eventually(t, "a split", func() bool { return len(c.nodes()[0].cmap.Tile(defaultLayout.All())) > 1 })
		cancel()
		wg.Wait()
		first := c.nodes()[0].cmap.Tile(defaultLayout.All())
		for _, p := range first[1:] {
			user, err := defaultLayout.Decode(p.Span.Start)
			require.NoError(t, err)
			require.Regexp(t, "^[0-9][0-9]?$", string(user), "a key that was asked for, or its beginning")
		}
		result, _, err := client.run(c.nodes()[0], defaultLayout, "rows", 0)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(records), result)
	})
}
