package engine_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/raftstore/engine"
)

func eachCodec(t *testing.T, test func(*testing.T, engine.Compression)) {
	for _, codec := range allCodecs {
		t.Run(string(codec), func(t *testing.T) {
			t.Parallel()
			test(t, codec)
		})
	}
}

func openWithCodec(t *testing.T, dir string, codec engine.Compression) *engine.Badger {
	t.Helper()
	o := smallBadger(dir)
	o.Compression = codec
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	return e
}

func TestCodecsMixAndCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	const size = engine.MaxValueLen
	dir, value := t.TempDir(), strings.Repeat("v", size)
	for _, codec := range allCodecs {
		e := openWithCodec(t, dir, codec)
		apply(t, e, e.MaxSeq()+1, put(string(codec), value))
		apply(t, e, e.MaxSeq()+1, put("dead", ""))
		require.NoError(t, e.Close())
	}
	requireValues := func(e *engine.Badger) {
		require.NoError(t, e.Verify())
		for _, codec := range allCodecs {
			got, _, _, err := e.Get([]byte(codec), e.MaxSeq())
			require.NoError(t, err)
			require.True(t, string(got) == value)
		}
	}
	e := openWithCodec(t, dir, engine.Zstd)
	requireValues(e)
	require.InEpsilon(t, size, e.TableBytes(), 0.1)
	require.InEpsilon(t, 2*size, engine.UncompressedSize(e)-e.Size(), 0.1)
	room := e.CompactionRoom()
	require.NoError(t, e.Close())

	e = openSmall(t, dir)
	require.InEpsilon(t, 2*size, e.CompactionRoom()-room, 0.1, "the next compaction expands the tables")
	_, err := e.Rewrite()
	require.NoError(t, err)
	requireValues(e)
	require.InEpsilon(t, 3*size, e.TableBytes(), 0.1)
	require.NoError(t, e.Close())
}

func TestScrubAndOpenFindDamageWithEachCodec(t *testing.T) {
	t.Parallel()
	eachCodec(t, func(t *testing.T, codec engine.Compression) {
		s := compressedTwoTables(t, codec)
		last := s.blocks[len(s.blocks)-1]
		o := smallBadger(s.dir)
		o.SkipVerify = true
		for _, at := range []int{last.start, (last.start + last.end) / 2, last.end - 1} {
			require.EqualValues(t, last.start, s.whileFlipped(t, 8*at+2, func(e *engine.Badger) error { return e.Scrub(t) }).Offset)
			flipBit(t, s.newer, 8*at+2)
			requireRefused(t, o, s.newer)
			flipBit(t, s.newer, 8*at+2)
		}
	})
}

// Badger alone allocates the 4 GiB that the block states. The test is not parallel, because it counts all allocations.
func TestADamagedLengthAllocatesNothing(t *testing.T) {
	s := newTwoLevels(t, engine.Snappy)
	o := smallBadger(s.dir)
	o.SkipVerify = true
	patch{s.blocks[0].start, []byte{0xff, 0xff, 0xff, 0xff, 0x0f}}.write(t, s.newer)
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.ErrorIs(t, e.Reclaim(), engine.ErrCorrupt)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<30))
	require.ErrorContains(t, e.Err(), s.newer)
}

// Badger alone builds five tables at once, and with zstd each has a fifth of all data. The test is not parallel, because it
// counts the builders of the process.
func TestCompactionsOfDenseDataKeepToTheirMemory(t *testing.T) {
	o := smallBadger(t.TempDir())
	o.Tuning = engine.Tuning{TableBytes: 64 << 10, Level0Tables: 50}
	value := string(make([]byte, 8<<10))
	for _, o.Compression = range []engine.Compression{engine.Snappy, engine.Zstd} {
		e, err := engine.OpenBadger(o)
		require.NoError(t, err)
		for i := range 2000 {
			apply(t, e, e.MaxSeq()+1, put(fmt.Sprint(i, o.Compression), value))
		}
		require.NoError(t, e.Close())
		e, err = engine.OpenBadger(o)
		require.NoError(t, err)
		others := builderGoroutines()
		engine.AfterEachTable(e, func() {
			// The previous table may not have ended its goroutines yet.
			assert.LessOrEqual(t, builderGoroutines()-others, 2*2*runtime.NumCPU())
		})
		_, err = e.Rewrite()
		require.NoError(t, err)
		require.Less(t, e.LargestUncompressedTable(), 22*o.Tuning.TableBytes+int64(6*runtime.NumCPU()*len(value)))
		require.NoError(t, e.Close())
	}
}

// builderGoroutines counts the goroutines that compress blocks. A builder has two for each core.
func builderGoroutines() int {
	stacks := make([]byte, 4<<20)
	return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "table.NewTableBuilder in goroutine")
}
