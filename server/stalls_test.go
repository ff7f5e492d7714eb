//go:build integration

package server

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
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
