//go:build integration

package regions

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// idleCluster has a keyspace whose ranges are balanced and quiesced.
type idleCluster struct {
	*locustest.Cluster
	keyspace *client.Keyspace
	ranges   []client.RangeInfo
}

func newIdleCluster(t *testing.T, nodes int) *idleCluster {
	c := &idleCluster{Cluster: newCluster(t, nodes)}
	o := client.KeyspaceOptions{Replicas: 5} // so that few ranges connect most pairs of stores
	for i := range 3 * nodes {
		o.SplitAt = append(o.SplitAt, fmt.Appendf(nil, "%03d", i))
	}
	must(t, c.DB.CreateKeyspace(t.Context(), "idle", o))
	c.keyspace = c.DB.Keyspace("idle")
	c.ranges = settle(t, c.DB)
	return c
}

// messages returns the mean of the writes and datagrams that a node sends in a second.
func (c *idleCluster) messages(t *testing.T) float64 {
	const seconds = 20
	take := func() (sum simnet.Traffic, most int) {
		for _, n := range c.Nodes {
			sent := simnet.Of(t).Host(n.Options.Data).TakeTraffic()
			sum.Writes = sum.Writes + sent.Writes
			sum.Datagrams = sum.Datagrams + sent.Datagrams
			sum.Bytes = sum.Bytes + sent.Bytes
			most = max(most, sent.Writes+sent.Datagrams)
		}
		return sum, most
	}
	take()
	time.Sleep(seconds * time.Second)
	sum, most := take()
	rate := func(n int) float64 { return float64(n) / seconds / float64(len(c.Nodes)) }
	t.Logf("%d nodes with %.1f peers each: %.1f writes, %.1f datagrams and %.0f bytes a second; the busiest sends %d messages",
		len(c.Nodes), c.peers(), rate(sum.Writes), rate(sum.Datagrams), rate(sum.Bytes), most/seconds)
	return rate(sum.Writes + sum.Datagrams)
}

// peers returns the mean number of stores with which a store shares a range.
func (c *idleCluster) peers() float64 {
	pairs := map[[2]client.StoreID]bool{}
	for _, r := range c.ranges {
		for _, a := range r.Replicas {
			for _, b := range r.Replicas {
				pairs[[2]client.StoreID{a.Store, b.Store}] = true
			}
		}
	}
	return float64(len(pairs))/float64(len(c.Nodes)) - 1
}

// failover writes to each range that one of the lost nodes has led, and returns the time until all writes have succeeded.
func (c *idleCluster) failover(t *testing.T, lost ...*locustest.Node) time.Duration {
	begun := time.Now()
	var writes sync.WaitGroup
	for _, r := range c.ranges {
		leads := func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == r.Leaseholder }
		if r.Keyspace == "idle" && slices.ContainsFunc(lost, leads) {
			writes.Go(func() {
				_, err := c.keyspace.Put(t.Context(), append(r.Start, '!'), nil)
				assert.NoError(t, err)
			})
		}
	}
	writes.Wait()
	took := time.Since(begun)
	t.Logf("the ranges of %d of %d nodes serve after %s", len(lost), len(c.Nodes), took)
	require.NotZero(t, took, "the nodes have led no range")
	return took
}

// TestIdleNodes checks rule D13: an idle node's messages hardly grow with the cluster, and lost leaders are replaced soon.
func TestIdleNodes(t *testing.T) {
	messages, large := map[int]float64{}, testflag.Size(15, 30)
	for _, nodes := range []int{9, large} {
		synctest.Test(t, func(t *testing.T) {
			c := newIdleCluster(t, nodes)
			assert.Greater(t, c.peers(), 0.7*float64(nodes-1))
			messages[nodes] = c.messages(t)
			assert.Less(t, messages[nodes], 33.0, "without turns, each of nine nodes sends 44")

			last := c.Nodes[nodes-1]
			last.Crash()
			assert.Less(t, c.failover(t, last), 3*time.Second)
			c.ranges = settle(t, c.DB)

			region := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *locustest.Node) bool { return n.Options.Region != last.Options.Region })
			c.Partition(region...)
			assert.Less(t, c.failover(t, region...), 5*time.Second)
			c.Heal()
		})
	}
	require.Positive(t, messages[9])
	require.LessOrEqual(t, messages[large], 1.5*messages[9])
}

// TestSequentialKeys checks rule D14: only the load that a split would divide causes one.
func TestSequentialKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Configure(func(_ int, o *server.Options) { o.MaxRangeRequests = 10 }))
		keyspace := c.Keyspace(t)
		splits := func(key func(i int64) int64) int {
			before, err := c.DB.Ranges(t.Context())
			must(t, err)
			var next atomic.Int64
			for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				var writes sync.WaitGroup
				for range 150 {
					writes.Go(func() {
						_, err := keyspace.Put(t.Context(), fmt.Append(nil, key(next.Add(1))), nil)
						assert.NoError(t, err)
					})
				}
				writes.Wait()
			}
			time.Sleep(3 * time.Second) // the range stops being busy
			after, err := c.DB.Ranges(t.Context())
			must(t, err)
			return len(after) - len(before)
		}
		assert.Zero(t, splits(func(i int64) int64 { return 500_000 + i }), "ascending")
		assert.Zero(t, splits(func(i int64) int64 { return 500_000 - i }), "descending")
		assert.Equal(t, 1, splits(func(i int64) int64 { return 600_000 + i%2*100_000 + i }), "a head and a tail")
	})
}
