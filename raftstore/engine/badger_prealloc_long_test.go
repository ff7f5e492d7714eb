//go:build linux && (integration || long)

package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/raftstore/engine"
)

// TestBadgerOnAFullDisk: the test fills the disk to its last byte while the engine runs. Badger writes through mappings
// of sparse files; without badger_prealloc.go the kernel would end this process with SIGBUS. Deletes continue on the
// space of the reserve. Then the engine stops with an error that says which disk is full. That the node can start again
// is tested by TestFilledByOthers (bench/kill).
func TestBadgerOnAFullDisk(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it writes much, in one goroutine")
	}
	for _, codec := range []engine.Compression{engine.NoCompression, engine.Snappy, engine.Zstd} {
		t.Run(string(codec), func(t *testing.T) { testOnAFullDisk(t, mountTmpfs(t, 256<<20), codec) })
	}
}

// TestCompactionAwaitsRoomForAllTables: a compaction that ran out of space in the middle would keep its inputs and what
// it has written, and the disk would stay full until the next start. So without room it writes nothing.
func TestCompactionAwaitsRoomForAllTables(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, 256<<20)
	o := smallBadger(filepath.Join(disk, "engine"))
	e := openSmall(t, o.Dir)
	last := writeKeys(t, e, 0, 0, 60_000)
	awaitFlushes(t, o.Dir) // a table that arrived after the rewrite would allow a smaller compaction, which fits
	_, err := e.Rewrite()
	require.NoError(t, err)
	// One table in level 0 overlaps all others, so there is a single compaction to do, and Badger does not start it by itself.
	last = writeKeys(t, e, writeKeys(t, e, last, 0, 500), 59_500, 60_000)
	require.NoError(t, e.Close())
	e = openSmall(t, o.Dir)
	defer func() { require.NoError(t, e.Close()) }()
	awaitFlushes(t, o.Dir)
	tables, err := filepath.Glob(filepath.Join(o.Dir, "*.sst"))
	require.NoError(t, err)
	room := int64(256 << 10) // the new tables would just fit, but not the spare space that each one claims
	for _, name := range tables {
		info, err := os.Stat(name)
		require.NoError(t, err)
		room += info.Size()
	}
	other := filepath.Join(disk, "other")
	free, err := vfs.Free(disk)
	require.NoError(t, err)
	f, err := os.Create(other)
	require.NoError(t, err)
	require.NoError(t, vfs.Allocate(f, free-room))
	require.NoError(t, f.Close())

	// The first rewrite starts the compaction, and the second finds it waiting. Neither may wait with it.
	before := lastTable(t, o.Dir)
	for range 2 {
		_, err := e.Rewrite()
		require.NoError(t, err)
	}
	done := make(chan error, 1)
	go func() { done <- e.Reclaim() }()
	select {
	case err := <-done:
		t.Fatalf("compacted without room: %v", err)
	case <-time.After(time.Second):
	}
	require.Equal(t, before, lastTable(t, o.Dir), "no table was written")
	require.NoError(t, os.Remove(other))
	require.NoError(t, <-done)
	require.Greater(t, lastTable(t, o.Dir), before)
	require.Len(t, contents(t, e, last), 60_000)
}

// TestBadgerReclaimEnds: Badger's Flatten runs for as long as new tables are written, and can't be cancelled. Reclaim
// must return at once when it is ended, and Close must wait for one step at most.
func TestBadgerReclaimEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(e *engine.Badger){
		"told": func(e *engine.Badger) { e.EndReclaim() },
		"load": func(*engine.Badger) {},
	} {
		t.Run(name, func(t *testing.T) {
			e, last := tabled(t, smallBadger(t.TempDir()))
			done := make(chan error)
			go func() { done <- e.Reclaim() }()
			end(e)
			for i := 0; ; i++ {
				select {
				case err := <-done:
					require.NoError(t, err)
					require.NoError(t, e.Close())
					return
				default:
				}
				last++
				apply(t, e, last, put(fmt.Sprint("busy", i%10), string(make([]byte, 500<<10))))
			}
		})
	}
}
