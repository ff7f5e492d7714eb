//go:build integration

package check

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
)

// Watchers and snapshots return to earlier timestamps while the other workloads are still being set up, which can take
// longer than the retention window.
func TestALoadKnowsTheRetentionWindowFromItsStart(t *testing.T) {
	c := clustertest.New(t, cluster.Options{Args: []string{"--retention", "30s"}}, false)
	require.NoError(t, c.Start(t.Context(), 1))
	l, err := Start(t.Context(), c, 1, time.Second)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	require.Equal(t, 30*time.Second, l.retention)
}
