//go:build integration

package e2e

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server"
)

// startWaiting starts a node in the background, and returns a function that waits until it serves.
// REQUIRES: the test runs in fake time.
func startWaiting(t *testing.T, o server.Options) func() *server.Node {
	o.Data = cmp.Or(o.Data, t.TempDir())
	o.Insecure = true
	o.MinFreeBytes = 1
	o.Logger = slog.New(slog.DiscardHandler)
	o.GossipListen, o.HTTPListen = "127.0.0.1:0", "127.0.0.1:0"
	var (
		n        *server.Node
		err      error
		starting sync.WaitGroup
	)
	host := simnet.Of(t).Host(o.Data)
	starting.Go(func() { n, err = server.Start(machine.With(t.Context(), host), o) })
	t.Cleanup(func() {
		starting.Wait()
		if err == nil {
			require.NoError(t, n.Stop(context.Background()))
		}
	})
	return func() *server.Node {
		starting.Wait()
		require.NoError(t, err)
		return n
	}
}

// TestInit: concurrent commands create one cluster, and a majority that has lost its data creates no second one.
func TestInit(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		join := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
		slices.Sort(join)
		start := func(i int, data string) func() *server.Node {
			return startWaiting(t, server.Options{Listen: join[i], Join: slices.Concat(join[i:], join[:i]), Data: data})
		}
		kept := t.TempDir()
		nodes := []func() *server.Node{start(0, ""), start(1, ""), start(2, kept)}
		for _, addr := range join {
			locus(t, nil, "get", "k", "--addr", addr, "--timeout", "5s").fails(t, "locus init")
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
		locus(t, nil, "init", "--addr", join[0], "--timeout", "5s").fails(t, join[2]+" does not answer")
		start(2, kept)()
		locus(t, nil, "init", "--addr", join[0]).is(t, "cluster "+nodes[0]().ClusterID()+" is already initialized\n")
	})
}

// TestInitChecksJoin: lists with which two nodes could each create a cluster are refused.
func TestInitChecksJoin(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		a := freeAddress(t)
		b := freeAddress(t)
		c := freeAddress(t)
		startWaiting(t, server.Options{Listen: a, Join: []string{b}})
		startWaiting(t, server.Options{Listen: b, Join: []string{a}})
		locus(t, nil, "init", "--addr", a).fails(t, "the same --join list")
		startWaiting(t, server.Options{Listen: c, Join: []string{c}, Advertise: freeAddress(t)})
		locus(t, nil, "init", "--addr", c).fails(t, "must list advertised addresses")
	})
}

// TestInitHearsUnlistedMembers: all nodes of the list have lost their data, but a node that was added later has not.
func TestInitHearsUnlistedMembers(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		addr := freeAddress(t)
		listed := server.Options{Listen: addr, Join: []string{addr}}
		added := server.Options{Listen: freeAddress(t), Join: listed.Join, Data: t.TempDir()}
		first, second := startWaiting(t, listed), startWaiting(t, added)
		require.Contains(t, locus(t, nil, "init", "--addr", added.Listen).out, "created")
		require.NoError(t, second().Stop(t.Context()))
		require.NoError(t, first().Stop(t.Context()))

		startWaiting(t, listed)
		locus(t, nil, "get", "k", "--addr", addr, "--timeout", "5s").fails(t, "locus init")
		startWaiting(t, added)()
		locus(t, nil, "init", "--addr", addr, "--timeout", "5s").fails(t, first().ClusterID()+" still looks for a member")
	})
}
