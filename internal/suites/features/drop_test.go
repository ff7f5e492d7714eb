package features

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// fenceTest has five nodes and a keyspace "data" with one range, of which the placement driver's node has no replica.
type fenceTest struct {
	*world
	leaseholder, follower, driver *locustest.Node
	// stale belongs to a client that has used the keyspace, and takes no part in dropping it.
	stale  *client.Keyspace
	writer *client.DB
	id     uint32
	key    []byte
}

func newFenceTest(t *testing.T, replicas int) *fenceTest {
	c := locustest.New(t, locustest.Nodes(5))
	f := &fenceTest{world: &world{Cluster: c, t: t, ctx: simnet.Context(t)}, key: []byte("k")}
	node := func(id client.StoreID) *locustest.Node {
		return c.Nodes[slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return n.StoreID() == uint64(id) })]
	}
	require.NoError(t, c.DB.CreateKeyspace(f.ctx, "data", client.KeyspaceOptions{Replicas: replicas}))
	require.NoError(t, c.DB.CreateKeyspace(f.ctx, "restored-data", client.KeyspaceOptions{}))
	time.Sleep(failover) // for balancing to begin
	for balancing := true; balancing; time.Sleep(time.Second) {
		status, err := c.DB.Status(f.ctx)
		require.NoError(t, err)
		balancing = len(status.Movement.Steps) > 0
	}
	ranges, err := c.DB.Keyspace("data").Ranges(f.ctx)
	require.NoError(t, err)
	r := ranges[0]
	require.Len(t, r.Replicas, replicas)

	// A requested transfer keeps balancing from moving the lease for a minute.
	f.leaseholder, f.follower = node(r.Replicas[0].Store), node(r.Replicas[replicas-1].Store)
	require.NoError(t, c.DB.TransferRange(f.ctx, r.ID, r.Replicas[0].Store))
	for _, n := range c.Nodes {
		if !slices.ContainsFunc(r.Replicas, func(rep client.ReplicaInfo) bool { return node(rep.Store) == n }) {
			f.driver = n
		}
	}
	require.NoError(t, c.DB.TransferRange(f.ctx, client.RangeID(ids.SystemRange), client.StoreID(f.driver.StoreID())))

	other, err := client.Open(f.ctx, client.Options{Addrs: c.Addrs()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = other.Close() })
	f.writer, f.stale = other, other.Keyspace("data")
	require.NoError(t, f.write())
	info, err := f.stale.Info(f.ctx)
	require.NoError(t, err)
	f.id = info.ID
	return f
}

// briefly returns a context for a request that may wait in vain.
func (f *fenceTest) briefly() context.Context {
	ctx, cancel := context.WithTimeout(f.ctx, 2*failover)
	f.t.Cleanup(cancel)
	return ctx
}

func (f *fenceTest) write() error {
	_, err := f.stale.Put(f.briefly(), f.key, []byte("v"))
	return err
}

func (f *fenceTest) replace() error {
	return f.DB.RenameKeyspace(f.briefly(), "restored-data", "data", client.RenameOptions{Replace: f.id})
}

// cutOffLeaseholder leaves the leaseholder only the link to one follower. That follower reaches the placement driver
// through a tunnel, and so can't relay the leaseholder's heartbeats.
func (f *fenceTest) cutOffLeaseholder() {
	for _, n := range f.Nodes {
		if n != f.leaseholder && n != f.follower {
			f.Link(n, f.leaseholder).Cut()
		}
	}
	f.Link(f.follower, f.driver).Cut()
	time.Sleep(failover)
	require.NoError(f.t, f.write(), "the leaseholder still has a majority")
}

// Rule L50: the drop does not wait for a leaseholder that the placement driver can't hear. Without the rule, that
// leaseholder goes on to serve reads and to acknowledge writes.
func TestL50AFollowerFencesItsLeaseholder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 3)
		f.cutOffLeaseholder()
		get := func() error {
			_, err := f.stale.Get(f.briefly(), f.key)
			return err
		}
		for range 3 { // so that the leaseholder has a lease, for which the client vouches
			require.NoError(t, get())
		}
		require.NoError(t, f.DB.DropKeyspace(f.briefly(), "data"))
		require.Error(t, get())
		require.Error(t, f.write())
	})
}
