//go:build integration

package server

import (
	"context"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/raftstore"
)

// A leaseholder whose only log or apply worker hangs, as in an fsync or in the engine, loses its lease and says why.
func TestAStalledNodeIsReplacedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startChecked(t, 3, -1), t.Context()
		for i, stage := range []string{"log", "apply"} {
			simnet.Step(t, stage, func(t *testing.T) {
				n, hang := c.nodes()[i], make(chan struct{})
				store := client.StoreID(n.StoreID())
				eventually(t, "the node has the lease", func() bool { return c.db.TransferRange(ctx, c.theRange().ID, store) == nil })
				defer close(hang)
				synctest.Wait() // no turn is open, so the step goes to the worker
				n.executor.Go([]raftstore.QueueKind{raftstore.QueueLog, raftstore.QueueApply}[i], func() { <-hang })

				_, err := c.ks.Put(ctx, []byte("k"), []byte(stage))
				require.NoError(t, err)
				eventually(t, "the cluster knows of the stall", func() bool {
					nodes, _ := c.db.Nodes(ctx) // the driver may be moving
					for _, info := range nodes {
						if info.Store == store && info.Flow != nil {
							for _, s := range info.Flow.Stalls {
								if s.Stage == stage && s.Ongoing {
									return true
								}
							}
						}
					}
					return false
				})
				require.GreaterOrEqual(t, metricIn(t, metricsOf(t, n), `locus_stall_seconds_total{stage="`+stage+`"}`), 1.0)
			})
		}
	})
}

// The applier stalls on the goroutine that reads the Raft messages of a peer (rule G3).
func TestANodeOutlastsAStalledTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startChecked(t, 3, -1), t.Context()
		n, id := c.nodes()[0], c.theRange().ID
		local := func() raftstore.RangeInfo {
			info, _ := n.store.Range(ids.RangeID(id))
			return info
		}
		moveTo := func(to *node) {
			eventually(t, "the node knows the new leader", func() bool {
				err := c.db.TransferRange(ctx, id, client.StoreID(to.StoreID()))
				return err == nil && uint64(local().Leader) == to.StoreID()
			})
		}
		moveTo(n)

		// The applier answers a write, so the function that gets the answer can hold it up.
		hang, release := context.WithCancel(context.Background())
		defer release()
		eventually(t, "a reader's turn applies a write", func() bool {
			d, caught := local().Descriptor, make(chan bool, 1)
			key := append(slices.Clone(d.Span.Start), 'k')
			op := &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key}}}}
			req := &locuspb.Request{RangeId: uint64(id), BoundsEpoch: d.Epoch.Bounds, Op: op}
			n.store.Do(req, func(*locuspb.Response) {
				stack := string(debug.Stack())
				ok := strings.Contains(stack, turnFrame) && strings.Contains(stack, handlerFrame)
				caught <- ok
				if ok {
					<-hang.Done()
				}
			})
			return <-caught
		})

		_, err := c.ks.Put(ctx, []byte("k"), []byte("v"))
		require.NoError(t, err, "the node hands over its lease")
		require.GreaterOrEqual(t, metricIn(t, metricsOf(t, n), `locus_stall_seconds_total{stage="apply"}`), 1.0)
		for _, peer := range c.nodes()[1:] { // it still reads the messages of both
			moveTo(peer)
		}

		// The engine must stay open while the turn may use it.
		stopped := make(chan error, 1)
		go func() { stopped <- n.Stop(context.Background()) }()
		time.Sleep(closeTime / 2)
		require.Empty(t, stopped)
		release()
		require.NoError(t, <-stopped)
	})
}
