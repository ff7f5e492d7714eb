//go:build integration

package goclient

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// watchUntilError stops all nodes under a watch, and returns a channel for the watch's first change or error.
func watchUntilError(t *testing.T, c *locustest.Cluster, db *client.DB) <-chan error {
	ks, first := db.Keyspace("default"), make(chan error, 1)
	w, err := ks.Watch(t.Context(), ks.All())
	require.NoError(t, err)
	go func() {
		for _, err := range w.Changes() {
			first <- err
			return
		}
	}()
	for _, n := range c.Nodes {
		n.Crash()
	}
	return first
}

// startAnew starts a cluster of one node at the address of a stopped one, whose data stays.
func startAnew(t *testing.T, n *locustest.Node) (undo func()) {
	data, join := n.Options.Data, n.Options.Join
	require.NoError(t, os.Rename(data, data+".old"))
	n.Options.Join = nil
	require.NoError(t, n.Restart(simnet.Context(t)))
	return func() {
		n.Crash()
		n.Options.Join = join
		require.NoError(t, os.RemoveAll(data))
		require.NoError(t, os.Rename(data+".old", data))
	}
}

// Two of three addresses lead to other clusters, and the third to nothing.
func TestRebuiltCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ended := watchUntilError(t, c, c.DB)
		startAnew(t, c.Nodes[0])
		startAnew(t, c.Nodes[1])
		select {
		case err := <-ended:
			require.ErrorAs(t, err, new(*client.ClusterReplacedError))
		case <-time.After(time.Minute):
			t.Fatal("the watch says nothing")
		}
		_, err := c.DB.Keyspace("default").Put(t.Context(), []byte("a"), nil)
		require.ErrorAs(t, err, new(*client.ClusterReplacedError))
		require.NotErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestOneForeignNodeIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		first := watchUntilError(t, c, c.DB)
		undo := startAnew(t, c.Nodes[0])
		time.Sleep(30 * time.Second)
		undo()
		for _, n := range c.Nodes {
			require.NoError(t, n.Restart(simnet.Context(t)))
		}
		_, err := c.DB.Keyspace("default").Put(t.Context(), []byte("a"), nil)
		require.NoError(t, err)
		require.NoError(t, <-first)
	})
}

// A client with one address can't tell a rebuilt cluster from a stray node whose peers are restarting, except by waiting.
func TestOneConfiguredAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs()[:1]})
		require.NoError(t, err)
		defer db.Close()
		ended := watchUntilError(t, c, db)
		startAnew(t, c.Nodes[0])
		time.Sleep(50 * time.Second)
		require.Empty(t, ended)
		time.Sleep(30 * time.Second)
		require.NotEmpty(t, ended)
		require.ErrorAs(t, <-ended, new(*client.ClusterReplacedError))
	})
}

// A new cluster knows no tokens, so it refuses a client without a certificate before it says which cluster it is.
func TestRebuiltClusterRefusesTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		ended := watchUntilError(t, c, c.User(t, "ann", client.Grant{Permission: client.PermissionRead, Keyspace: "default"}))
		startAnew(t, c.Nodes[0])
		time.Sleep(80 * time.Second)
		require.NotEmpty(t, ended)
		require.ErrorContains(t, <-ended, "belongs to another cluster")
	})
}
