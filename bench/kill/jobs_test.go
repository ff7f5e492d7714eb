//go:build integration

package kill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestJobsAndMessages adds 1 to many counters by a job, and then sends a call from each of as many keys to one counter in
// another keyspace, while one node after another is killed. Every counter must be exact.
func TestJobsAndMessages(t *testing.T) {
	t.Parallel()
	counters := testflag.Size(5_000, 200_000)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	c, rng := newCluster(t), newRand(t)
	require.NoError(t, c.Start(ctx, 3))
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Timeout: time.Minute})
	require.NoError(t, err)
	defer db.Close()
	for _, name := range []string{"counters", "sales"} {
		require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("3"), []byte("6")}}))
	}
	order, err := os.ReadFile("../../examples/guests/c/order.wasm")
	require.NoError(t, err)
	_, err = db.RegisterFunction(ctx, "order", order)
	require.NoError(t, err)
	ks := db.Keyspace("counters")
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	for i := range counters {
		require.NoError(t, w.Put(fmt.Appendf(nil, "%06d", i*(1_000_000/counters)), []byte("0")))
	}
	require.NoError(t, w.Close())

	slow := outlastKills(counters)
	finish := func(job *client.Job, err error) {
		t.Helper()
		require.NoError(t, err)
		require.EqualValues(t, counters, finishAmongKills(ctx, t, c, rng, job).Visited)
	}
	finish(client.NewFunc[int64, int64]("counter").Apply(ctx, ks.All(), 1, client.JobID("add"), slow))
	seen := 0
	for item, err := range ks.Scan(ctx, ks.All()) {
		require.NoError(t, err)
		require.Equal(t, "1", string(item.Value), "%s", item.Key)
		seen++
	}
	require.Equal(t, counters, seen)

	finish(client.NewFunc[string, string]("order", client.Raw).Apply(ctx, ks.All(), "tea", client.JobID("order"), slow))
	last := ""
	require.Eventually(t, func() bool {
		item, err := db.Keyspace("sales").Get(ctx, []byte("tea"))
		last = string(item.Value)
		return err == nil && last == fmt.Sprint(counters)
	}, 2*time.Minute, 100*time.Millisecond, "%d orders were sent", counters)
	time.Sleep(time.Second) // a message that arrives twice would come about now
	item, err := db.Keyspace("sales").Get(ctx, []byte("tea"))
	require.NoError(t, err)
	require.Equal(t, last, string(item.Value))
}

// outlastKills limits a job over so many keys to a rate at which it takes three minutes. finishAmongKills lifts the limit.
func outlastKills(keys int) client.JobOption { return client.JobRate(uint64(keys) / 180) }

// finishAmongKills kills each node in turn while a job is running, and waits for the job to succeed. A soak run goes on
// killing until then. Other runs lift the job's rate limit, and kill one more node while the job runs at full speed.
func finishAmongKills(ctx context.Context, t *testing.T, c *cluster.Cluster, rng *rand.Rand, job *client.Job) client.JobStatus {
	t.Helper()
	status := func() client.JobStatus {
		s, err := job.Status(ctx)
		require.NoError(t, err)
		return s
	}
	kills := 0
	killWithin := func(d time.Duration) {
		time.Sleep(time.Duration(rng.Int64N(int64(d))))
		n := c.Nodes()[kills%len(c.Nodes())]
		require.NoError(t, n.Kill())
		require.NoError(t, n.Start(ctx))
		kills++
	}
	for range c.Nodes() {
		killWithin(time.Second)
	}
	require.Equal(t, client.JobRunning, status().State, "the job ended before all nodes were killed")
	if testflag.Soak() {
		for before := status(); before.State == client.JobRunning; before = status() {
			for range c.Nodes() {
				killWithin(time.Second)
			}
			// A pipeline must recompute the rows of a killed node, which can take longer than the time until the next
			// kill. It has to continue once the kills pause.
			if status().Visited == before.Visited {
				require.NoError(t, check.Poll(ctx, 3*time.Minute, func() (bool, error) {
					s := status()
					return s.State != client.JobRunning || s.Visited > before.Visited+s.Total/10, nil
				}), "the job does not continue after the kills")
			}
		}
	} else {
		require.NoError(t, check.Poll(ctx, time.Minute, func() (bool, error) { return status().Visited > 0, nil }))
		require.NoError(t, job.SetRate(ctx, 0))
		killWithin(20 * time.Millisecond)
	}
	require.NoError(t, job.Wait(ctx))
	t.Logf("job %s: %d kills", job.ID(), kills)
	return status()
}
