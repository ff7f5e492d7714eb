package server

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// TestRangesSplitBySize: three nodes with a tiny size limit are loaded. All ranges become small enough, they are
// split at boundaries of groups, and all records are still there.
func TestRangesSplitBySize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 32 << 10
		c := startCluster(t, 3, func(o *Options) { o.MaxRangeBytes = limit })
		client := newTestClient(t, c.nodes)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		layouts := map[string]keys.Layout{"default": defaultLayout}
		for _, req := range []*locuspb.CreateKeyspaceRequest{
			{Name: "grouped", Group: &locuspb.GroupRule{Delimiter: '/', Depth: 1}},
			{Name: "hashed", Partition: 1, SplitInto: 2},
		} {
			created, err := client.locus(c.nodes()[0]).CreateKeyspace(ctx, req)
			require.NoError(t, err)
			layouts[req.Name] = message.Layout(created.Keyspace)
		}
		const (
			each = 160 // records of 1 KiB
			big  = each/2 + each/20
		)
		fewest := map[string]int{ // ranges that can hold them
			"default": 5, "hashed": 5,
			"grouped": 4, // the large group's own, one with the 16 KiB before it, two with the 56 KiB after it
		}
		var wg sync.WaitGroup
		value := strings.Repeat("x", 1<<10)
		for name, l := range layouts {
			for part := range 2 {
				wg.Go(func() {
					for n := part; n < each; n += 2 {
						key := fmt.Sprintf("%04d", n)
						if name == "grouped" { // one group with more than all others together
							key = fmt.Sprintf("%02d/%04d", n%20, n)
							if n%2 == 0 {
								key = fmt.Sprintf("05/%04d", n)
							}
						}
						assert.NoError(t, client.put(l, key, value))
					}
				})
			}
		}
		wg.Wait()

		eventually(t, "ranges that are small enough", func() bool {
			for name, l := range layouts {
				for _, p := range c.nodes()[0].cmap.Tile(l.All()) {
					n := c.leader(p.Route.Descriptor.ID)
					if n == nil {
						return false
					}
					if now, ok := n.store.Range(p.Route.Descriptor.ID); !ok || now.Descriptor.Epoch != p.Route.Descriptor.Epoch {
						return false // the map does not have the last split yet
					}
					m, err := measure(n, p.Route.Descriptor)
					if err != nil || m.Bytes > limit && !(name == "grouped" && m.Records == big) {
						return false
					}
				}
			}
			return true
		})
		for name, l := range layouts {
			pieces := c.nodes()[0].cmap.Tile(l.All())
			require.GreaterOrEqual(t, len(pieces), fewest[name], name)
			require.Less(t, len(pieces), 20, name)
			for _, p := range pieces {
				require.Equal(t, p.Span.Start, l.SplitKey(p.Span.Start), "%s: a range begins in a group's middle", name)
			}
			for _, n := range c.nodes() {
				result, _, err := client.run(n, l, "rows", 0)
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint(each), result, name)
			}
		}
		eventually(t, "the group that is too large is known", func() bool {
			indivisible := 0
			for _, n := range c.nodes() {
				indivisible += n.splitter.Stats().Indivisible
			}
			return indivisible == 1
		})
	})
}

func measure(n *node, d *topology.Descriptor) (raftstore.Measure, error) {
	type result struct {
		m   raftstore.Measure
		err error
	}
	ch := make(chan result, 1)
	n.store.MeasureRange(d.ID, d.Epoch.Bounds, func(m raftstore.Measure, err error) { ch <- result{m, err} })
	r := <-ch
	return r.m, r.err
}
