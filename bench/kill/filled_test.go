//go:build integration

package kill

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestFilledByOthers: another program fills the disk of a node to the last byte. The node refuses puts and says why. It
// accepts deletes, can be restarted, also after kill -9, and accepts puts when there is room again.
//
// The disk has ext4. There and on XFS, a process gets SIGBUS when it writes to a page of a mapping for which the disk
// has no room, and Badger writes through mappings. Without blocks that were reserved before, the process would end with
// the stacks of all its goroutines.
func TestFilledByOthers(t *testing.T) {
	testflag.SoakOnly(t, "fills an ext4 file system twice and restarts a node three times")
	t.Parallel()
	mount := ext4Disk(t, 4<<30)
	binary := *locus
	if binary == "" {
		binary = clustertest.Binary(t)
	}
	c := clustertest.New(t, cluster.Options{
		Binary: binary, Args: []string{"--log-level", *level, "--min-free-bytes", "1"}, Data: mount,
	}, *keep)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	require.NoError(t, c.Start(ctx, 1))
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Timeout: 10 * time.Second})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s := &fullDisk{t: t, ctx: ctx, c: c, node: c.Nodes()[0], db: db, ks: db.Keyspace("default"), gone: make(map[string]bool), binary: binary}
	for range 1000 {
		s.mustPut()
	}

	// The disk fills while the node is down, so the node must start with what it has reserved for that.
	fill := filepath.Join(mount, "fill")
	require.NoError(t, s.node.Stop(ctx))
	fillDisk(t, fill)
	require.NoError(t, s.node.Start(ctx))
	require.NoError(t, check.AwaitReady(ctx, time.Minute, s.node))
	s.requireAll()

	// The disk fills while the node runs.
	require.NoError(t, os.Remove(fill))
	s.await("puts are taken again", func() bool { return s.put() == nil })
	fillDisk(t, fill)
	var full *client.DiskFullError
	for !errors.As(err, &full) {
		require.NoError(t, err)
		require.Less(t, len(s.acked), 10_000, "nothing was ever refused")
		err = s.putWithin(time.Minute)
	}
	t.Logf("refused after %d keys: %v", len(s.acked), full)

	deleted := 0
	remove := func() {
		t.Helper()
		for range 200 {
			key := s.acked[deleted]
			_, err := s.ks.Delete(ctx, []byte(key))
			require.NoError(t, err, "a deletion")
			s.gone[key] = true
			deleted++
		}
		require.ErrorAs(t, s.putWithin(time.Minute), &full)
		s.requireAll()
	}
	remove()
	for _, stop := range []func() error{func() error { return s.node.Stop(ctx) }, s.node.Kill} {
		require.NoError(t, stop())
		require.NoError(t, s.node.Start(ctx))
		require.NoError(t, check.AwaitReady(ctx, time.Minute, s.node))
		remove()
	}

	require.NoError(t, os.Remove(fill))
	s.await("puts are taken again", func() bool { return s.put() == nil })
	for range 100 {
		s.mustPut()
	}
	s.requireAll()
}

// fillDisk creates a file that allocates all free space of a disk, without writing it.
func fillDisk(t *testing.T, name string) {
	t.Helper()
	f, err := os.Create(name)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	size := int64(0)
	for piece := int64(1 << 30); piece >= 4096; {
		if err := syscall.Fallocate(int(f.Fd()), 0, size, piece); err != nil {
			require.ErrorIs(t, err, syscall.ENOSPC)
			piece /= 2
			continue
		}
		size += piece
	}
}
