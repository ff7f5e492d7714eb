//go:build integration

package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
)

func TestUpgradeOfReleasedNodes(t *testing.T) {
	t.Parallel()
	old := spawnIn(t, nil, clustertest.Released(t), nil, "start", "--insecure", "--output", "json", "--listen", "127.0.0.1:0", "--data", t.TempDir())
	env := map[string]string{"LOCUS_ADDR": old.serves(t).Address}
	locus(t, env, "upgrade", "status").fails(t, "upgrade all nodes first")
	locus(t, env, "upgrade", "finish").fails(t, "the cluster runs an earlier release, which does not support cluster versions: upgrade all nodes first")
}

// A node of the released program gives no digest and leads no check, so its ranges are unchecked.
func TestRangeCheckBesideAReleasedNode(t *testing.T) {
	t.Parallel()
	start := func(binary string, more ...string) string {
		args := []string{"start", "--insecure", "--output", "json", "--listen", "127.0.0.1:0", "--data", filepath.Join(clustertest.RoomyDir(t), "data")}
		return spawnIn(t, nil, binary, nil, append(args, more...)...).serves(t).Address
	}
	old := start(clustertest.Released(t))
	env := map[string]string{"LOCUS_ADDR": start("", "--join", old)}
	start("", "--join", old)
	for store, reason := range map[string]string{"1": "the leaseholder can't check it: ", "2": "no digest from s1: "} {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			locus(t, env, "range", "transfer", "2", store)
			got := locus(t, env, "range", "check", "2")
			require.Equal(c, "range 2: unchecked: "+reason+"its node runs an earlier release, which does not compare replicas\n", got.out)
		}, 2*time.Minute, 100*time.Millisecond)
	}
}

// TestExportFromReleasedNodes: data can be saved from nodes of the released version, and written back to them.
func TestExportFromReleasedNodes(t *testing.T) {
	t.Parallel()
	old := spawnIn(t, nil, clustertest.Released(t), nil, "start", "--insecure", "--output", "json", "--listen", "127.0.0.1:0", "--data", t.TempDir())
	env := map[string]string{"LOCUS_ADDR": old.serves(t).Address}
	locus(t, env, "keyspace", "create", "copy")
	locus(t, env, "put", "a", "1").is(t, "")
	locus(t, env, "put", "b", "2", "--ttl", "1h").is(t, "")
	exported := locus(t, env, "export", "-")
	require.Zero(t, exported.code, exported.err)
	imported := locusWith(t, exported.out, env, "import", "-", "-k", "copy")
	require.Zero(t, imported.code, imported.err)
	locus(t, env, "scan", "-k", "copy").is(t, "a\t1\nb\t2\n")
	require.Contains(t, locus(t, env, "get", "b", "-k", "copy", "-o", "json").out, `"expires"`)
}
