//go:build integration

package check

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// The leaseholder of the first key has a fast clock, of which that of the second hears late.
func TestTheRelayTellsSnapshotsFromLinearizableReads(t *testing.T) {
	verdict := func(level client.ReadOption) (violation error) {
		synctest.Test(t, func(t *testing.T) {
			ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3))
			l := &Load{quit: make(chan struct{}), clock: history.NewRecorder()}
			l.options = client.Options{Addrs: c.Addrs(), Dial: c.Dial}
			l.ctx, l.fail = context.WithCancelCause(ctx)
			defer l.Close()
			fast, slow := c.Nodes[0], c.Nodes[2]
			fast.SetClockOffset(MaxClockOffset)
			c.Link(fast, slow).Delay(80 * time.Millisecond)
			c.Link(c.Nodes[1], slow).Delay(50 * time.Millisecond)
			c.ClientLink(fast).Delay(time.Millisecond)
			c.ClientLink(slow).Delay(20 * time.Millisecond)

			var err error
			l.admin, err = l.open(ctx, 0)
			require.NoError(t, err)
			require.NoError(t, l.startRelay(ctx, level))
			require.NoError(t, c.WaitHealthy(ctx))
			ranges, err := l.admin.Keyspace(relayKeyspace).Ranges(ctx)
			require.NoError(t, err)
			for i, n := range []*locustest.Node{fast, slow, fast} {
				require.NoError(t, c.DB.TransferRange(ctx, ranges[i].ID, client.StoreID(n.StoreID())))
			}
			time.Sleep(10 * time.Second)
			require.Positive(t, l.reads.Load())
			violation = l.Failure(nil)
		})
		return violation
	}

	require.NoError(t, verdict(client.Linearizable()))
	require.ErrorContains(t, verdict(client.FreshSnapshot()), "is not linearizable")
}
