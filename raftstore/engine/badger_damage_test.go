package engine_test

import (
	"encoding/binary"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// flipBit changes a file in place, so that a mapping of it changes too.
func flipBit(t *testing.T, path string, bit int) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], int64(bit/8))
	require.NoError(t, err)
	b[0] ^= 1 << (bit % 8)
	_, err = f.WriteAt(b[:], int64(bit/8))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// twoTables is a closed engine whose keys each have version 1 in one table and version 2 in another. A read that skips a
// block of the newer table finds the outdated version.
type twoTables struct {
	dir, newer string
	size       int         // of the newer table, like the following
	index      int         // offset of the index
	blocks     []blockSpan // several
}

// blockSpan has the offsets of a block. The checksum covers start to trailer, and lies behind that with its length.
type blockSpan struct{ start, trailer, end int }

const twoTablesKeys = 400

func twoTablesKey(i int) string { return fmt.Sprintf("k%03d", i) }

func twoTablesValue(i int, seq ids.Seq) string { return fmt.Sprintf("%050d%050d", i, seq) }

func newTwoTables(t *testing.T) *twoTables { return compressedTwoTables(t, engine.NoCompression) }

func compressedTwoTables(t *testing.T, codec engine.Compression) *twoTables {
	return writeTwoTables(t, codec, func(e *engine.Badger, seq ids.Seq) { fillTwoTables(t, e, seq) })
}

func fillTwoTables(t *testing.T, e *engine.Badger, seq ids.Seq) {
	var ops []engine.Op
	for i := range twoTablesKeys {
		ops = append(ops, put(twoTablesKey(i), twoTablesValue(i, seq)))
	}
	apply(t, e, seq, ops...)
}

// writeTwoTables calls fill for the contents of tables 1 and 2.
func writeTwoTables(t *testing.T, codec engine.Compression, fill func(e *engine.Badger, table ids.Seq)) *twoTables {
	dir := t.TempDir()
	for table := ids.Seq(1); table <= 2; table++ {
		e := openWithCodec(t, dir, codec)
		fill(e, table)
		require.NoError(t, e.Close())
	}
	return describeTables(t, dir)
}

// describeTables finds the parts of the newest table.
func describeTables(t *testing.T, dir string) *twoTables {
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	require.NoError(t, err)
	s := &twoTables{dir: dir, newer: slices.Max(tables)}
	b, err := os.ReadFile(s.newer)
	require.NoError(t, err)
	before := func(end int) int { return end - 4 - int(binary.BigEndian.Uint32(b[end-4:])) }
	s.size, s.index = len(b), before(before(len(b)))
	index := fb.GetRootAsTableIndex(b[s.index:], 0)
	for i := range index.OffsetsLength() {
		var o fb.BlockOffset
		index.Offsets(&o, i)
		end := int(o.Offset() + o.Len())
		trailer := end - 10 // roughly, in a compressed block
		if b[o.Offset()] == 0 {
			trailer = before(end)
		}
		s.blocks = append(s.blocks, blockSpan{int(o.Offset()), trailer, end})
	}
	return s
}

// whileFlipped flips a bit under an open engine. find must report that, the engine must stop, and it must stay closed
// even when the bit is right again.
func (s *twoTables) whileFlipped(t *testing.T, bit int, find func(*engine.Badger) error) *engine.DamageError {
	e := openSmall(t, s.dir)
	idle := e.NewIterator(engine.IterOptions{Seq: 2})
	flipBit(t, s.newer, bit)
	var damage *engine.DamageError
	require.ErrorAs(t, find(e), &damage, "bit %d", bit)
	require.Equal(t, s.newer, damage.File)
	flipBit(t, s.newer, bit)

	<-e.Failed()
	idle.Next()
	require.False(t, idle.Valid())
	require.ErrorIs(t, idle.Err(), engine.ErrCorrupt)
	idle.Close()
	_, _, _, err := e.Get([]byte("other"), 2)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorIs(t, e.Apply([]engine.Batch{{Seq: 3, Ops: []engine.Op{put("a", "")}}}), engine.ErrCorrupt)
	require.ErrorIs(t, e.Sync(), engine.ErrCorrupt)
	require.ErrorIs(t, e.Close(), engine.ErrCorrupt)
	requireRefused(t, smallBadger(s.dir), s.newer)
	require.NoError(t, os.Remove(filepath.Join(s.dir, "DAMAGED")))
	return damage
}

func requireRefused(t *testing.T, o engine.BadgerOptions, file string) {
	t.Helper()
	_, err := engine.OpenBadger(o)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, filepath.Base(file))
}

// readsOfTwoTables read everything in different ways. A wrong record is an error that is no *engine.DamageError.
var readsOfTwoTables = []func(*engine.Badger) error{
	func(e *engine.Badger) error {
		for i := range twoTablesKeys {
			if v, _, _, err := e.Get([]byte(twoTablesKey(i)), 2); err != nil {
				return err
			} else if string(v) != twoTablesValue(i, 2) {
				return fmt.Errorf("get of key %d: %q", i, v)
			}
		}
		return nil
	},
	func(e *engine.Badger) error { return walkTwoTables(e, false, engine.Iterator.Next) },
	func(e *engine.Badger) error { return walkTwoTables(e, true, engine.Iterator.Next) },
	func(e *engine.Badger) error {
		return walkTwoTables(e, false, func(it engine.Iterator) { it.Seek(keys.Next(it.Key())) })
	},
	func(e *engine.Badger) (wrong error) {
		n := 0
		err := e.Versions(keys.Span{}, 0, 2, func(r engine.Record) bool {
			if string(r.Value) != twoTablesValue(n/2, ids.Seq(2-n%2)) {
				wrong = fmt.Errorf("version number %d: %q", n, r.Value)
			}
			n++
			return true
		})
		if wrong != nil {
			return wrong
		}
		return err
	},
	func(e *engine.Badger) error {
		return walkTwoTables(e, true, func(it engine.Iterator) { it.Seek(it.Key()) })
	},
}

func walkTwoTables(e *engine.Badger, reverse bool, move func(engine.Iterator)) error {
	it := e.NewIterator(engine.IterOptions{Seq: 2, Reverse: reverse})
	defer it.Close()
	i, step := 0, 1
	if reverse {
		i, step = twoTablesKeys-1, -1
	}
	for ; it.Valid(); i += step {
		if string(it.Value()) != twoTablesValue(i, 2) {
			return fmt.Errorf("scan at key %d: %q", i, it.Value())
		}
		move(it)
	}
	if it.Err() == nil && 0 <= i && i < twoTablesKeys {
		return fmt.Errorf("the scan ends before key %d", i)
	}
	return it.Err()
}

func TestScrubFindsFlippedBits(t *testing.T) {
	t.Parallel()
	s, rng := newTwoTables(t), rand.New(rand.NewSource(2))
	for _, part := range [][2]int{{0, s.index}, {s.blocks[1].trailer, s.blocks[1].end}, {s.index, s.size}, {s.size - 14, s.size}} {
		for range 10 {
			_ = s.whileFlipped(t, 8*part[0]+rng.Intn(8*(part[1]-part[0])), func(e *engine.Badger) error { return e.Scrub(t) })
		}
	}
	e := openSmall(t, s.dir)
	require.NoError(t, e.Scrub(t))
	require.EqualValues(t, 1, e.ScrubStats().Tables, "the pass resumes at the newer table")
	require.NoError(t, e.Close())
}

func TestDamageStopsOnlyItsOwnEngine(t *testing.T) {
	t.Parallel()
	s, other := newTwoTables(t), openSmall(t, newTwoTables(t).dir)
	open := other.NewIterator(engine.IterOptions{Seq: 2})
	for _, read := range readsOfTwoTables {
		var beside sync.WaitGroup
		var besideErr error
		_ = s.whileFlipped(t, 8*s.blocks[2].start, func(e *engine.Badger) error {
			beside.Go(func() { besideErr = read(other) })
			return read(e)
		})
		beside.Wait()
		require.NoError(t, besideErr)
		open.Next() // on the goroutine that met the damage
		require.True(t, open.Valid())
	}
	open.Close()
	require.True(t, compactAway(t, other, func() bool { return other.Compacted(t, 2) }))
	require.NoError(t, readsOfTwoTables[0](other))
	require.NoError(t, other.Close())
}

// compactAway fills enough memtables for a compaction of level 0, and waits for done. It returns false if the engine
// stops first.
func compactAway(t *testing.T, e *engine.Badger, done func() bool) bool {
	value := strings.Repeat("v", 100<<10)
	for seq := ids.Seq(3); seq < 300 && e.Err() == nil && !done(); seq++ {
		if err := e.Apply([]engine.Batch{{Seq: seq, Ops: []engine.Op{put(fmt.Sprint("k100/", seq), value)}}}); err != nil {
			require.ErrorIs(t, err, engine.ErrCorrupt)
		}
	}
	require.Eventually(t, func() bool { return e.Err() != nil || done() }, time.Minute, 10*time.Millisecond)
	return e.Err() == nil
}

// Unguarded, the compaction drops the rest of the table, and deletes it.
func TestNoCompactionCommitsOverAFlippedBit(t *testing.T) {
	t.Parallel()
	for name, offset := range map[string]func(blockSpan) int{
		"record":  func(b blockSpan) int { return b.start + 100 },
		"trailer": func(b blockSpan) int { return b.end - 4 }, // Badger skips the block without comparing its checksum
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTwoTables(t)
			o := smallBadger(s.dir)
			o.SkipVerify = true // no scrub
			e, err := engine.OpenBadger(o)
			require.NoError(t, err)
			flipBit(t, s.newer, 8*offset(s.blocks[2]))
			require.False(t, compactAway(t, e, func() bool { return e.Compacted(t, 2) }))
			require.ErrorContains(t, e.CloseFailed(t), s.newer)
			require.False(t, e.Compacted(t, 2))
			o.Dir = copyDir(t, s.dir) // the held compaction keeps the directory locked
			requireRefused(t, o, s.newer)
		})
	}
}

// Badger removes tables while they are verified.
func TestVerifyBesideCompactions(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	e := openSmall(t, s.dir)
	require.NoError(t, e.ScrubTable(2, func(int) error {
		if !e.Compacted(t, 2) { // after the first read
			require.True(t, compactAway(t, e, func() bool { _, err := os.Stat(s.newer); return err != nil }))
		}
		return nil
	}))
	require.NoError(t, e.Close())
}

// Badger reads these parts of every table when it opens, and would end the process with a panic for many of the bits.
func TestOpenNamesADamagedTail(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	o := smallBadger(s.dir)
	o.SkipVerify = true // as for a table that is not among the newest
	for _, part := range [][2]int{{s.index - 14, s.index + 40}, {s.size - 16, s.size}} {
		for bit := 8 * part[0]; bit < 8*part[1]; bit += 7 {
			flipBit(t, s.newer, bit)
			requireRefused(t, o, s.newer)
			flipBit(t, s.newer, bit)
		}
	}
}

func TestOpenReadsOnlyTheNewestTables(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	o := engine.BadgerOptions{Dir: s.dir}
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	value := strings.Repeat("v", 256<<10)
	for seq := range ids.Seq(256) {
		apply(t, e, 3+seq, put(fmt.Sprint("z", seq), value))
	}
	require.NoError(t, e.Close())
	flipBit(t, s.newer, 100)
	e, err = engine.OpenBadger(o)
	require.NoError(t, err)
	require.NoError(t, e.Close())

	// Damage that was not located makes the next open read everything.
	marker := filepath.Join(s.dir, "DAMAGED")
	require.NoError(t, os.WriteFile(marker, nil, 0o600))
	requireRefused(t, o, s.newer)
	flipBit(t, s.newer, 100)
	e, err = engine.OpenBadger(o)
	require.NoError(t, err)
	require.NoError(t, e.Close())
	require.NoFileExists(t, marker)
}

// Badger takes a record whose length reaches beyond the end for a torn one, and deletes the tables that it names.
func TestOpenNamesADamagedManifest(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	path := filepath.Join(s.dir, "MANIFEST")
	for bit := 8 * 8; bit < 8*len(readManifest(t, s.dir)); bit++ {
		flipBit(t, path, bit)
		requireRefused(t, smallBadger(s.dir), path)
		flipBit(t, path, bit)
	}
}

// logEnd is the offset behind the last byte of a log that is not 0.
func logEnd(t *testing.T, path string) int {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return len(strings.TrimRight(string(b), "\x00"))
}

// Badger alone opens each of these directories, without the writes behind the bit.
func TestOpenNamesADamagedMemtableLog(t *testing.T) {
	t.Parallel()
	const header, name = 20, "00001.mem"
	dir, rng := t.TempDir(), rand.New(rand.NewSource(3))
	e := openSmall(t, dir)
	for seq := ids.Seq(1); seq <= 10; seq++ {
		apply(t, e, seq, put(fmt.Sprint(seq), "value"), del("gone"))
	}
	require.NoError(t, e.Sync())
	synced := logEnd(t, filepath.Join(dir, name))
	apply(t, e, 11, put("unsynced", "value"))
	killed := copyDir(t, dir)
	require.NoError(t, e.Close())

	log := filepath.Join(killed, name)
	for _, bit := range slices.Concat(rng.Perm(8 * (synced - header))[:100], []int{0, 8*(synced-header) - 1}) {
		flipBit(t, log, 8*header+bit)
		requireRefused(t, smallBadger(killed), log)
		flipBit(t, log, 8*header+bit)
	}
	flipBit(t, log, 8*(synced+10)) // a torn write
	e = openSmall(t, killed)
	require.Len(t, contents(t, e, 11), 10)
	require.NoError(t, e.Close())
}

// The log of a full memtable ends in the middle of a call of Apply, and a later log hides that its end is missing.
func TestOpenNamesTheDamagedLogOfAFullMemtable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e := openSmall(t, dir)
	unflushed := readManifest(t, dir)
	pin := e.NewIterator(engine.IterOptions{}) // keeps the first log after its flush
	var batches []engine.Batch
	for seq := ids.Seq(1); seq <= 60; seq++ {
		batches = append(batches, engine.Batch{Seq: seq, Ops: []engine.Op{put(fmt.Sprint(seq), strings.Repeat("v", 100<<10))}})
	}
	require.NoError(t, e.Apply(batches))
	require.NoError(t, e.Sync())
	require.Eventually(t, func() bool { return len(engine.ManifestTables(t, readManifest(t, dir))) == 1 }, time.Minute, 10*time.Millisecond)
	for _, c := range []struct{ flushed, flipped bool }{{false, false}, {false, true}, {true, true}} {
		killed := copyDir(t, dir)
		log := filepath.Join(killed, "00001.mem")
		if !c.flushed {
			engine.RewindManifest(t, killed, unflushed)
		}
		if c.flipped {
			flipBit(t, log, 8*logEnd(t, log)-1)
		}
		if c.flipped && !c.flushed {
			requireRefused(t, smallBadger(killed), log)
			continue
		}
		reopened := openSmall(t, killed)
		require.Equal(t, len(batches), len(contents(t, reopened, 60)))
		require.NoError(t, reopened.Close())
	}
	emptied := copyDir(t, dir)
	engine.RewindManifest(t, emptied, unflushed)
	require.NoError(t, os.Truncate(filepath.Join(emptied, "00001.mem"), 0))
	requireRefused(t, smallBadger(emptied), filepath.Join(emptied, "00001.mem"))
	pin.Close()
	require.NoError(t, e.Close())
}

// An earlier release leaves SYNCED as it is, and reuses the numbers of logs.
func TestStaleMarksRaiseNoAlarm(t *testing.T) {
	t.Parallel()
	killedAt := func(seq ids.Seq) string {
		dir := t.TempDir()
		e := openSmall(t, dir)
		defer func() { require.NoError(t, e.Close()) }()
		apply(t, e, seq, put("a", "1"))
		require.NoError(t, e.Sync())
		return copyDir(t, dir)
	}
	stale, dir := killedAt(9), killedAt(1)
	require.NoError(t, os.Rename(filepath.Join(stale, "SYNCED"), filepath.Join(dir, "SYNCED")))
	require.NoError(t, openSmall(t, dir).Close())
}
