package engine_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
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

// TestBadgerLosesNoTable: Badger 4.9.6 goes on when a compaction fails to create one of its tables, and deletes the
// tables that held its records. Without tableWatcher 28,367 of 120,000 keys were lost in this test, without an error.
func TestBadgerLosesNoTable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e, last := tabled(t, engine.WithTableTimeout(smallBadger(dir), time.Second))
	next := lastTable(t, dir) + 1
	for i := range 4 {
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%06d.sst", next+i)), nil, 0o600))
	}
	var failed *engine.BackgroundError
	require.ErrorAs(t, e.Reclaim(), &failed)
	require.ErrorContains(t, failed, "could not be made")
	killed := copyDir(t, dir)
	require.ErrorAs(t, e.CloseFailed(t), &failed)

	e = openSmall(t, killed)
	defer func() { require.NoError(t, e.Close()) }()
	require.NoError(t, e.Reclaim())
	require.Len(t, contents(t, e, last), 120_000)
}

// TestBadgerAloneLosesRecords shows the same fault of Badger with the smallest program, and without the engine. It fails
// when a release of Badger has no such fault: then tableWatcher need not delay compactions. The program is a process of
// its own, because Badger sometimes panics on a goroutine instead.
func TestBadgerAloneLosesRecords(t *testing.T) {
	t.Parallel()
	const child = "LOCUS_TEST_BADGER_ALONE"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		require.Error(t, err, "Badger has lost nothing")
		require.Regexp(t, "of 120000 records are left|panic:", string(out))
		return
	}
	dir := t.TempDir()
	o := badger.DefaultOptions(dir).WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).WithLogger(nil)
	write := func(db *badger.DB, from, to int) {
		b := db.NewWriteBatch()
		for i := from; i < to; i++ {
			require.NoError(t, b.Set(fmt.Appendf(nil, "%08d", i), make([]byte, 200)))
		}
		require.NoError(t, b.Flush())
	}
	db, err := badger.Open(o)
	require.NoError(t, err)
	write(db, 0, 100_000)
	require.NoError(t, db.Flatten(1))
	write(db, 90_000, 120_000)
	require.NoError(t, db.Close())

	db, err = badger.Open(o)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	next := lastTable(t, dir) + 1
	for i := range 4 { // stands for tables that can't be made: no file descriptor is left, or a sync fails
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%06d.sst", next+i)), nil, 0o600))
	}
	require.NoError(t, db.Flatten(1))
	left := 0
	require.NoError(t, db.View(func(tx *badger.Txn) error {
		it := tx.NewIterator(badger.IteratorOptions{})
		defer it.Close()
		for it.Rewind(); it.Valid(); it.Next() {
			left++
		}
		return nil
	}))
	if left < 120_000 {
		t.Fatalf("%d of 120000 records are left", left)
	}
}

// TestALargeTableReleasesItsClaim: Badger keeps all versions of a key in one table, however large that gets. If the
// claim for such a table were never released, its space would be missing until the next start, and after some
// compactions the store would stop for lack of space on an empty disk.
func TestALargeTableReleasesItsClaim(t *testing.T) {
	t.Parallel()
	e := openSmall(t, t.TempDir())
	for seq := range ids.Seq(850) {
		require.NoError(t, e.Apply([]engine.Batch{{Seq: seq + 1, Ops: []engine.Op{put("hot", string(make([]byte, 100<<10)))}}}))
	}
	require.NoError(t, e.Reclaim())
	require.Eventually(t, func() bool { return e.Claims() == 0 }, 20*time.Second, 10*time.Millisecond, "a claim was not released")
	require.NoError(t, e.Close())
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
