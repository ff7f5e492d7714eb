//go:build integration

package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// The old leaseholder is far from the other nodes, so its successor acknowledges a write before it hears of the election.
// A client would still be waiting for the old one, so the requests go straight to the dispatchers.
func TestC19AWorkerOfAReplacedLeaseholderServesNoView(t *testing.T) {
	t.Parallel()
	for _, reads := range []string{readLease, readIndex} {
		synctest.Test(t, func(t *testing.T) {
			c, db := threeNodes(t, func(o *Options) { o.Reads = reads })
			_, err := db.RegisterFunction(t.Context(), "spin", spinningGuest(udf.KindView))
			require.NoError(t, err)
			key := defaultLayout.Encode([]byte("k"))
			old, successor := c.nodes()[1], c.nodes()[2]
			home, _ := old.store.Lookup(key)
			transfer := func(to *node) error {
				return db.TransferRange(t.Context(), client.RangeID(home.Descriptor.ID), client.StoreID(to.StoreID()))
			}
			require.NoError(t, transfer(old))

			do := func(n *node, req *locuspb.Request) *locuspb.Response {
				req.RangeId, req.BoundsEpoch = uint64(home.Descriptor.ID), home.Descriptor.Epoch.Bounds
				req.Session = kvclient.NewSession(n.clock).Begin()
				answer := make(chan *locuspb.Response, 1)
				n.dispatcher.Do(t.Context(), req, dispatch.FromClient, func(resp *locuspb.Response) { answer <- resp })
				return <-answer
			}
			view := func() *locuspb.Response {
				call := &locuspb.CallRequest{Function: "spin", Key: key, Codec: locuspb.Codec_RAW}
				return do(old, &locuspb.Request{Op: &locuspb.Request_Procedure{Procedure: call}})
			}
			leads := func(n *node) bool {
				info, _ := n.store.Lookup(key)
				return info.Leaseholder
			}

			// A new leader first waits for the ceiling of the last entry.
			time.Sleep(2 * time.Second)
			network := simnet.Of(t)
			for _, other := range []*node{c.nodes()[0], successor} {
				network.Delay(network.Host(old.o.Data), network.Host(other.o.Data), 200*time.Millisecond)
			}
			require.Nil(t, view().Error)

			transferred := make(chan error, 1)
			go func() { transferred <- transfer(successor) }()
			eventually(t, "the successor leads", func() bool { return leads(successor) })
			put := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key, Value: []byte("new")}}}
			written := do(successor, &locuspb.Request{Op: &locuspb.Request_Write{Write: put}})
			require.Nil(t, written.Error)
			require.True(t, leads(old), "the old leaseholder has heard of the election too early for this test")

			// The view ends on a snapshot, which has the write.
			resp := view()
			require.Nil(t, resp.Error)
			require.GreaterOrEqual(t, resp.Timestamp, written.Timestamp, reads)
			require.NoError(t, <-transferred)
		})
	}
}
