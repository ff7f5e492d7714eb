//go:build integration

package tablemodel

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func TestModelInTheClients(t *testing.T) {
	installed := os.Getenv("LOCUS_CLIENTS")
	if installed == "" {
		testflag.Missing(t, "the directory LOCUS_CLIENTS (see .ci/clients)")
	}
	c, script := startNode(t), filepath.Join(installed, "app", "model.mjs") // Node.js looks for packages beside it
	copyFile(t, "testdata/client.mjs", script)
	for name, command := range map[string][]string{
		"typescript": {"node", script},
		"python":     {filepath.Join(installed, "env/bin/python"), "testdata/client.py"},
	} {
		forSeeds(t, c, name, func(t *testing.T, d *door, _ string, steps []step) {
			var keys []string
			for i, s := range steps {
				keys = append(keys, fmt.Sprint(i))
				d.ask("PUT /v1/kv/default?key="+keys[i], s)
			}
			runProgram(t, c, append(command, keys...)...)
			for i, key := range keys {
				compare(t, steps, i, d.ask("GET /v1/kv/default?key="+key, nil))
			}
		})
	}
}

// forSeeds runs the cases of TestModel. The first table is larger, because a page of the clients has up to 500 records.
func forSeeds(t *testing.T, c *cluster.Cluster, name string, test func(t *testing.T, d *door, keyspace string, steps []step)) {
	for seed, size := *firstSeed, 640; seed < *firstSeed+*seeds; seed, size = seed+1, 0 {
		keyspace := fmt.Sprint(name, seed)
		t.Run(keyspace, func(t *testing.T) {
			test(t, newDoor(t, urlOf(c), new(http.Transport)), keyspace, generate(seed, keyspace, cmp.Or(size, sizeOf(seed))))
		})
	}
}

func startNode(t *testing.T) *cluster.Cluster {
	c := clustertest.New(t, cluster.Options{}, false)
	require.NoError(t, c.Start(t.Context(), 1))
	return c
}

func urlOf(c *cluster.Cluster) string { return "http://" + c.Nodes()[0].Block().HTTP }

func runProgram(t *testing.T, c *cluster.Cluster, command ...string) {
	program := exec.CommandContext(t.Context(), command[0], command[1:]...)
	program.Env = append(cluster.Environment(), "LOCUS_URL="+urlOf(c))
	out, err := program.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func copyFile(t *testing.T, from, to string) {
	text, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(to, text, 0o600))
}
