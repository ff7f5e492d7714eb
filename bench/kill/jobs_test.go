package kill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

// TestJobsAndMessages adds 1 to many counters by a job, and then sends a call from each of as many keys to one counter in
// another keyspace, while one node after another is killed. Every counter must be exact.
func TestJobsAndMessages(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts processes; not with -short")
	}
	counters, lasts := 5_000, 8*time.Second
	if *full {
		counters, lasts = 200_000, 2*time.Minute
	}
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

	slow := client.JobRate(uint64(counters) / uint64(lasts/time.Second))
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

// finishAmongKills waits for the success of a job. Meanwhile it kills each node and the first one again, or with -full one after
// another until the job has ended.
func finishAmongKills(ctx context.Context, t *testing.T, c *cluster.Cluster, rng *rand.Rand, job *client.Job) client.JobStatus {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- job.Wait(ctx) }()
	for kills := 0; ; {
		select {
		case err := <-ended:
			require.NoError(t, err)
			require.GreaterOrEqual(t, kills, 3, "the job ended before all nodes were killed")
			t.Logf("job %s: %d kills", job.ID(), kills)
			status, err := job.Status(ctx)
			require.NoError(t, err)
			return status
		case <-time.After(time.Duration(rng.IntN(1000)) * time.Millisecond):
		}
		if kills == 4 && !*full {
			continue
		}
		n := c.Nodes()[kills%3]
		require.NoError(t, n.Kill())
		require.NoError(t, n.Start(ctx))
		kills++
	}
}
