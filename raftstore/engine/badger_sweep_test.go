package engine_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

const sector = 512

// patch replaces bytes of a file in place, so that a mapping of it changes too.
type patch struct {
	At    int
	Bytes []byte
}

func (p patch) String() string {
	return fmt.Sprintf("%d bytes %.4x at %d", len(p.Bytes), p.Bytes, p.At)
}

func (p patch) write(t *testing.T, path string) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(p.Bytes, int64(p.At))
	require.NoError(t, errors.Join(err, f.Close()))
}

// damages returns up to n patches of each kind for the newer table, and a patch that repairs it.
func (s *twoTables) damages(t *testing.T, n int) (sample []patch, repair patch) {
	intact, err := os.ReadFile(s.newer)
	require.NoError(t, err)
	flips := func(from, to, step int) (kind []patch) {
		for bit := 8 * from; bit < 8*to; bit += step {
			kind = append(kind, patch{bit / 8, []byte{intact[bit/8] ^ 1<<(bit%8)}})
		}
		return kind
	}
	zeros := func(from, length, step int) (kind []patch) {
		for at := from; at < s.size; at += step {
			kind = append(kind, patch{at, make([]byte, min(length, s.size-at))})
		}
		return kind
	}
	var headers, trailers []patch
	for _, b := range s.blocks {
		headers = append(headers, flips(b.start, b.start+10, 1)...)
		trailers = append(trailers, flips(b.trailer-4, b.end, 1)...)
	}
	const root, footer = 64, 14
	rng := rand.New(rand.NewSource(4))
	for _, kind := range [][]patch{
		flips(0, s.index, 1001), trailers,
		flips(s.index, s.index+root, 1), flips(s.index+root, s.size-footer, 1), flips(s.size-footer, s.size, 1),
		zeros(0, sector, sector), zeros(s.index-sector, sector, 7), // in a larger index, a sector may begin anywhere
		zeros(s.index, 16, 4), headers,
	} {
		for _, i := range rng.Perm(len(kind))[:min(n, len(kind))] {
			sample = append(sample, kind[i])
		}
	}
	return sample, patch{0, intact}
}

func sweepReads(t *testing.T, n int) {
	eachCodec(t, func(t *testing.T, codec engine.Compression) { sweepReadsOf(t, codec, n) })
}

func sweepReadsOf(t *testing.T, codec engine.Compression, n int) {
	if codec.Enabled() {
		n = min(n, 100) // most patches concern the index, which is the same with every codec
	}
	s := compressedTwoTables(t, codec)
	e := openSmall(t, s.dir)
	require.NoError(t, readsOfTwoTables[0](e)) // so that the damage comes after the filter's first use
	damages, repair := s.damages(t, n)
	for _, damage := range damages {
		damage.write(t, s.newer)
		for i, read := range readsOfTwoTables {
			if err := read(e); err != nil {
				assert.ErrorIs(t, err, engine.ErrCorrupt, "read %d, %v", i, damage)
				e.ForgetDamage()
			}
		}
		assert.Zero(t, e.ExcessVersions(1))
		repair.write(t, s.newer)
	}
	t.Log(len(damages), "patches")
	require.ErrorIs(t, e.Close(), engine.ErrCorrupt)
}

func TestTheFirstGetVerifiesTheIndex(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	require.EqualValues(t, s.index, s.whileFlipped(t, 8*(s.index+100), readsOfTwoTables[0]).Offset)
}

// An iterator may rest in a block for long, as that of a snapshot does.
func TestAnIteratorKeepsTheBlockThatItVerified(t *testing.T) {
	t.Parallel()
	for reverse, key := range map[bool]int{false: 2, true: twoTablesKeys - 3} {
		s := newTwoTables(t)
		content, err := os.ReadFile(s.newer)
		require.NoError(t, err)
		damage := patch{bytes.Index(content, []byte(twoTablesValue(key, 2))), []byte("9")}
		e := openSmall(t, s.dir)
		assert.NoError(t, walkTwoTables(e, reverse, func(it engine.Iterator) {
			damage.write(t, s.newer)
			it.Next()
		}))
		require.NoError(t, e.Close())
	}
}

// compactionCase is damage before a compaction begins, or after its first table.
type compactionCase struct {
	Table  string
	Damage patch
	During bool
}

const compactionCaseVariable = "LOCUS_TEST_COMPACTION"

// newTwoLevels has the older version in the last level, in enough tables that a compaction has several parts.
func newTwoLevels(t *testing.T, codec engine.Compression) *twoTables {
	o := smallBadger(t.TempDir())
	e := openSmall(t, o.Dir)
	fillTwoTables(t, e, 1)
	require.NoError(t, e.Close())
	o.Tuning = engine.Tuning{Level0Tables: 1, TableBytes: 8 << 10}
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return e.Compacted(t, 1) }, time.Minute, 10*time.Millisecond)
	require.NoError(t, e.Close())
	e = openWithCodec(t, o.Dir, codec)
	fillTwoTables(t, e, 2)
	require.NoError(t, e.Close())
	return describeTables(t, o.Dir)
}

func sweepCompactions(t *testing.T, n int) {
	eachCodec(t, func(t *testing.T, codec engine.Compression) { sweepCompactionsOf(t, codec, n) })
}

func sweepCompactionsOf(t *testing.T, codec engine.Compression, n int) {
	if codec.Enabled() {
		n = min(n, 2)
	}
	s := newTwoLevels(t, codec)
	damages, repair := s.damages(t, n)
	skipped := patch{s.blocks[len(s.blocks)-1].end - 4, []byte{1}}         // Badger does not compare this block's checksum
	huge := patch{s.blocks[2].start, []byte{0xff, 0xff, 0xff, 0xff, 0x0f}} // a Snappy block of 4 GiB
	for _, damage := range append(damages, skipped, huge, patch{}) {
		for _, during := range []bool{false, true} {
			dir := copyDir(t, s.dir)
			c := compactionCase{filepath.Join(dir, filepath.Base(s.newer)), damage, during}
			text, err := json.Marshal(c)
			require.NoError(t, err)
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestNoCompactionIsWrongOverDamage$")
			child.Env = append(os.Environ(), compactionCaseVariable+"="+string(text))
			if out, err := child.CombinedOutput(); err != nil {
				require.Regexp(t, `badger/v4/table\.|Assert failed`, string(out), "%+v", c)
				require.False(t, codec.Enabled() && damage.At+len(damage.Bytes) <= s.index, "Badger read a damaged block: %s", out)
				t.Logf("Badger ended the process: %v", damage)
			}
			if _, err := os.Stat(c.Table); err == nil {
				require.NotEmpty(t, damage.Bytes, "an intact table is compacted")
				repair.write(t, c.Table)
			}
			require.NoError(t, os.RemoveAll(filepath.Join(dir, "DAMAGED")))
			e := openSmall(t, dir)
			assert.NoError(t, walkTwoTables(e, false, engine.Iterator.Next), "%+v", c)
			require.NoError(t, errors.Join(e.Close(), os.RemoveAll(dir)))
		}
	}
}

// Badger alone opens many of these directories, and deletes the newer table.
func TestOpenNamesAManifestThatLostItsEnd(t *testing.T) {
	t.Parallel()
	s := newTwoTables(t)
	path, intact := filepath.Join(s.dir, "MANIFEST"), readManifest(t, s.dir)
	for at := 8; at < len(intact); at++ { // after the header
		for _, end := range [][]byte{make([]byte, len(intact)-at), nil} {
			require.NoError(t, os.WriteFile(path, append(intact[:at:at], end...), 0o600))
			requireRefused(t, smallBadger(s.dir), path)
		}
	}
	require.NoError(t, os.WriteFile(path, append(intact, make([]byte, 20)...), 0o600)) // a torn write
	e := openSmall(t, s.dir)
	require.NoError(t, readsOfTwoTables[0](e))
	require.NoError(t, e.Close())
}

// The record is younger than the last Sync, but its table has writes from before.
func TestAZeroedRecordOfTheLatestFlushIsNoticed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e := openSmall(t, dir)
	apply(t, e, 1, put("synced", "value"))
	require.NoError(t, e.Sync())
	synced := len(readManifest(t, dir))
	for seq := ids.Seq(2); seq <= 60; seq++ {
		apply(t, e, seq, put(fmt.Sprint(seq), string(make([]byte, 100<<10))))
	}
	require.Eventually(t, func() bool { flushed, _ := e.Flushed(2); return flushed }, time.Minute, 10*time.Millisecond)
	patch{synced, make([]byte, len(readManifest(t, dir))-synced)}.write(t, filepath.Join(dir, "MANIFEST"))
	requireRefused(t, smallBadger(copyDir(t, dir)), "MANIFEST")
	require.ErrorIs(t, e.Sync(), engine.ErrCorrupt)
	require.ErrorIs(t, e.CloseFailed(t), engine.ErrCorrupt)
}

// Reads rely on the value log being empty.
func TestTheLargestValueStaysInItsTable(t *testing.T) {
	t.Parallel()
	dir, value := t.TempDir(), bytes.Repeat([]byte("v"), engine.MaxValueLen)
	e := openSmall(t, dir) // the smallest memtable has the lowest threshold
	apply(t, e, 1, put("a", string(value)))
	apply(t, e, 2, put("b", "another block"))
	require.NoError(t, e.Close())
	e = openSmall(t, dir)
	got, _, _, err := e.Get([]byte("a"), 2)
	require.NoError(t, err)
	require.Len(t, contents(t, e, 2), 2) // reuses the buffers
	require.True(t, bytes.Equal(value, got))
	require.NoError(t, e.Close())
}
