//go:build integration

package regions

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// TestGrowth adds nodes to a young cluster of three while a client writes. Of its ranges, one in four is full.
//
// Each range keeps one of its first replicas for ten minutes, so a third of the bytes can't move before. Only the soak
// tests wait for that.
func TestGrowth(t *testing.T) {
	t.Run("to 9", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { grow(t, 9, 12) }) })
	t.Run("to 30", func(t *testing.T) {
		testflag.SoakOnly(t, "it runs 30 nodes for twelve minutes")
		synctest.Test(t, func(t *testing.T) { grow(t, 30, 30) })
	})
}

func grow(t *testing.T, nodes, full int) {
	c := newCluster(t, 3)
	settle(t, c.DB) // right after a move of the tail's lease, only its leader would count as a founder
	stop := keepWriting(t, unevenKeyspace(t, c, full), 4*full)
	defer stop()
	begun, total := time.Now(), float64(3*full*fullRange)
	for i := 3; i < nodes; i++ {
		_, err := c.AddNode(t.Context(), place(i))
		must(t, err)
	}
	time.Sleep(5 * time.Second)
	var moves client.Movement
	within(t, 2*time.Minute, func() error {
		s, err := c.DB.Status(t.Context())
		must(t, err)
		if moves = s.Movement; moves.Moving > 0 {
			return fmt.Errorf("ranges still move: %+v", moves)
		}
		return nil
	})
	all, err := c.DB.Nodes(t.Context())
	must(t, err)
	kept := float64(all[0].RangeBytes+all[1].RangeBytes+all[2].RangeBytes) / total
	t.Logf("after %s the first three nodes have %.0f%% of the bytes", time.Since(begun), 100*kept)
	require.Less(t, kept, 0.45)
	if evenBytes(t, c) != nil {
		require.Contains(t, fmt.Sprint(moves.Steps), "as far back")
	}
	if testflag.Soak() {
		within(t, 15*time.Minute, func() error { return evenBytes(t, c) })
		t.Logf("even after %s", time.Since(begun))
		time.Sleep(time.Minute)
		must(t, evenBytes(t, c))
	}
	ratio := copiedSince(t, c, begun) / (total * float64(nodes-3) / float64(nodes))
	t.Logf("%.2f times the least copying", ratio)
	require.InDelta(t, 1, ratio, 0.3)
}

// TestBytesFollowDisks gives a node twice the disk of the others, and then removes it.
func TestBytesFollowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Configure(func(node int, o *server.Options) {
			o.CapacityBytes = 4 << 30
			if node == 4 {
				o.CapacityBytes *= 2
			}
		}))
		unevenKeyspace(t, c, 12)
		for range 2 {
			_, err := c.AddNode(t.Context(), locustest.Place{})
			must(t, err)
		}
		within(t, 15*time.Minute, func() error { return evenBytes(t, c) })
		must(t, c.RemoveNode(t.Context(), c.Nodes[4]))
		require.Len(t, c.Nodes, 4)
		within(t, 15*time.Minute, func() error { return evenBytes(t, c) })
	})
}

const fullRange = 512 << 10

func rangeKey(i int) string { return fmt.Sprintf("%03d", i) }

// unevenKeyspace creates a keyspace with three empty ranges for each full one, and waits until the driver knows the sizes.
func unevenKeyspace(t *testing.T, c *locustest.Cluster, full int) *client.Keyspace {
	var splits []string
	for i := 1; i < 4*full; i++ {
		splits = append(splits, rangeKey(i))
	}
	ks := c.Keyspace(t, splits...)
	for i := range 4 * full {
		_, err := ks.Put(t.Context(), fmt.Append(nil, rangeKey(i/4*4), "/", i), bytes.Repeat([]byte{'v'}, fullRange/4))
		must(t, err)
	}
	time.Sleep(5 * time.Second)
	return ks
}

// keepWriting overwrites a key in each range in turn, on condition that its last write is still there.
func keepWriting(t *testing.T, ks *client.Keyspace, ranges int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		written := make([]client.Timestamp, ranges)
		for i := 0; ctx.Err() == nil; i++ {
			condition := client.IfAbsent()
			if i >= ranges {
				condition = client.IfTimestamp(written[i%ranges])
			}
			var err error
			if written[i%ranges], err = ks.Put(t.Context(), []byte(rangeKey(i%ranges)), []byte("v"), condition); err != nil {
				t.Errorf("write %d: %v", i, err)
				return
			}
			time.Sleep(300 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// evenBytes returns an error unless each node's bytes are within 20% of its disk's share.
func evenBytes(t *testing.T, c *locustest.Cluster) error {
	nodes, err := c.DB.Nodes(t.Context())
	must(t, err)
	var sum, capacity, off float64
	var sizes []uint64
	for _, n := range nodes {
		sum = sum + float64(n.RangeBytes)
		capacity = capacity + float64(n.CapacityBytes)
		sizes = append(sizes, n.RangeBytes>>10)
	}
	for _, n := range nodes {
		off = max(off, math.Abs(float64(n.RangeBytes)/sum*capacity/float64(n.CapacityBytes)-1))
	}
	if len(nodes) == len(c.Nodes) && off <= 0.2 {
		return nil
	}
	return fmt.Errorf("the nodes have %v KiB", sizes)
}

// copiedSince sums the bytes of the learners in the placement log. It fails if a learner was discarded, or if a range
// was copied to one node twice.
func copiedSince(t *testing.T, c *locustest.Cluster, begun time.Time) (sum float64) {
	ranges, err := c.DB.Ranges(t.Context())
	must(t, err)
	sizes, made := map[client.RangeID]uint64{}, map[string]bool{}
	for _, r := range ranges {
		sizes[r.ID] = r.Bytes
	}
	steps, _, err := c.DB.PlacementLog(t.Context(), client.PlacementLogOptions{Limit: 100_000})
	must(t, err)
	for _, s := range steps {
		if s.Refused != "" || s.Time.Before(begun) {
			continue
		}
		require.NotContains(t, s.Step, "remove the learner", "%+v", s)
		name := fmt.Sprint(s.Range, s.Step)
		if strings.HasPrefix(s.Step, "add a learner") {
			require.False(t, made[name], "%+v", s)
			sum, made[name] = sum+float64(sizes[s.Range]), true
		}
	}
	return sum
}
