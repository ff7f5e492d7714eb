package engine_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// writeKeys writes test keys, and returns the last sequence.
func writeKeys(t testing.TB, e engine.Engine, seq ids.Seq, from, to int) ids.Seq {
	t.Helper()
	const each = 500
	for i := from; i < to; i += each {
		seq++
		b := engine.Batch{Seq: seq}
		for j := i; j < i+each; j++ {
			b.Ops = append(b.Ops, engine.Op{Key: fmt.Appendf(nil, "key/%08d", j), Value: bytes.Repeat([]byte("v"), 200)})
		}
		require.NoError(t, e.Apply([]engine.Batch{b}))
	}
	return seq
}

// lastTable is the highest number of a table file.
func lastTable(t testing.TB, dir string) (last int) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	require.NoError(t, err)
	for _, n := range names {
		id, err := strconv.Atoi(strings.TrimSuffix(filepath.Base(n), ".sst"))
		require.NoError(t, err)
		last = max(last, id)
	}
	return last
}

// tabled returns an engine whose next Reclaim compacts, and its last sequence.
func tabled(t testing.TB, o engine.BadgerOptions) (*engine.Badger, ids.Seq) {
	t.Helper()
	e := openSmall(t, o.Dir)
	last := writeKeys(t, e, 0, 0, 100_000)
	require.NoError(t, e.Reclaim())
	last = writeKeys(t, e, last, 90_000, 120_000)
	require.NoError(t, e.Close())
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	return e, last
}

// Badger hands a memtable to the flush before it reports the rotation. If the table came first, nothing released the claim
// that the rotation made, and its disk space was missing until the next start.
func TestAFlushThatOvertakesItsClaim(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e := openSmall(t, dir)
	engine.ReportRotationsLate(e)
	for seq := range ids.Seq(60) { // one and a half memtables
		require.NoError(t, e.Apply([]engine.Batch{{Seq: seq + 1, Ops: []engine.Op{put("hot", string(make([]byte, 100<<10)))}}}))
	}
	require.Equal(t, 1, lastTable(t, dir))
	require.Zero(t, e.Claims())
	require.NoError(t, e.Close())
}
