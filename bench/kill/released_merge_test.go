//go:build integration

package kill

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
)

// A watch of the second release has cached the routes of ranges that end. Another resumes at a position from before.
func TestReleasedClientsAndMerges(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	released := clustertest.Releases()[1].Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c.SetArgs("--retention", "5s")
	require.NoError(t, c.Start(ctx, 1))
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.CreateKeyspace(ctx, "k", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
	ks := db.Keyspace("k")

	// watch returns when the watch has begun. Its result waits for the end, and returns the lines.
	watch := func(args ...string) func() []string {
		cmd := exec.CommandContext(ctx, released, append([]string{"watch", "--addr", c.Addrs()[0], "-k", "k"}, args...)...)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		cmd.Stderr = cmd.Stdout
		require.NoError(t, cmd.Start())
		lines := bufio.NewScanner(out)
		require.True(t, lines.Scan())
		t.Log(lines.Text())
		return func() (all []string) {
			for lines.Scan() {
				all = append(all, lines.Text())
			}
			require.NoError(t, cmd.Wait(), "%q", all)
			return all
		}
	}
	put := func(keys ...string) {
		for _, key := range keys {
			_, err := ks.Put(ctx, []byte(key), nil)
			require.NoError(t, err)
		}
	}
	position := filepath.Join(t.TempDir(), "position")
	running, stopping := watch("--limit", "4"), watch("--limit", "2", "--position", position)
	put("a1", "z1")
	require.Len(t, stopping(), 2)

	ranges, err := ks.Ranges(ctx)
	require.NoError(t, err)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		_, err := c.Command(ctx, "range", "merge", fmt.Sprint(uint64(ranges[0].ID)))
		require.NoError(t, err)
	}, time.Minute, 500*time.Millisecond)

	resumed := watch("--limit", "2", "--position", position)
	put("a2", "z2")
	after := resumed()
	require.Regexp(t, `"a2".*"z2"`, fmt.Sprint(after))
	require.ElementsMatch(t, after, running()[2:])
}
