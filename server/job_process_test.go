package server

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testflag"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/udf"
)

// addToKey adds a number to its key.
var addToKey = udf.ReadWrite("add", func(_ context.Context, tx udf.Tx, by int) (int, error) {
	value, _, err := tx.Get(tx.Call().Key)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(string(value))
	if err != nil {
		return 0, err
	}
	return n + by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(n+by)))
})

// TestJobOutlivesEachNode adds 1 to many counters, while three processes are killed in turn. In the end each counter is
// exactly 1.
func TestJobOutlivesEachNode(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("many starts of three processes")
	}
	const timeout = 3 * testTimeout
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	base := t.TempDir()
	var nodes []*processNode
	for i := range 3 {
		n := &processNode{t: t, cluster: &nodes, p: testProcess{Data: filepath.Join(base, fmt.Sprint("n", i+1)), Listen: anyPort}}
		nodes = append(nodes, n)
		t.Cleanup(n.kill)
		n.start(version.Records, "")
	}
	db, err := client.Open(ctx, client.Options{Addrs: []string{nodes[0].p.Listen, nodes[1].p.Listen, nodes[2].p.Listen}, Timeout: testTimeout})
	require.NoError(t, err)
	defer db.Close()
	healthy := func() bool {
		s, err := db.Status(ctx)
		return err == nil && s.LocalView == nil && s.LiveNodes == 3 && s.WantedReplicas == 3 && s.UnderReplicated+s.Unavailable == 0
	}
	eventually(t, "three replicas", healthy)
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
		eventually(t, "the node is back", healthy)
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
