package features

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/ophistory"
	"github.com/locuskv/locus/locustest"
)

// Two clients write a and z in turns without a pause. The leaseholder of a has a fast clock, of which that of z hears late, so
// the timestamps of the writes contradict their order. Snapshots show that, which proves that the test would notice it.
func TestC24ReadsOfSeveralRangesAreLinearizable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3))
		name, keys := c.Keyspace(t, "m").Name(), [][]byte{[]byte("a"), []byte("z")}
		open := func() *client.Keyspace {
			db, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: c.Dial})
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })
			return db.Keyspace(name)
		}
		runners, reader := []*client.Keyspace{open(), open()}, open()
		ranges, err := reader.Ranges(ctx)
		require.NoError(t, err)
		fast, slow := c.Nodes[0], c.Nodes[2]
		require.NoError(t, c.DB.TransferRange(ctx, ranges[0].ID, client.StoreID(fast.StoreID())))
		require.NoError(t, c.DB.TransferRange(ctx, ranges[1].ID, client.StoreID(slow.StoreID())))
		fast.SetClockOffset(100 * time.Millisecond)
		c.Link(fast, slow).Delay(80 * time.Millisecond)
		c.Link(c.Nodes[1], slow).Delay(50 * time.Millisecond)
		c.ClientLink(fast).Delay(time.Millisecond)
		c.ClientLink(slow).Delay(20 * time.Millisecond)

		var race ophistory.Relay
		var writer sync.WaitGroup
		defer writer.Wait()
		writing, stop := context.WithCancel(ctx)
		defer stop()
		writer.Go(func() {
			for leg := uint64(0); writing.Err() == nil; leg++ {
				if _, err := runners[leg%2].Put(ctx, keys[leg%2], fmt.Append(nil, leg/2+1)); !assert.NoError(t, err) {
					return
				}
				race.Reached(leg + 1)
			}
		})

		// The first violation of a number of reads.
		violation := func(read func() ([]client.Item, error)) error {
			for i := range 20 {
				time.Sleep(time.Duration(i*37%140) * time.Millisecond)
				before := race.Legs()
				items, err := read()
				require.NoError(t, err)
				laps := make([]uint64, 2)
				for _, item := range items {
					laps[min(item.Key[0]-'a', 1)], _ = strconv.ParseUint(string(item.Value), 10, 64)
				}
				if err := race.Judge(laps, before); err != nil {
					return err
				}
			}
			return nil
		}
		scan := func(opts ...client.ReadOption) (items []client.Item, _ error) {
			for item, err := range reader.Scan(ctx, reader.All(), opts...) {
				if err != nil {
					return nil, err
				}
				items = append(items, item)
			}
			return items, nil
		}
		for name, read := range map[string]func() ([]client.Item, error){
			"GetMany":        func() ([]client.Item, error) { return reader.GetMany(ctx, keys) },
			"a scan":         func() ([]client.Item, error) { return scan() },
			"a reverse scan": func() ([]client.Item, error) { return scan(client.Reverse(), client.Limit(2)) },
			"FreshKeys, which HTTP and Redis use": func() ([]client.Item, error) {
				at, err := reader.FreshKeys(ctx, keys)
				if err != nil {
					return nil, err
				}
				return reader.GetMany(ctx, keys, client.AtTimestamp(at))
			},
		} {
			assert.NoError(t, violation(read), name)
		}
		assert.ErrorContains(t, violation(func() ([]client.Item, error) { return scan(client.FreshSnapshot()) }), "a write without")
	})
}
