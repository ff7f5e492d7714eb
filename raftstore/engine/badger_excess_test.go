package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// Rule C18: the excess leaves as many of a key's newest versions as fit the limit, before and after Badger has put them all
// into one table. Small records beside them, which have many more blocks, do not hide them.
func TestC18ExcessVersions(t *testing.T) {
	t.Parallel()
	for _, codec := range []Compression{NoCompression, Snappy, Zstd} {
		t.Run(string(codec), func(t *testing.T) { testExcessVersions(t, codec) })
	}
}

func testExcessVersions(t *testing.T, codec Compression) {
	t.Parallel()
	const limit, valueBytes = 8 << 20, 64 << 10
	e, err := OpenBadger(BadgerOptions{
		Dir: t.TempDir(), MemTableBytes: 4 << 20, MinBatchBytes: 512 << 10, Tuning: Tuning{TableBytes: 256 << 10, Level0Tables: 20, KeyBytes: limit},
		Compression: codec,
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	overwrite := func(bytes int) {
		for range bytes / valueBytes {
			ops := []Op{{Key: treeKey(0), Value: make([]byte, valueBytes)}}
			for i := range 32 {
				ops = append(ops, Op{Key: treeKey(int(e.MaxSeq())*32 + i + 1), Value: make([]byte, 1000)})
			}
			require.NoError(t, e.Apply([]Batch{{Seq: e.MaxSeq() + 1, Ops: ops}}))
		}
		e.SetDiscard(max(1, ids.Seq(e.discard.Load())))
		require.NoError(t, e.flush(t.Context()))
	}
	overwrite(limit * 3 / 4)
	require.Zero(t, e.ExcessVersions(1))

	overwrite(limit * 3 / 4)
	require.InEpsilon(t, uint64(e.MaxSeq()/3), uint64(e.ExcessVersions(1)), 0.1, "in level 0")
	rewrite(t, e)
	require.InEpsilon(t, uint64(e.MaxSeq()/3), uint64(e.ExcessVersions(1)), 0.1, "in one table")
	require.Zero(t, e.ExcessVersions(2))
	overwrite(limit)
	rewrite(t, e)
	require.InEpsilon(t, uint64(e.MaxSeq()/5), uint64(e.ExcessVersions(2)), 0.1, "beyond a multiple of the limit")

	e.SetDiscard(e.MaxSeq() * 3 / 4)
	overwrite(valueBytes)
	rewrite(t, e)
	require.Zero(t, e.ExcessVersions(1))
}
