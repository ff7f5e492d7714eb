// Package clustertest runs clusters of real processes in tests (bench/cluster). It builds the binary from this module,
// cleans up with the test, and keeps the logs and data of a failed test. NewDisk provides a disk that can lose power.
package clustertest

import (
	"os"
	"runtime"
	"testing"

	"github.com/locuskv/locus/bench/cluster"
)

// New creates a cluster without nodes. If the options name no binary, it uses the one of Binary. The test's cleanup
// kills the nodes and fails the test if one had ended unexpectedly. It removes the directory, unless the test failed or
// keep is true: then it logs where the directory is.
func New(t testing.TB, o cluster.Options, keep bool) *cluster.Cluster {
	t.Helper()
	if o.Binary == "" {
		o.Binary = Binary(t)
	}
	c, err := cluster.Make(o)
	check(t, err)
	t.Cleanup(func() { clean(t, c, keep) })
	return c
}

// clean kills the running nodes and reports.
func clean(t testing.TB, c *cluster.Cluster, keep bool) {
	if err := c.Close(); err != nil {
		t.Errorf("killing the nodes: %v", err)
	}
	for _, what := range c.Crashes() {
		t.Errorf("a node ended by itself: %s", what)
	}
	if t.Failed() {
		for _, n := range c.Nodes() {
			t.Logf("the end of %s:\n%s", n.Log(), n.LastLines(20))
		}
	}
	if t.Failed() || keep {
		t.Logf("logs and data are kept in %s", c.Dir())
		return
	}
	if err := os.RemoveAll(c.Dir()); err != nil {
		t.Errorf("removing the cluster's directory: %v", err)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// AtOnce returns how many clusters the tests of a package should run at a time: one for each core, up to a limit. More
// clusters finish no sooner. They also starve the package that "go test" runs beside them, because the kernel gives
// each node process as much CPU time as that whole package.
func AtOnce(limit int) int { return min(limit, runtime.GOMAXPROCS(0)) }
