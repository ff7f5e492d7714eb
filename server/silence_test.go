package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// TestDeadWhileDriverMoves: a node dies, and no placement driver lasts as long as DeadAfter. The nodes pass on to
// each driver for how long the node was silent before. If each driver started to count anew, the node would never be
// dead, and its replicas would never be replaced.
func TestDeadWhileDriverMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const deadAfter = 6 * time.Second
		c := startCluster(t, 4, func(o *Options) { o.DeadAfter = deadAfter })
		client := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(client)
			return s.LiveNodes == 4 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		for dir, n := range c.by {
			if n != c.leader(ids.SystemRange) {
				c.set(dir, nil)
				crash(t, n)
				break
			}
		}

		var driver *node
		var since time.Time
		var longest time.Duration
		eventually(t, "the silent node to be dead, and its replicas replaced", func() bool {
			now := c.leader(ids.SystemRange)
			switch {
			case now != driver:
				if driver != nil {
					longest = max(longest, time.Since(since))
				}
				driver, since = now, time.Now()
			case now != nil && time.Since(since) > deadAfter/2:
				c.moveDriver(client, now)
			}
			s := c.status(client)
			return s.DeadNodes == 1 && s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0
		})
		if longest == 0 {
			t.Fatal("the driver has not moved")
		}
		t.Logf("the longest term was %s", longest)
	})
}

// moveDriver transfers the lease of the system range to another node that has a replica.
func (c *testCluster) moveDriver(client *testClient, from *node) {
	info, _ := from.store.Range(ids.SystemRange)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, n := range c.nodes() {
		if _, has := info.Descriptor.On(n.ident.StoreID); has && n != from {
			_, _ = client.locus(from).TransferRange(ctx, &locuspb.TransferRangeRequest{
				RangeId: uint64(ids.SystemRange), ToStore: uint64(n.ident.StoreID),
			})
			return
		}
	}
}
