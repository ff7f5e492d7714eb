package server

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/raftstore"
)

func leasesOf(n *node) int {
	return len(slices.DeleteFunc(n.store.Ranges(), func(i raftstore.RangeInfo) bool { return !i.Leaseholder }))
}

// forceLease makes a node the leaseholder of a range without the driver, as an election does.
func forceLease(t *testing.T, c *testCluster, id ids.RangeID, to *node) {
	eventually(t, "the lease has moved", func() bool {
		if now, _ := to.store.Range(id); now.Leaseholder {
			return true
		}
		if from := c.leader(id); from != nil {
			from.store.RunOperator(&locuspb.Operator{
				RangeId: uint64(id), Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: to.StoreID()}},
			}, func(error) {})
		}
		return false
	})
}

// TestDrain: a node that is drained through another one leads nothing, hands over what it wins, and says that it drains in
// words that drivers of all releases obey (rule L1). The log of operators shows its transfers.
func TestDrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		drained := c.leader(ids.SystemRange)
		other := slices.DeleteFunc(c.nodes(), func(n *node) bool { return n == drained })[0]
		via := newTestClient(t, c.nodes).locus(other)

		_, err := via.DrainNode(t.Context(), &locuspb.DrainNodeRequest{StoreId: drained.StoreID()})
		require.NoError(t, err)
		eventually(t, "no lease is left", func() bool { return leasesOf(drained) == 0 })
		require.True(t, drained.self().Draining && drained.self().ClockOff)
		eventually(t, "the other nodes know", func() bool {
			info, _ := other.cmap.Node(drained.ident.StoreID)
			return info.GetDraining()
		})
		for _, n := range []*node{drained, other} {
			require.Empty(t, n.inspect.Local().Status().ClockOff, "its clock is right")
		}

		var log *locuspb.PlacementLogResponse
		handOvers := func() (n int) {
			log, err = via.PlacementLog(t.Context(), &locuspb.PlacementLogRequest{RangeId: uint64(ids.SystemRange)})
			require.NoError(t, err)
			for _, e := range log.Operators {
				if e.StoreId == drained.StoreID() && e.Reason == "the node is draining" && e.Refused == "" {
					n++
				}
			}
			return n
		}
		eventually(t, "the transfer is logged", func() bool { return handOvers() > 0 && len(log.Silent) == 0 })
		require.Regexp(t, "^add a learner on s[23]$", log.Operators[0].Step)
		before := handOvers()
		forceLease(t, c, ids.SystemRange, drained)
		eventually(t, "it hands over what it wins", func() bool { return leasesOf(drained) == 0 && handOvers() > before })

		_, err = via.DrainNode(t.Context(), &locuspb.DrainNodeRequest{StoreId: drained.StoreID(), Undo: true})
		require.NoError(t, err)
		require.False(t, drained.self().Draining)
	})
}

// TestStoppingNodeSaysThatItDrains: otherwise it has the fewest leases of all when it has handed them over, and the driver
// gives them back just before it ends (rule L1). Afterwards it is silent.
func TestStoppingNodeSaysThatItDrains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		driver := c.leader(ids.SystemRange)
		stopping := slices.DeleteFunc(c.nodes(), func(n *node) bool { return n == driver })[0]
		via := newTestClient(t, c.nodes).locus(driver)
		require.NoError(t, stopping.drain.HandOverToStop(t.Context(), testTimeout))
		eventually(t, "the driver knows", func() bool {
			resp, _ := via.ListNodes(t.Context(), &locuspb.ListNodesRequest{})
			return slices.ContainsFunc(resp.GetNodes(), func(i *locuspb.NodeInfo) bool { return i.StoreId == stopping.StoreID() && i.Draining })
		})
		stopNode(t, stopping)

		_, err := via.DrainNode(t.Context(), &locuspb.DrainNodeRequest{StoreId: stopping.StoreID()})
		require.ErrorAs(t, api.FromStatus(err), new(*api.UnavailableError))
		require.ErrorContains(t, err, fmt.Sprintf("store %d does not answer", stopping.StoreID()))
		log, err := via.PlacementLog(t.Context(), &locuspb.PlacementLogRequest{})
		require.NoError(t, err)
		require.Contains(t, log.Silent, stopping.StoreID())
	})
}

// TestNodesStopTogether: none of them waits for a successor until its time is over.
func TestNodesStopTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := threeNodes(t)
		var wg sync.WaitGroup
		for _, n := range c.nodes() {
			wg.Go(func() { assert.NoError(t, n.drain.HandOverToStop(t.Context(), testTimeout)) })
		}
		wg.Wait()
	})
}

func TestStoresThatCannotBeDrained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		drain := func(store uint64) error {
			_, err := (&locusService{n: n}).DrainNode(t.Context(), &locuspb.DrainNodeRequest{StoreId: store})
			require.Error(t, err)
			return err
		}
		err := drain(7)
		require.ErrorAs(t, err, new(*api.InvalidArgumentError))
		require.ErrorContains(t, err, "the cluster has no store 7")

		listener, err := simnet.Machine(t).Listen("127.0.0.1:0")
		require.NoError(t, err)
		earlier := grpc.NewServer() // it knows no method
		go func() { _ = earlier.Serve(listener) }()
		defer earlier.Stop()
		// The driver does not know the store, so any heartbeat removes it from the map again and closes its connection,
		// also during the call.
		eventually(t, "the refusal names the release", func() bool {
			n.cmap.AddNodes([]*locuspb.NodeInfo{{StoreId: 7, Address: listener.Addr().String()}})
			err = drain(7)
			return strings.Contains(err.Error(), "store 7 runs an earlier release")
		})
		require.ErrorAs(t, err, new(*api.InvalidArgumentError))
	})
}
