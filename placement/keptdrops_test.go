package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// A node may acknowledge writes until it learns of a drop, so the drop's timestamp is the clock of the last confirmation.
func TestO22TheNextDriverDatesADrop(t *testing.T) {
	b := newHoldBench(t)
	position := &locuspb.AdvanceBackupRequest{Name: "b", Timestamp: b.clock, DurationMs: time.Hour.Milliseconds()}
	b.AdvanceBackup(position, hlc.Timestamp(b.clock), func(err error) { require.NoError(t, err) })
	droppedAt := func() uint64 {
		list, err := b.KeyspacePage(&locuspb.ListKeyspacesRequest{Paged: true, Dropped: true})
		require.NoError(t, err)
		require.Len(t, list.Keyspaces, 1)
		return list.Keyspaces[0].DroppedAt
	}
	b.drop("a")
	b = b.next()
	for _, store := range []uint64{1, 2, 3, 1, 2, 3} {
		require.Equal(t, uint64(dropPending), droppedAt())
		require.Empty(t, b.core.deletion.waiting)
		b.take(store)
	}
	confirmed := b.clock
	b = b.next()
	require.Equal(t, confirmed, droppedAt())
	require.Len(t, b.core.deletion.waiting, 1)
}
