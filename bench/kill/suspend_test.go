//go:build integration

package kill

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// The leaseholder's process is stopped, and its clocks do not show the pause. The others acknowledge a put, and their
// messages to it are delayed. No get misses the put, whether it comes with a clock, from Go, or without one, by HTTP.
func TestASuspendedLeaseholderServesNoStaleRead(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs addresses of 127.0.0.0/8")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	o := cluster.Options{Binary: *locus, Links: true, Virtual: true, Args: []string{"--log-level", *level}}
	c := clustertest.New(t, o, *keep)
	require.NoError(t, c.Start(ctx, 3))
	open := func() *client.DB {
		db, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	admin := open()
	reader, writer := open().Keyspace("default"), admin.Keyspace("default")
	key := []byte("k")
	const at = 1
	victim := c.Nodes()[at]
	// A requested transfer keeps balancing from moving the lease. It fails until the victim has a replica.
	require.Eventually(t, func() bool {
		ranges, err := writer.Ranges(ctx)
		isVoter := func(r client.ReplicaInfo) bool { return r.Role == "voter" }
		return err == nil && lists.Count(ranges[0].Replicas, isVoter) == 3 &&
			admin.TransferRange(ctx, ranges[0].ID, client.StoreID(victim.Block().Store)) == nil
	}, time.Minute, 100*time.Millisecond)

	gets := []func() (string, error){
		func() (string, error) {
			record, err := reader.Get(ctx, key)
			return string(record.Value), err
		},
		func() (string, error) { return getByHTTP(ctx, victim, key) },
	}
	_, err := writer.Put(ctx, key, []byte("old"))
	require.NoError(t, err)
	for _, get := range slices.Repeat(gets, 10) {
		value, err := get()
		require.NoError(t, err)
		require.Equal(t, "old", value)
	}

	require.NoError(t, victim.Pause())
	for other := range c.Nodes() {
		c.Links().Set(other, at, cluster.Link{Cut: true})
	}
	_, err = writer.Put(ctx, key, []byte("new"))
	require.NoError(t, err)
	var readers errgroup.Group
	for _, get := range slices.Repeat(gets, 16) {
		readers.Go(func() error {
			value, err := get()
			if err == nil && value != "new" {
				err = fmt.Errorf("a get returned %q after the put was acknowledged", value)
			}
			return err
		})
	}
	time.Sleep(100 * time.Millisecond) // the gets reach its sockets
	require.NoError(t, victim.Resume())
	time.Sleep(time.Second) // the rest of its lease
	c.Links().Heal()
	require.NoError(t, readers.Wait())
}

func getByHTTP(ctx context.Context, n *cluster.Node, key []byte) (string, error) {
	url := fmt.Sprintf("http://%s/v1/kv/default?key=%s", n.Block().HTTP, key)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
