package main

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testport"
	"github.com/locuskv/locus/server"
)

// startWaiting starts a node in the background, and returns a function that waits until it serves.
func startWaiting(t *testing.T, o server.Options) func() *server.Node {
	o.Data, o.Insecure, o.MinFreeBytes, o.Logger = cmp.Or(o.Data, t.TempDir()), true, 1, slog.New(slog.DiscardHandler)
	o.GossipListen, o.HTTPListen = "127.0.0.1:0", "127.0.0.1:0"
	var (
		n        *server.Node
		err      error
		starting sync.WaitGroup
	)
	starting.Go(func() { n, err = server.Start(t.Context(), o) })
	t.Cleanup(func() {
		if starting.Wait(); err == nil {
			require.NoError(t, n.Stop(context.Background()))
		}
	})
	return func() *server.Node {
		starting.Wait()
		require.NoError(t, err)
		return n
	}
}

// failsEventually repeats a command that must time out, until it has had the time to learn the reason.
func failsEventually(t *testing.T, reason string, args ...string) {
	t.Helper()
	for timeout := 200 * time.Millisecond; ; timeout *= 2 {
		a := locus(t, nil, append(args, "--timeout", timeout.String())...)
		require.NotZero(t, a.code, a.out)
		if strings.Contains(a.err, reason) {
			a.fails(t, reason)
			return
		}
		require.Less(t, timeout, 20*time.Second, a.err)
	}
}

// TestInit: concurrent commands create one cluster, and a majority that has lost its data creates no second one.
func TestInit(t *testing.T) {
	t.Parallel()
	join := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}
	slices.Sort(join)
	start := func(i int, data string) func() *server.Node {
		return startWaiting(t, server.Options{Listen: join[i], Join: slices.Concat(join[i:], join[:i]), Data: data})
	}
	kept := t.TempDir()
	nodes := []func() *server.Node{start(0, ""), start(1, ""), start(2, kept)}
	for _, addr := range join {
		failsEventually(t, "locus init", "get", "k", "--addr", addr)
	}

	answers := make([]answer, 9)
	var wg sync.WaitGroup
	for i := range answers {
		wg.Go(func() { answers[i] = locus(t, nil, "init", "--addr", join[i%3]) })
	}
	wg.Wait()
	created := 0
	for _, a := range answers {
		require.Zero(t, a.code, a.err)
		created += strings.Count(a.out, "created")
		for _, n := range nodes {
			require.Contains(t, a.out, n().ClusterID())
		}
	}
	require.Equal(t, 1, created)

	for _, n := range nodes {
		require.NoError(t, n().Stop(t.Context()))
	}
	start(0, "")
	start(1, "")
	failsEventually(t, join[2]+" does not answer", "init", "--addr", join[0])
	start(2, kept)()
	locus(t, nil, "init", "--addr", join[0]).is(t, "cluster "+nodes[0]().ClusterID()+" is already initialized\n")
}

// TestInitChecksJoin: lists with which two nodes could each create a cluster are refused.
func TestInitChecksJoin(t *testing.T) {
	t.Parallel()
	a, b, c := testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)
	startWaiting(t, server.Options{Listen: a, Join: []string{b}})
	startWaiting(t, server.Options{Listen: b, Join: []string{a}})
	locus(t, nil, "init", "--addr", a).fails(t, "the same --join list")
	startWaiting(t, server.Options{Listen: c, Join: []string{c}, Advertise: testport.Reserve(t)})
	locus(t, nil, "init", "--addr", c).fails(t, "must list advertised addresses")
}

// TestInitHearsUnlistedMembers: all nodes of the list have lost their data, but a node that was added later has not.
func TestInitHearsUnlistedMembers(t *testing.T) {
	t.Parallel()
	addr := testport.Reserve(t)
	listed := server.Options{Listen: addr, Join: []string{addr}}
	added := server.Options{Listen: testport.Reserve(t), Join: listed.Join, Data: t.TempDir()}
	first, second := startWaiting(t, listed), startWaiting(t, added)
	require.Contains(t, locus(t, nil, "init", "--addr", added.Listen).out, "created")
	require.NoError(t, second().Stop(t.Context()))
	require.NoError(t, first().Stop(t.Context()))

	startWaiting(t, listed)
	failsEventually(t, "locus init", "get", "k", "--addr", addr)
	startWaiting(t, added)()
	failsEventually(t, first().ClusterID()+" still looks for a member", "init", "--addr", addr)
}
