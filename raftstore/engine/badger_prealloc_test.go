//go:build linux

package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// mountTmpfs mounts a new file system of the given size for the duration of the test.
func mountTmpfs(t *testing.T, size int64) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("a file system can't be mounted here: %v", err)
	}
	unmountLater(t, dir)
	return dir
}

// unmountLater unmounts lazily when the test ends, because an engine that has failed keeps its files open until the
// process ends.
func unmountLater(t *testing.T, dir string) {
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
}

// awaitFlushes waits until Badger has flushed all memtables but the active one.
func awaitFlushes(t *testing.T, dir string) {
	t.Helper()
	require.Eventually(t, func() bool {
		logs, err := filepath.Glob(filepath.Join(dir, "*.mem"))
		require.NoError(t, err)
		used := 0
		for _, name := range logs {
			if info, err := os.Stat(name); err == nil && info.Size() > 0 { // the next log may exist, and is empty
				used++
			}
		}
		return used == 1
	}, time.Minute, time.Millisecond)
}

// fillUp writes a file until the disk accepts no more bytes.
func fillUp(t *testing.T, name string) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	for piece := make([]byte, 1<<20); len(piece) > 0; {
		if _, err := f.Write(piece); err != nil {
			require.ErrorIs(t, err, syscall.ENOSPC)
			piece = piece[:len(piece)/2]
		}
	}
	require.NoError(t, f.Close())
}

func testOnAFullDisk(t *testing.T, disk string, codec engine.Compression) {
	reserve := vfs.NewReserve(filepath.Join(disk, "RESERVE"), 64<<20)
	require.NoError(t, reserve.Refill(0))
	require.EqualValues(t, 64<<20, reserve.Held())
	o := smallBadger(filepath.Join(disk, "engine"))
	o.Reserve, o.Compression = reserve, codec
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	last := writeKeys(t, e, 0, 0, 100_000)
	// Space that is taken in the milliseconds in which a table is created can't be claimed in time.
	awaitFlushes(t, o.Dir)
	require.NoError(t, e.Reclaim())

	fillUp(t, filepath.Join(disk, "other"))
	deleted, long := 0, strings.Repeat("k", 1000)
	for ; err == nil; deleted++ {
		last++
		b := engine.Batch{Seq: last}
		for i := range 100 {
			b.Ops = append(b.Ops, del(fmt.Sprintf("key/%08d%s", deleted*100+i, long)))
		}
		err = e.Apply([]engine.Batch{b})
	}
	t.Logf("%d deletes, then: %v", deleted*100, err)
	require.Greater(t, deleted*100, 20_000)
	var full *vfs.FullError
	require.ErrorAs(t, err, &full)
	require.ErrorContains(t, err, "the disk is full")
	require.Error(t, e.Close())
}

// TestRewriteEndsWhenTheDiskFillsUp: the disk has room when the compaction begins, and none for its table. The rewrite
// must return, because it occupies one of the workers that take the store's checkpoints. It must also report that it is
// incomplete, so that the store repeats it.
func TestRewriteEndsWhenTheDiskFillsUp(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, 256<<20)
	dir, other := filepath.Join(disk, "engine"), filepath.Join(disk, "other")
	e := openSmall(t, dir)
	last := writeKeys(t, e, 0, 0, 1000)
	require.NoError(t, e.Close())
	e = openSmall(t, dir)
	e.SetDiscard(last)
	engine.AfterRoomIsFound(e, sync.OnceFunc(func() { fillUp(t, other) }))
	complete, err := e.Rewrite()
	require.NoError(t, err)
	require.False(t, complete)
	require.ErrorIs(t, e.Erase(t.Context(), last, func(int64) { t.Error("progress on a full disk") }), engine.ErrEraseInterrupted)
	before := lastTable(t, dir)

	require.NoError(t, os.Remove(other))
	require.NoError(t, e.Reclaim())
	require.Greater(t, lastTable(t, dir), before)
	complete, err = e.Rewrite()
	require.NoError(t, err)
	require.True(t, complete)
	require.Len(t, contents(t, e, last), 1000)
	require.NoError(t, e.Close())
}

// TestBadgerOpensOnAFullDisk: other processes have filled the disk while the engine was closed. The first files that
// the next open writes, and the MANIFEST, which it rewrites after a failure, must get their space from the reserve.
func TestBadgerOpensOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, 256<<20)
	reserve := vfs.NewReserve(filepath.Join(disk, "RESERVE"), 64<<20)
	require.NoError(t, reserve.Refill(0))
	o := smallBadger(filepath.Join(disk, "engine"))
	o.Reserve = reserve
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	last := writeKeys(t, e, 0, 0, 1000)
	require.NoError(t, e.Close())
	require.NoError(t, os.WriteFile(filepath.Join(o.Dir, "UNMADE"), []byte("[]\n"), 0o600)) // as a failure leaves it

	fillUp(t, filepath.Join(disk, "other"))
	e, err = engine.OpenBadger(o)
	require.NoError(t, err)
	require.Len(t, contents(t, e, last), 1000)
	require.NoError(t, e.Close())
}

// TestBadgerClosesOnAFullDisk: Badger writes a last table when it closes. It gets its space from the reserve; without one the
// engine does not close Badger, which would end the process with SIGBUS.
func TestBadgerClosesOnAFullDisk(t *testing.T) {
	t.Parallel()
	testClosesOnAFullDisk(t, mountTmpfs(t, 256<<20), 64<<20)
}

func testClosesOnAFullDisk(t *testing.T, disk string, reserved int64) {
	o := smallBadger(filepath.Join(disk, "engine"))
	o.Reserve = vfs.NewReserve(filepath.Join(disk, "RESERVE"), reserved)
	require.NoError(t, o.Reserve.Refill(0))
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	last := writeKeys(t, e, 0, 0, 1000)
	fillUp(t, filepath.Join(disk, "other"))
	err = e.Close()
	if reserved == 0 {
		require.ErrorContains(t, err, "the disk is full")
		return
	}
	require.NoError(t, err)
	e, err = engine.OpenBadger(o)
	require.NoError(t, err)
	require.Len(t, contents(t, e, last), 1000)
	require.NoError(t, e.Close())
}

// TestBadgerOnADiskWithoutASize: some file systems report no size, such as a tmpfs without a limit. They must not count
// as full.
func TestBadgerOnADiskWithoutASize(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, 0)
	e := openSmall(t, filepath.Join(disk, "engine"))
	writeKeys(t, e, 0, 0, 1000)
	require.NotZero(t, e.Fillers())
	require.NoError(t, e.Close())
}

// TestBadgerLogsHaveTheirBlocks: the blocks of every memtable log are allocated before they are written to, also those
// of the log that Badger creates when the previous one is full.
func TestBadgerLogsHaveTheirBlocks(t *testing.T) {
	t.Parallel()
	const written, ahead = 100 << 10, 1 << 20 // bytes of a record, and the least that is allocated ahead of it
	dir := t.TempDir()
	e := openSmall(t, dir)
	defer func() { require.NoError(t, e.Close()) }()
	seen := map[string]bool{}
	for seq := ids.Seq(1); len(seen) < 5; seq++ {
		apply(t, e, seq, put(fmt.Sprint(seq), string(make([]byte, written))))
		logs, err := filepath.Glob(filepath.Join(dir, "*.mem"))
		require.NoError(t, err)
		for _, name := range logs {
			var s syscall.Stat_t
			if syscall.Stat(name, &s) != nil || s.Size == 0 {
				continue // flushed, or not in use yet
			}
			if !seen[name] {
				require.GreaterOrEqual(t, s.Blocks*512, int64(ahead), "%s has just been made", name)
			}
			seen[name] = true
		}
	}
}

// TestEachCallMakesRoomForTheFlush: the disk is filled when the next log exists already. Any call may begin the flush then,
// so each has to make room first. Otherwise the reserve was released while the flush ran, at times too late: SIGBUS.
func TestEachCallMakesRoomForTheFlush(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, 128<<20)
	o := smallBadger(filepath.Join(disk, "engine"))
	o.Reserve = vfs.NewReserve(filepath.Join(disk, "RESERVE"), 32<<20)
	require.NoError(t, o.Reserve.Refill(0))
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	var last ids.Seq
	for logs := []string(nil); len(logs) < 2; {
		last = writeKeys(t, e, last, int(last)*500, int(last+1)*500)
		logs, err = filepath.Glob(filepath.Join(o.Dir, "*.mem"))
		require.NoError(t, err)
	}
	fillUp(t, filepath.Join(disk, "other"))
	require.NoError(t, e.Apply([]engine.Batch{{Seq: last + 1, Ops: []engine.Op{del("key")}}}))
	free, err := vfs.Free(disk)
	require.NoError(t, err)
	require.Greater(t, free, o.MemTableBytes)
	require.NoError(t, e.Close())
}
