//go:build integration || long

package engine_test

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/enginetest"
)

// Unguarded, each of these reads succeeds with outdated versions, or panics.
func TestNoReadSucceedsOverAFlippedBit(t *testing.T) {
	t.Parallel()
	s, rng := newTwoTables(t), rand.New(rand.NewSource(1))
	for i := range testflag.Size(80, 200) {
		block := s.blocks[rng.Intn(len(s.blocks))]
		bit := 8*block.start + rng.Intn(8*(block.trailer-block.start))
		if i < 32 {
			bit = 8*(block.trailer-4) + i // the number of records, which Badger uses before it compares the checksum
		}
		damage := s.whileFlipped(t, bit, readsOfTwoTables[i%len(readsOfTwoTables)])
		require.EqualValues(t, block.start, damage.Offset)
	}
	_ = s.whileFlipped(t, 8*s.blocks[1].start, func(e *engine.Badger) error { _, _, err := e.CountRaw(keys.Span{}); return err })
}

// Badger's gets return outdated versions over damage to a block's trailer, the index or its Bloom filter.
func TestNoReadIsWrongOverDamage(t *testing.T) {
	t.Parallel()
	sweepReads(t, 25)
}

// Each compaction runs in a process of its own, because one that meets damage never ends, or makes Badger crash.
func TestNoCompactionIsWrongOverDamage(t *testing.T) {
	t.Parallel()
	text := os.Getenv(compactionCaseVariable)
	if text == "" {
		sweepCompactions(t, 1)
		return
	}
	var c compactionCase
	require.NoError(t, json.Unmarshal([]byte(text), &c))
	o := smallBadger(filepath.Dir(c.Table))
	o.SkipVerify, o.Tuning.TableBytes = true, 8<<10
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	damage := sync.OnceFunc(func() { c.Damage.write(t, c.Table) })
	engine.AfterEachTable(e, damage)
	if !c.During {
		damage()
	}
	if err := e.Reclaim(); err != nil {
		require.ErrorIs(t, err, engine.ErrCorrupt)
	} else {
		require.NoFileExists(t, c.Table)
	}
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

func TestMemoryModel(t *testing.T) {
	t.Parallel()
	e := engine.NewMemory(engine.Limits{})
	enginetest.Model(t, e, func(t *testing.T, e engine.Engine) engine.Engine {
		require.NoError(t, e.Close())
		return e
	}, enginetest.ModelOptions{Steps: 3000})
}
