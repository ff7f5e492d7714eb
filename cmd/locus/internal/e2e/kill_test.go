package e2e

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestKilledNodesKeepAcknowledgedWrites sends SIGKILL to the leaseholder, and then to all nodes, while clients write.
// It is not parallel, so that its nodes have the disk space to themselves. The package bench/kill has longer tests.
func TestKilledNodesKeepAcknowledgedWrites(t *testing.T) {
	d := newDisaster(t, 3)
	d.shows("survives   the failure of any 1 node\n", "status")
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{d.env["LOCUS_ADDR"]}})
	require.NoError(t, err)
	defer db.Close()
	ks := db.Keyspace("default")

	var (
		writers sync.WaitGroup
		acked   [4][]string // the keys of each writer
		total   atomic.Int64
	)
	load, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for w := range acked {
		writers.Go(func() {
			for n := 0; load.Err() == nil; n++ {
				key := fmt.Sprintf("%d/%d", w, n)
				if _, err := ks.Put(load, []byte(key), []byte("value of "+key)); err == nil {
					acked[w] = append(acked[w], key)
					total.Add(1)
				}
			}
		})
	}
	awaitWrites := func() {
		t.Helper()
		goal := total.Load() + 200
		require.Eventually(t, func() bool { return total.Load() >= goal }, 2*time.Minute, 10*time.Millisecond)
	}

	awaitWrites()
	ranges, err := ks.Ranges(t.Context())
	require.NoError(t, err)
	leaseholder := max(1, int(ranges[0].Leaseholder)) // there is none during an election
	d.kill(leaseholder)
	awaitWrites()
	d.start(leaseholder)
	awaitWrites()
	d.kill(1, 2, 3)
	stop()
	writers.Wait()

	d.start(1, 2, 3)
	d.ok("status", "--wait")
	stored := map[string]string{}
	for item, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		stored[string(item.Key)] = string(item.Value)
	}
	for _, keys := range acked {
		for _, key := range keys {
			require.Equal(t, "value of "+key, stored[key])
		}
	}
}

// disaster is a cluster of processes, of which the commands know only the first.
type disaster struct {
	operator
	nodes []*process
	args  [][]string
}

func (d *disaster) grow(nodes int) {
	for range nodes {
		address := testflag.ReservePort(d.t)
		args := []string{"start", "--insecure", "--output", "json", "--listen", address, "--http-listen", "127.0.0.1:0",
			"--gossip-listen", "127.0.0.1:0", "--data", d.t.TempDir()}
		if d.env == nil {
			d.env = map[string]string{"LOCUS_ADDR": address}
		} else {
			args = append(args, "--join", d.env["LOCUS_ADDR"])
		}
		d.args, d.nodes = append(d.args, args), append(d.nodes, nil)
		d.start(len(d.nodes))
	}
	d.ok("status", "--wait")
}

func (d *disaster) start(nodes ...int) {
	for _, n := range nodes {
		d.nodes[n-1] = spawnIn(d.t, nil, "", nil, d.args[n-1]...)
	}
	for _, n := range nodes {
		d.nodes[n-1].serves(d.t)
	}
}

func (d *disaster) kill(nodes ...int) {
	for _, n := range nodes {
		require.NoError(d.t, d.nodes[n-1].Process.Kill())
	}
	for _, n := range nodes {
		d.nodes[n-1].ends(d.t)
	}
}

func newDisaster(t *testing.T, nodes int) *disaster {
	d := &disaster{operator: operator{t: t}}
	d.grow(nodes)
	return d
}
