//go:build integration

package e2e

import (
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/readiness"
)

var (
	strayWipes = flag.Int("stray.wipes", 2, "how often the first node loses its data; many for the figure")
	strayTime  = flag.Duration("stray.time", 5*time.Minute, "no wipe begins after this time")
)

// isolatedCluster is a cluster of processes at addresses other than loopback, in a network namespace of the test.
type isolatedCluster struct {
	t       *testing.T
	network *clustertest.Network
	ca      *clustertest.Authority
	tls     client.TLSFiles // of a client
	dir     string
}

func newIsolatedCluster(t *testing.T) *isolatedCluster {
	t.Helper()
	o := &isolatedCluster{t: t, network: clustertest.NewNetwork(t), ca: clustertest.NewAuthority(t), dir: t.TempDir()}
	env := environment(o.ca.Client(t, "root"))
	var s cli.Env
	s.TLS.CA = env["LOCUS_TLS_CA"]
	s.TLS.Cert = env["LOCUS_TLS_CERT"]
	s.TLS.Key = env["LOCUS_TLS_KEY"]
	o.tls = s.ClientTLS()
	return o
}

func (o *isolatedCluster) address(node int) string { return fmt.Sprintf("10.0.0.%d:7400", node) }

func (o *isolatedCluster) data(node int) string { return filepath.Join(o.dir, fmt.Sprint("n", node)) }

// start starts a node without waiting until it serves.
func (o *isolatedCluster) start(node int, args ...string) *process {
	o.t.Helper()
	return spawnIn(o.t, o.network, "", o.ca.Node(o.t, fmt.Sprint("10.0.0.", node)), append([]string{
		"start", "--output", "json", "--data", o.data(node), "--listen", o.address(node), "--http-listen", "127.0.0.1:0",
		"--gossip-key", base64.StdEncoding.EncodeToString(make([]byte, 32)),
	}, args...)...)
}

// kill ends a node as a loss of power would.
func (o *isolatedCluster) kill(p *process) {
	o.t.Helper()
	require.NoError(o.t, p.Process.Kill())
	p.ends(o.t)
}

// open opens a client in the network namespace.
func (o *isolatedCluster) open(ctx context.Context, addrs ...string) (*client.DB, error) {
	return client.Open(ctx, client.Options{Addrs: addrs, TLSFiles: o.tls, Dial: o.network.Dial})
}

// healthy waits until a cluster has this number of live nodes, and all replicas.
func (o *isolatedCluster) healthy(db *client.DB, nodes uint64) {
	o.t.Helper()
	require.Eventually(o.t, func() bool {
		s, err := db.Status(o.t.Context())
		return err == nil && s.LiveNodes == nodes && s.UnderReplicated == 0 && s.Unavailable == 0
	}, 2*time.Minute, 20*time.Millisecond)
}

// TestLostDirectoryBeginsNoCluster: the first node of a cluster loses its data and is started with its original command
// line, while clients that know only its address go on writing. It must not begin a second cluster, and the old cluster
// must keep every acknowledged write.
func TestLostDirectoryBeginsNoCluster(t *testing.T) {
	t.Parallel()
	o := newIsolatedCluster(t)
	first := o.start(1)
	cluster := first.serves(t).ClusterID
	for _, node := range []int{2, 3} {
		o.start(node, "--join", o.address(1)).serves(t)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	db, err := o.open(ctx, o.address(2), o.address(3))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	o.healthy(db, 3)

	// A service that restarts all the time, and opens a client with the first node's address each time.
	var acknowledged []string
	var writes atomic.Int64
	var service sync.WaitGroup
	service.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			short, stop := context.WithTimeout(ctx, 500*time.Millisecond)
			if db, err := o.open(short, o.address(1)); err == nil {
				key := fmt.Sprintf("k%06d", i)
				if _, err := db.Keyspace("default").Put(short, []byte(key), []byte("v")); err == nil {
					acknowledged = append(acknowledged, key)
					writes.Add(1)
				}
				_ = db.Close()
			}
			stop()
		}
	})

	began, wipes := time.Now(), 0
	for ; wipes < *strayWipes && time.Since(began) < *strayTime; wipes++ {
		o.kill(first)
		kept := o.data(1) + ".kept"
		require.NoError(t, os.Rename(o.data(1), kept))
		wiped := o.start(1)
		block, err := readiness.Read(wiped.out)
		require.Error(t, err, "wipe %d: it began cluster %s", wipes, block.ClusterID)
		require.Equal(t, 1, wiped.ends(t))
		require.Contains(t, wiped.err.String(), "refusing to create a new cluster at "+o.address(1)+": a node at 10.0.0.")
		require.Contains(t, wiped.err.String(), " of cluster "+cluster+" still looks for a member here")
		require.NoError(t, os.RemoveAll(o.data(1)))
		require.NoError(t, os.Rename(kept, o.data(1)))
		first = o.start(1)
		require.Equal(t, cluster, first.serves(t).ClusterID)
		before := writes.Load()
		require.Eventually(t, func() bool { return writes.Load() > before }, time.Minute, time.Millisecond, "the service writes again")
	}
	cancel()
	service.Wait()
	t.Logf("%d wipes in %s, %d acknowledged writes", wipes, time.Since(began).Round(time.Second), len(acknowledged))
	for _, key := range acknowledged {
		_, err := db.Keyspace("default").Get(t.Context(), []byte(key))
		require.NoError(t, err, "%s is missing", key)
	}
}

// TestNewCluster: --new-cluster begins a cluster at once, and the nodes and clients of the old cluster are not misled
// by it.
func TestNewCluster(t *testing.T) {
	t.Parallel()
	o := newIsolatedCluster(t)
	first := o.start(1)
	old := first.serves(t).ClusterID
	second := o.start(2, "--join", o.address(1))
	second.serves(t)
	o.start(3, "--join", o.address(1)).serves(t)
	db, err := o.open(t.Context(), o.address(3))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	o.healthy(db, 3)
	require.Eventually(t, func() bool { // the second node hears of the third only with its next heartbeat
		peers, _ := os.ReadFile(o.data(2) + "/peers.json")
		return strings.Contains(string(peers), o.address(3))
	}, time.Minute, 20*time.Millisecond)

	o.kill(first)
	require.NoError(t, os.RemoveAll(o.data(1)))
	stray := o.start(1, "--new-cluster").serves(t)
	require.NotEqual(t, old, stray.ClusterID)

	// A node of the old cluster starts even if its --join names only the new node: it knows other members of its own
	// cluster.
	o.kill(second)
	second = o.start(2, "--join", o.address(1))
	require.Equal(t, old, second.serves(t).ClusterID)
	o.healthy(db, 2)
	// A client with several addresses follows the larger cluster, whichever answers first.
	for range 5 {
		all, err := o.open(t.Context(), o.address(1), o.address(2), o.address(3))
		require.NoError(t, err)
		s, err := all.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, old, s.ClusterID)
		require.NoError(t, all.Close())
	}
}
