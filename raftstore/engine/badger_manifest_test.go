//go:build linux && (integration || long)

package engine_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// failManifestSync makes every later sync of an open engine's MANIFEST fail, and nothing else: Badger's descriptor
// becomes a pipe, which can't be synced. What Badger writes to it is copied to the file before the engine gets the
// error.
func failManifestSync(t *testing.T, e *engine.Badger, dir string) {
	t.Helper()
	_, from, file := pipeManifest(t, dir)
	require.NoError(t, unix.SetNonblock(from, true))
	t.Cleanup(func() { require.NoError(t, errors.Join(unix.Close(from), file.Close())) })
	var one sync.Mutex // several compactions may fail at once
	engine.BeforeFailure(e, func() {
		one.Lock()
		defer one.Unlock()
		written := make([]byte, 1<<20) // more than the pipe holds
		if n, err := unix.Read(from, written); err == nil {
			_, err = file.Write(written[:n])
			assert.NoError(t, err)
		}
	})
}

// blockManifest makes the next write to an open engine's MANIFEST wait until release is called. From then on every sync
// of it fails.
func blockManifest(t *testing.T, dir string) (release func()) {
	t.Helper()
	manifest, fd, file := pipeManifest(t, dir)
	from := os.NewFile(uintptr(fd), "pipe")
	filled, err := unix.FcntlInt(uintptr(manifest), unix.F_GETPIPE_SZ, 0)
	require.NoError(t, err)
	_, err = unix.Write(manifest, make([]byte, filled))
	require.NoError(t, err)
	return func() {
		go func() {
			_, _ = io.CopyN(io.Discard, from, int64(filled))
			_, _ = io.Copy(file, from) // until Badger's descriptor is closed
			_ = file.Close()
		}()
	}
}

// pipeManifest replaces an open engine's descriptor of its MANIFEST by one end of a pipe. It returns that descriptor,
// the other end of the pipe, and the file.
func pipeManifest(t *testing.T, dir string) (manifest, from int, file *os.File) {
	t.Helper()
	name := filepath.Join(dir, "MANIFEST")
	fds, err := os.ReadDir("/proc/self/fd")
	require.NoError(t, err)
	manifest = -1
	for _, fd := range fds {
		if to, err := os.Readlink(filepath.Join("/proc/self/fd", fd.Name())); err == nil && to == name {
			manifest, err = strconv.Atoi(fd.Name())
			require.NoError(t, err)
		}
	}
	require.GreaterOrEqual(t, manifest, 0, "nobody has %s open", name)
	file, err = os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	require.NoError(t, err)
	var pipe [2]int
	require.NoError(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
	require.NoError(t, unix.Dup3(pipe[1], manifest, unix.O_CLOEXEC))
	require.NoError(t, unix.Close(pipe[1]))
	return manifest, pipe[0], file
}

// TestBadgerApplyEndsWhenAFlushFails: on a slow disk memtables pile up, so that Apply waits for a flush, and then that
// flush fails. The engine does not retry it, so Apply must return. Otherwise the store would hang for ever instead of
// stopping.
func TestBadgerApplyEndsWhenAFlushFails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e := openSmall(t, dir)
	release := blockManifest(t, dir)
	var applied atomic.Uint64
	done := make(chan error, 1)
	go func() {
		for seq := ids.Seq(1); ; seq++ {
			if err := e.Apply([]engine.Batch{{Seq: seq, Ops: []engine.Op{put(fmt.Sprint(seq), string(make([]byte, 100<<10)))}}}); err != nil {
				done <- err
				return
			}
			applied.Add(1)
		}
	}()
	for last := uint64(0); last == 0 || applied.Load() != last; time.Sleep(time.Second) {
		last = applied.Load()
		time.Sleep(time.Second)
	}
	release()
	var failed *engine.BackgroundError
	select {
	case err := <-done:
		require.ErrorAs(t, err, &failed)
	case <-time.After(20 * time.Second):
		t.Fatal("Apply still waits")
	}
	require.ErrorAs(t, e.CloseFailed(t), &failed)
}

// TestBadgerOpensAfterAFailedManifestSync: Badger 4.9.6 leaves a change whose sync failed in its MANIFEST, and deletes
// the new tables that the change names. Without repairManifest the store then does not open: "file does not exist for
// table".
func TestBadgerOpensAfterAFailedManifestSync(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it writes much, in one goroutine")
	}
	for what, provoke := range map[string]func(e *engine.Badger, last ids.Seq) (more int, err error){
		"compaction": func(e *engine.Badger, _ ids.Seq) (int, error) { return 0, e.Reclaim() },
		"flush": func(e *engine.Badger, last ids.Seq) (more int, err error) {
			for ; ; more++ {
				last++
				err := e.Apply([]engine.Batch{{Seq: last, Ops: []engine.Op{put(fmt.Sprintf("more/%08d", more), string(make([]byte, 100<<10)))}}})
				if err != nil {
					return more, err
				}
			}
		},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir()
			e, last := tabled(t, engine.WithTableTimeout(smallBadger(dir), time.Second))
			failManifestSync(t, e, dir)
			var failed *engine.BackgroundError
			more, err := provoke(e, last)
			require.ErrorAs(t, err, &failed)
			t.Log(failed)
			killed := copyFiles(t, dir)
			require.ErrorAs(t, e.CloseFailed(t), &failed)

			e = openSmall(t, killed)
			last = e.MaxSeq()
			require.GreaterOrEqual(t, len(contents(t, e, last)), 120_000+more)
			require.NoError(t, e.Reclaim())
			require.NoError(t, e.Close())
			require.NoFileExists(t, filepath.Join(killed, "UNMADE"))
			e = openSmall(t, killed)
			require.GreaterOrEqual(t, len(contents(t, e, last)), 120_000+more)
			require.NoError(t, e.Close())
		})
	}
}

// All parts of a compaction can fail together, and the process may end as soon as one has. It must leave a valid file.
func TestConcurrentFailuresLeaveAValidRecord(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	e := openSmall(t, dir)
	var parts sync.WaitGroup
	for range 8 {
		parts.Go(func() {
			for range 50 {
				e.Fail(syscall.EIO)
				text, err := os.ReadFile(filepath.Join(dir, "UNMADE"))
				if !assert.NoError(t, err) || !assert.True(t, json.Valid(text), "%q", text) {
					return
				}
			}
		})
	}
	parts.Wait()
	require.ErrorIs(t, e.CloseFailed(t), syscall.EIO)
}
