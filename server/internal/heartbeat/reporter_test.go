package heartbeat

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// TestChangeDetector: the replicas are compared after each rise of the counter, and once more, because the store may
// raise it before the change is visible. They are not compared while the counter stands still.
func TestChangeDetector(t *testing.T) {
	var changes, looks uint64
	leads := false
	n := changeDetector{
		changes: func() uint64 { return changes },
		ranges: func() []raftstore.RangeInfo {
			looks++
			return []raftstore.RangeInfo{{Descriptor: &topology.Descriptor{ID: 7}, Leaseholder: leads}}
		},
	}
	n.snapshot()
	require.False(t, n.changed(), "the counter may have risen before the change was visible in the report")
	looks = 0
	require.False(t, n.changed())
	require.False(t, n.changed())
	require.Zero(t, looks, "nothing changed")

	changes++
	require.False(t, n.changed(), "counted and not visible yet")
	leads = true
	require.True(t, n.changed(), "visible without another rise of the counter")
	require.EqualValues(t, 2, looks)

	n.snapshot()
	require.False(t, n.changed(), "it was reported")

	n.changes = nil // it may change at any time
	leads = false
	require.True(t, n.changed())
	require.True(t, n.changed())
}
