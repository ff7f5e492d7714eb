package backup

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
)

// initialized returns the storage of a new repository.
func initialized(t *testing.T, files vfs.FS, root string) *directory {
	d := &directory{files, root}
	require.NoError(t, d.PutNew(t.Context(), markerName, nil))
	return d
}

// TestFilesSurviveALossOfPower: a file that Put has stored is on the disk, and one that Put was storing is there whole or
// not at all (rule O6). Without the sync before the rename some files are cut, and without that of the directory some are
// missing.
func TestFilesSurviveALossOfPower(t *testing.T) {
	content := []byte(strings.Repeat("content of a file that has several sectors\n", 100))
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		disk := vfs.NewMemory()
		require.NoError(t, disk.MkdirAll("/backups"))
		d := initialized(t, disk, "/backups/repo")
		require.NoError(t, d.Put(t.Context(), "cluster/id/data/1", content))
		fails := rng.IntN(6) // the power fails before one of the steps of the second file
		disk.SetHook(func(vfs.Op, string) error {
			fails--
			if fails < 0 {
				return vfs.ErrCrashed
			}
			return nil
		})
		stored := d.Put(t.Context(), "cluster/id/data/2", content) == nil
		disk.ClearFaults()

		d = &directory{disk.Crash(rng), "/backups/repo"}
		first, err := d.Get(t.Context(), "cluster/id/data/1", 1<<20)
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, content, first)
		second, err := d.Get(t.Context(), "cluster/id/data/2", 1<<20)
		if stored || !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err, "seed %d", seed)
			require.Equal(t, content, second, "seed %d", seed)
		}
	}
}

// TestDeletionBeginsWithThePlan: whatever a loss of power leaves of a backup that was being deleted, it has no plan or all
// of its files (rule O4).
func TestDeletionBeginsWithThePlan(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		disk := vfs.NewMemory()
		require.NoError(t, disk.MkdirAll("/backups"))
		r := &Repository{name: "repo", files: initialized(t, disk, "/backups/repo"), codec: newCodec(nil)}
		p := place{"cluster", "id"}
		all := []string{planName, "parts/0-a", "data/0-a-0", "data/0-a-1", "functions/0-a", manifestName}
		for _, name := range all {
			require.NoError(t, r.files.Put(t.Context(), p.file(name), []byte(name)))
		}
		steps := rng.IntN(20)
		disk.SetHook(func(vfs.Op, string) error {
			steps--
			if steps < 0 {
				return vfs.ErrCrashed
			}
			return nil
		})
		_ = r.delete(t.Context(), p)
		disk.ClearFaults()

		r.files = &directory{disk.Crash(rng), "/backups/repo"}
		names, err := r.files.List(t.Context(), p.folder())
		require.NoError(t, err)
		if isComplete(names) {
			for _, name := range all {
				_, err := r.files.Get(t.Context(), p.file(name), 1<<20)
				require.NoError(t, err, "seed %d: %s", seed, name)
			}
		}
	}
}

// TestPutNew: a file that exists stays, also on file systems without links.
func TestPutNew(t *testing.T) {
	for _, refused := range []error{nil, syscall.EPERM, syscall.EOPNOTSUPP} {
		disk := vfs.NewMemory()
		require.NoError(t, disk.MkdirAll("/repo"))
		disk.SetHook(func(op vfs.Op, _ string) error {
			if op == vfs.OpLink {
				return refused
			}
			return nil
		})
		d := initialized(t, disk, "/repo")
		require.NoError(t, d.PutNew(t.Context(), "a/manifest", []byte("first")))
		require.ErrorIs(t, d.PutNew(t.Context(), "a/manifest", []byte("second")), fs.ErrExist)
		got, err := d.Get(t.Context(), "a/manifest", 100)
		require.NoError(t, err)
		require.Equal(t, "first", string(got))
		names, err := disk.List("/repo/a")
		require.NoError(t, err)
		require.Equal(t, []string{"manifest"}, names)
	}
}

// TestFullDisk: a file that does not fit leaves nothing behind, and the error says so.
func TestFullDisk(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpSync, vfs.OpRename} {
		disk := vfs.NewMemory()
		require.NoError(t, disk.MkdirAll("/repo/a"))
		r := &Repository{name: "/repo", files: &directory{disk, "/repo"}, codec: newCodec(nil)}
		disk.FailNth(op, 1, syscall.ENOSPC)
		err := r.write(t.Context(), planFile, "a/b", plan{})
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.EqualError(t, err, "/repo/a/b: no space left on device")
		names, err := disk.List("/repo/a")
		require.NoError(t, err)
		require.Empty(t, names)
	}
}

// TestRemove removes the folders that it leaves empty, but not the repository.
func TestRemove(t *testing.T) {
	d := initialized(t, vfs.OS(), filepath.Join(t.TempDir(), "repo"))
	require.NoError(t, d.Put(t.Context(), "a/b", []byte("x")))
	names, err := d.List(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, []string{"b"}, names)
	require.NoError(t, d.Remove(t.Context(), []string{"a/b", "a/none"}))
	names, err = d.List(t.Context(), "")
	require.NoError(t, err)
	require.Equal(t, []string{markerName}, names)
	ended, end := context.WithCancel(t.Context())
	end()
	require.ErrorIs(t, d.Put(ended, "a/b", nil), context.Canceled)
}
