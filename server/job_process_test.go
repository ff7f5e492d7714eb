//go:build integration

package server

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestJobOutlivesEachNode adds 1 to many counters, while three processes are killed in turn. In the end each counter is
// exactly 1.
func TestJobOutlivesEachNode(t *testing.T) {
	t.Parallel()
	const timeout = 3 * testTimeout
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	nodes, db := startProcesses(t, t.TempDir(), version.Records)
	require.NoError(t, db.CreateKeyspace(ctx, "counters", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("n/1000"), []byte("n/2000")}}))
	ks := db.Keyspace("counters")
	const counters = 6000
	const rate = counters / uint64(timeout/time.Second) // the job can't end before the kills have
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	for i := range counters {
		require.NoError(t, w.Put(fmt.Appendf(nil, "n/%04d", i), []byte("0")))
	}
	require.NoError(t, w.Close())

	var job *client.Job
	eventually(t, "the job begins", func() bool {
		var err error
		job, err = client.NewFunc[int, int]("add").Apply(ctx, ks.All(), 1, client.JobID("add"), client.JobRate(rate))
		return err == nil
	})
	kills := testflag.Size(3, 9)
	for i := range kills {
		s, err := job.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, client.JobRunning, s.State, "after %d of %d kills: %v", i, kills, s.Err)
		nodes[i%3].kill()
		time.Sleep(500 * time.Millisecond) // the others go on without it
		nodes[i%3].start(version.Records, "")
		awaitProcesses(t, db, "the node is back", threeHealthy)
	}
	require.NoError(t, job.SetRate(ctx, 0))
	require.NoError(t, job.Wait(ctx))
	s, err := job.Status(ctx)
	require.NoError(t, err)
	require.EqualValues(t, counters, s.Changed)
	for item, err := range ks.Scan(ctx, ks.All()) {
		require.NoError(t, err)
		require.Equal(t, "1", string(item.Value), "%s", item.Key)
	}
}
