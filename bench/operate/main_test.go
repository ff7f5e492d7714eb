//go:build integration

package operate

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

var (
	keep  = flag.Bool("operate.keep", false, "keep logs and data")
	level = flag.String("operate.log-level", "warn", "the nodes' --log-level")
)

func TestMain(m *testing.M) {
	testflag.Parallel(clustertest.AtOnce(testflag.Size(4, 1)))
	os.Exit(clustertest.Main(m))
}

const (
	nodes    = 5
	keyspace = "operate"
	// places is the number of key prefixes, 00000 to 09999. The initial ranges have equally many.
	places = 10_000
	// stepWithin bounds each step of an operator, on a busy machine.
	stepWithin = 3 * time.Minute
)

func placeKey(place int) []byte { return fmt.Appendf(nil, "%05d", place) }

// site is a cluster with the keyspace of these tests, and the client of its operator.
type site struct {
	t *testing.T
	*cluster.Cluster
	admin *client.DB
}

// newSite starts nodes with their default settings, and creates a keyspace of so many ranges.
func newSite(t *testing.T, size, ranges int) *site {
	t.Helper()
	s := &site{t: t, Cluster: clustertest.New(t, cluster.Options{Args: []string{"--log-level", *level}}, *keep)}
	require.NoError(t, s.Start(t.Context(), size))
	s.admin = s.open()
	s.awaitHealthy(uint64(size))
	var o client.KeyspaceOptions
	for i := 1; i < ranges; i++ {
		o.SplitAt = append(o.SplitAt, placeKey(i*places/ranges))
	}
	ctx, cancel := context.WithTimeout(t.Context(), stepWithin)
	defer cancel()
	require.NoError(t, s.admin.CreateKeyspace(ctx, keyspace, o))
	return s
}

// open opens a client with the default options.
func (s *site) open() *client.DB {
	db, err := client.Open(s.t.Context(), client.Options{Addrs: s.Addrs()})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = db.Close() })
	return db
}

// await waits until a check finds nothing missing.
func (s *site) await(missing func(context.Context) error) {
	s.t.Helper()
	require.NoError(s.t, check.Poll(s.t.Context(), stepWithin, func() (bool, error) {
		err := missing(s.t.Context())
		return err == nil, err
	}))
}

func (s *site) awaitHealthy(live uint64) {
	s.t.Helper()
	s.await(func(ctx context.Context) error {
		st, err := s.admin.Status(ctx)
		if err == nil && (st.LiveNodes != live || st.UnderReplicated > 0 || st.Unavailable > 0 || st.LocalView != nil) {
			err = fmt.Errorf("the cluster is not healthy with %d nodes: %+v", live, st)
		}
		return err
	})
}

func storeOf(n *cluster.Node) client.StoreID { return client.StoreID(n.Block().Store) }

func round(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
