//go:build integration

package kill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

const (
	// minFree is --min-free-bytes in the test of a disk that is nearly full. A node checks its free space once a
	// second, and other stores learn about it later. The writes until then, and the next 64 MiB of the log, must fit
	// into this space.
	minFree = 1 << 30
	// roomLeft is the space for data above that.
	roomLeft = 48 << 20
	// chunk is the length of a value. Some hundred of them fill roomLeft.
	chunk = 64 << 10
)

// fullDisk is a cluster in which one node has its data on a separate disk that can be full, and a client that fills it.
type fullDisk struct {
	t      testing.TB
	ctx    context.Context
	disk   *clustertest.Disk
	c      *cluster.Cluster
	node   *cluster.Node // the node on the disk
	db     *client.DB
	ks     *client.Keyspace
	acked  []string        // acknowledged keys
	next   int             // number of the last key
	gone   map[string]bool // deleted keys
	binary string
}

// newFullDisk starts the given number of nodes. The last one is on the disk.
func newFullDisk(t *testing.T, nodes int, args ...string) *fullDisk {
	s := &fullDisk{t: t, disk: clustertest.NewDisk(t), gone: make(map[string]bool), binary: *locus}
	if s.binary == "" {
		s.binary = clustertest.Binary(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	s.ctx = ctx
	data := t.TempDir()
	on := filepath.Join(s.disk.Dir(), "node")
	require.NoError(t, os.Mkdir(on, 0o700))
	require.NoError(t, os.Symlink(on, filepath.Join(data, fmt.Sprintf("node%d", nodes))))
	s.c = clustertest.New(t, cluster.Options{Binary: s.binary, Args: append([]string{"--log-level", *level}, args...), Data: data}, *keep)
	require.NoError(t, s.c.Start(ctx, nodes))
	s.node = s.c.Nodes()[nodes-1]

	var err error
	s.db, err = client.Open(ctx, client.Options{Addrs: s.c.Addrs(), Timeout: 10 * time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.db.Close()) })
	s.await("the nodes live", func() bool {
		st, err := s.db.Status(ctx)
		return err == nil && st.LiveNodes == uint64(nodes) && st.UnderReplicated == 0
	})
	require.NoError(t, s.db.CreateKeyspace(ctx, "full", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("key-00000100")}}))
	s.ks = s.db.Keyspace("full")
	for range 16 {
		s.mustPut()
	}
	return s
}

func (s *fullDisk) await(what string, holds func() bool) {
	s.t.Helper()
	require.NoError(s.t, check.Poll(s.ctx, time.Minute, func() (bool, error) { return holds(), nil }), what)
}

func value(key string) []byte { return bytes.Repeat([]byte(key+";"), chunk/(len(key)+1)) }

// put writes the next key with a short timeout, for writes that may be refused.
func (s *fullDisk) put() error { return s.putWithin(5 * time.Second) }

// mustPut writes the next key with a long timeout, and fails the test on an error.
func (s *fullDisk) mustPut() {
	s.t.Helper()
	require.NoError(s.t, s.putWithin(time.Minute))
}

func (s *fullDisk) putWithin(d time.Duration) error {
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	s.next++
	key := fmt.Sprintf("key-%08d", s.next)
	_, err := s.ks.Put(ctx, []byte(key), value(key))
	if err == nil {
		s.acked = append(s.acked, key)
	}
	return err
}

// leave sets the capacity of the disk so that the given number of bytes is free.
func (s *fullDisk) leave(free int64) {
	var f syscall.Statfs_t
	require.NoError(s.t, syscall.Statfs(s.disk.Dir(), &f))
	require.NoError(s.t, s.disk.SetCapacity(int64(f.Blocks-f.Bfree)*f.Bsize+free))
}

// status returns the output of "locus status".
func (s *fullDisk) status() string {
	cmd := exec.CommandContext(s.ctx, s.binary, "status", "--addr", strings.Join(s.c.Addrs(), ","))
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "none answers") { // there is no placement driver at the moment
		require.Equal(s.t, 5, cmd.ProcessState.ExitCode(), "%s", out)
	} else {
		require.NoError(s.t, err, "%s", out)
	}
	return string(out)
}

// requireAll checks that all acknowledged keys exist, by a scan and by gets of some of them.
func (s *fullDisk) requireAll() {
	s.t.Helper()
	there := make(map[string]bool)
	for item, err := range s.ks.Scan(s.ctx, s.ks.All()) {
		require.NoError(s.t, err)
		require.Equal(s.t, string(value(string(item.Key))), string(item.Value))
		there[string(item.Key)] = true
	}
	for i, key := range s.acked {
		require.Equal(s.t, !s.gone[key], there[key], "%s was acknowledged; it was deleted: %t", key, s.gone[key])
		if i%16 == 0 && !s.gone[key] {
			item, err := s.ks.Get(s.ctx, []byte(key))
			require.NoError(s.t, err)
			require.Equal(s.t, string(value(key)), string(item.Value))
		}
	}
}

// TestDiskNearlyFull fills the disk of one node of three. Puts are refused with an error that names the store, long
// before anything fails. Reads, scans and deletes are still served, and puts are accepted when there is room again.
func TestDiskNearlyFull(t *testing.T) {
	testflag.SoakOnly(t, "writes 200 MB through FUSE; TestDiskFullCluster in server uses a simulated disk")
	t.Parallel()
	s := newFullDisk(t, 3, "--min-free-bytes", fmt.Sprint(minFree))
	s.leave(minFree + roomLeft)
	store := s.node.Block().Store

	var full *client.DiskFullError
	for {
		err := s.putWithin(time.Minute)
		if errors.As(err, &full) {
			break
		}
		require.NoError(t, err)
		require.Less(t, len(s.acked), 10*roomLeft/chunk, "nothing was ever refused")
	}
	require.Equal(t, store, full.Store)
	require.EqualValues(t, minFree, full.Limit)
	require.Less(t, full.Free, full.Limit)
	t.Logf("refused after %d keys: %v", len(s.acked), full)

	// The node soon truncates its log, which may free enough for puts. So something else takes most of what is left.
	s.leave(minFree / 4)
	s.requireAll()
	s.await("the status names the store", func() bool { return strings.Contains(s.status(), fmt.Sprintf("nearly full on s%d:", store)) })
	for _, key := range s.acked[:len(s.acked)/2] {
		_, err := s.ks.Delete(s.ctx, []byte(key))
		require.NoError(t, err, "a deletion")
		s.gone[key] = true
	}
	s.requireAll()
	require.ErrorAs(t, s.putWithin(time.Minute), &full, "there is still no room")

	require.NoError(t, s.disk.SetCapacity(8<<30))
	s.await("puts are taken again", func() bool { return s.put() == nil })
	s.await("the status no longer names it", func() bool { return !strings.Contains(s.status(), "nearly full") })
	s.requireAll()
}

// requireStopped waits until the node has ended. It must end with status 1 and one line with the reason.
func (s *fullDisk) requireStopped(wait func(context.Context) (int, error), reason syscall.Errno) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	status, err := wait(ctx)
	require.NoError(s.t, err)
	text := s.node.LastLines(1000)
	s.t.Logf("%s ended with %d: %.500s", s.node.Name(), status, s.node.LastLines(1))
	require.Equal(s.t, 1, status)
	require.Equal(s.t, 1, strings.Count(text, "the node cannot continue"), text)
	require.Contains(s.t, s.node.LastLines(1), "the node cannot continue")
	require.Contains(s.t, s.node.LastLines(1), reason.Error())
	require.NotContains(s.t, text, "goroutine ")
}

// again restarts the stopped node and checks that all data is there, also after a loss of power that follows. That
// shows that the node does not rely on data that a failed sync has left only in the kernel's cache.
func (s *fullDisk) again() {
	s.t.Helper()
	// If the kernel could not write a page, the next sync of the file returns the error. So one start may fail on a
	// file system that accepts pages of a mapping without having room for them, as FUSE does.
	if err := s.node.Start(s.ctx); err != nil {
		require.ErrorContains(s.t, err, syscall.ENOSPC.Error())
		s.t.Logf("started in vain: %v", err)
		require.NoError(s.t, s.node.Start(s.ctx))
	}
	s.requireServes()
	for range 16 {
		s.mustPut()
	}
	require.NoError(s.t, s.node.Kill())
	lost, err := s.disk.Cut()
	require.NoError(s.t, err)
	s.t.Log("lost", lost)
	require.NoError(s.t, s.node.Start(s.ctx))
	s.requireServes()
}

// requireServes waits until the node leads all ranges, and reads them.
func (s *fullDisk) requireServes() {
	s.t.Helper()
	require.NoError(s.t, check.AwaitReady(s.ctx, time.Minute, s.node))
	s.await("puts are taken again", func() bool { return s.put() == nil })
	s.await("its store leads all ranges", func() bool {
		ranges, err := s.ks.Ranges(s.ctx)
		for _, r := range ranges {
			if to := client.StoreID(s.node.Block().Store); err == nil && r.Leaseholder != to {
				err = errors.Join(s.db.TransferRange(s.ctx, r.ID, to), errors.New("not yet"))
			}
		}
		return err == nil
	})
	s.requireAll()
}

// TestDiskFull: the disk has no room for anything, and --min-free-bytes lets the node use its last byte. The node's
// reserve does not help either, so the next write fails with ENOSPC, at the latest a delete. The node ends and says
// why. No data is lost, not even if it is the only node.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	for _, nodes := range testflag.Size([]int{1}, []int{1, 3}) {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			s := newFullDisk(t, nodes, "--min-free-bytes", "1")
			wait, err := s.node.ExpectEnd()
			require.NoError(t, err)
			require.NoError(t, s.disk.SetCapacity(1<<20))
			for s.node.Running() && s.ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
				_, _ = s.ks.Delete(ctx, make([]byte, client.MaxKeyLen)) // a long key uses up preallocated space sooner
				cancel()
			}
			s.requireStopped(wait, syscall.ENOSPC)
			if nodes == 3 {
				s.await("the others go on", func() bool { return s.put() == nil })
			}
			require.NoError(t, s.disk.SetCapacity(8<<30))
			s.again()
		})
	}
}

// TestSyncFails: a node ends at the first failed sync. After a restart it can read what was written before, but must
// not take it for durable, because no later sync will write it.
func TestSyncFails(t *testing.T) {
	t.Parallel()
	for _, nodes := range testflag.Size([]int{1}, []int{1, 3}) {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			s := newFullDisk(t, nodes)
			wait, err := s.node.ExpectEnd()
			require.NoError(t, err)
			require.NoError(t, s.disk.FailSyncs(true))
			acked := len(s.acked)
			_ = s.put() // the put makes the node sync
			if nodes == 1 {
				require.Len(t, s.acked, acked, "acknowledged without a sync")
			}
			s.requireStopped(wait, syscall.EIO)
			require.NoError(t, s.disk.FailSyncs(false))
			s.again()
		})
	}
}

// ext4Disk creates an ext4 file system and mounts it for the duration of the test.
func ext4Disk(t *testing.T, size int64) string {
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, size))
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-m", "0", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(testflag.Program(t, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", args[0], err, out)
		}
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	return dir
}
