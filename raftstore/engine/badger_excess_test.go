package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// Rule C18: Badger puts all versions of a key into one table. Discarding the excess brings that back below the limit.
func TestC18ExcessVersions(t *testing.T) {
	t.Parallel()
	const limit, valueBytes = 8 << 20, 64 << 10
	e, err := OpenBadger(BadgerOptions{Dir: t.TempDir(), MemTableBytes: limit / 2, MinBatchBytes: 512 << 10, Tuning: Tuning{TableBytes: 256 << 10}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	overwrite := func(bytes int) {
		for range bytes / valueBytes {
			require.NoError(t, e.Apply([]Batch{{Seq: e.MaxSeq() + 1, Ops: []Op{{Key: treeKey(0), Value: make([]byte, valueBytes)}}}}))
		}
		e.SetDiscard(max(1, ids.Seq(e.discard.Load())))
		rewrite(t, e)
	}
	overwrite(limit * 3 / 4)
	require.Zero(t, e.ExcessVersions())

	overwrite(limit * 3 / 4)
	excess := e.ExcessVersions()
	require.InEpsilon(t, uint64(e.MaxSeq()/2), uint64(excess), 0.05, "the table is half above the limit")

	e.SetDiscard(excess)
	overwrite(valueBytes)
	require.Zero(t, e.ExcessVersions())
}
