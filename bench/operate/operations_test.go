//go:build integration

package operate

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestOperations adds a fifth node, restarts all in turn, drains one, and decommissions a live and a killed one. No request
// fails meanwhile, and no acknowledged write is lost.
//
// The live node is one that has joined after the keyspace was created. In a range's first ten minutes any of its first
// replicas may be the only one that can be read as far back as the beginning, and its removal would wait (rule C9).
func TestOperations(t *testing.T) {
	t.Parallel()
	ranges := 8
	workers := 4
	pause := 5 * time.Millisecond
	ballast := 0
	if testflag.Soak() {
		ranges = 50
		workers = 32
		pause = 0
		ballast = 10 << 10
	}
	s := newSite(t, nodes-1, ranges)
	if ballast > 0 {
		s.fill(ballast)
	}
	load := startTraffic(s.open().Keyspace(keyspace), workers, pause)
	defer load.stop()
	var last *cluster.Node
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"join", func() { last = s.join(ranges / 3) }},
		{"rolling restart", s.restartAll},
		{"drain", func() { s.drain(s.busiest()) }},
		{"decommission of a live node", func() { s.decommission(last) }},
		{"decommission of a killed node", func() { s.decommissionKilled(s.Nodes()[0]) }},
	} {
		began := time.Now()
		step.do()
		took, after := time.Since(began), load.written()
		s.await(func(context.Context) error { // so that requests which the step has delayed count for it
			if load.written() < after+25*workers {
				return errors.New("puts don't go on")
			}
			return nil
		})
		tally := load.takeTally()
		t.Logf("%s: %s, %d requests, %d failed, the slowest took %s", step.name, round(took), tally.requests, len(tally.failed), round(tally.slowest))
		require.NoError(t, errors.Join(tally.failed...), step.name)
	}
	load.stop()
	require.NoError(t, errors.Join(load.takeTally().failed...))
	s.awaitHealthy(nodes - 2)
	ctx, cancel := context.WithTimeout(t.Context(), stepWithin)
	defer cancel()
	lost, err := load.lost(ctx)
	require.NoError(t, err)
	t.Logf("%d acknowledged puts, %d lost", load.written(), len(lost))
	require.Empty(t, lost)
}

// fill puts a record of so many random bytes at each place.
func (s *site) fill(size int) {
	const writers = 32
	k := s.admin.Keyspace(keyspace)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for place := w; place < places; place += writers {
				value := make([]byte, size)
				_, _ = rand.Read(value) // never fails
				if _, err := k.Put(s.t.Context(), placeKey(place), value); !assert.NoError(s.t, err) {
					return
				}
			}
		})
	}
	wg.Wait()
}

// join starts another node, and waits until it has so many replicas.
func (s *site) join(replicas int) *cluster.Node {
	n, err := s.Add()
	require.NoError(s.t, err)
	require.NoError(s.t, n.Start(s.t.Context()))
	s.awaitStatus(n, func(st client.NodeStatus) bool { return st.Replicas >= uint64(replicas) })
	return n
}

// restartAll stops and starts each node, as soon as the cluster says that this is safe.
func (s *site) restartAll() {
	for _, n := range s.Nodes() {
		s.awaitSafeToStop(n)
		began := time.Now()
		require.NoError(s.t, n.Stop(s.t.Context()))
		s.t.Logf("%s stopped in %s", n.Name(), round(time.Since(began)))
		require.NoError(s.t, n.Start(s.t.Context()))
		require.NoError(s.t, check.AwaitReady(s.t.Context(), stepWithin, n))
	}
	s.awaitHealthy(nodes)
}

func (s *site) awaitSafeToStop(n *cluster.Node) {
	s.awaitStatus(n, func(st client.NodeStatus) bool { return st.SafeToStop })
}

func (s *site) awaitStatus(n *cluster.Node, holds func(client.NodeStatus) bool) {
	s.t.Helper()
	s.await(func(ctx context.Context) error {
		st, err := s.admin.NodeStatus(ctx, storeOf(n))
		if err == nil && !holds(st) {
			err = fmt.Errorf("the status of %s is %+v", n.Name(), st)
		}
		return err
	})
}

// drain drains a node until it leads nothing, and recommissions it.
func (s *site) drain(n *cluster.Node) {
	ctx, cancel := context.WithTimeout(s.t.Context(), stepWithin)
	defer cancel()
	require.NoError(s.t, s.admin.DrainNode(ctx, storeOf(n)))
	s.awaitStatus(n, func(st client.NodeStatus) bool { return st.Draining && st.Leases == 0 && st.SafeToStop })
	require.NoError(s.t, s.admin.RecommissionNode(ctx, storeOf(n)))
}

// decommission decommissions a node that runs. Its process must end by itself.
func (s *site) decommission(n *cluster.Node) {
	ctx, cancel := context.WithTimeout(s.t.Context(), stepWithin)
	defer cancel()
	ended, err := n.ExpectEnd()
	require.NoError(s.t, err)
	s.awaitLeft(ctx, n)
	status, err := ended(ctx)
	require.NoError(s.t, err)
	require.Zero(s.t, status, n.LastLines(3))
}

func (s *site) decommissionKilled(n *cluster.Node) {
	ctx, cancel := context.WithTimeout(s.t.Context(), stepWithin)
	defer cancel()
	s.awaitSafeToStop(n)
	require.NoError(s.t, n.Kill())
	s.awaitLeft(ctx, n)
}

// awaitLeft decommissions a node, and checks that no range has a replica there afterwards.
func (s *site) awaitLeft(ctx context.Context, n *cluster.Node) {
	if err := s.admin.DecommissionNode(ctx, storeOf(n)); err != nil {
		st, _ := s.admin.NodeStatus(s.t.Context(), storeOf(n))
		s.t.Fatalf("decommissioning %s: %v; its status is %+v", n.Name(), err, st)
	}
	s.await(func(ctx context.Context) error { // the map of the node that is asked may be a heartbeat behind
		ranges, err := s.admin.Ranges(ctx)
		for _, r := range ranges {
			for _, x := range r.Replicas {
				if x.Store == storeOf(n) {
					return fmt.Errorf("range %d has a replica on %s, which has left", r.ID, n.Name())
				}
			}
		}
		return err
	})
}

// busiest returns the node that leads most ranges.
func (s *site) busiest() *cluster.Node {
	ranges, err := s.admin.Ranges(s.t.Context())
	require.NoError(s.t, err)
	leases := make(map[client.StoreID]int)
	for _, r := range ranges {
		leases[r.Leaseholder]++
	}
	return slices.MaxFunc(s.Nodes(), func(a, b *cluster.Node) int { return leases[storeOf(a)] - leases[storeOf(b)] })
}
