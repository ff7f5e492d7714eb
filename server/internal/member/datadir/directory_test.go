package datadir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/protocol/version"
)

// If a start was killed while it created the directory, the next start creates it again.
func TestUnfinishedDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	d, err := Open(dir, version.Supported)
	require.NoError(t, err)
	require.True(t, d.Fresh)
	require.NoError(t, os.WriteFile(d.File(filepath.Join(EngineDir, "junk")), []byte("x"), 0o600))
	require.NoError(t, d.Close())
	d, err = Open(dir, version.Supported)
	require.NoError(t, err)
	require.True(t, d.Fresh)
	_, err = os.Stat(d.File(filepath.Join(EngineDir, "junk")))
	require.ErrorIs(t, err, os.ErrNotExist)
	require.NoError(t, d.Complete())
	require.NoError(t, d.Close())
	d, err = Open(dir, version.Supported)
	require.NoError(t, err)
	require.False(t, d.Fresh)
	require.NoError(t, d.Close())

	// The process was killed after it had written beginsFile, and before FormatFile.
	early := filepath.Join(t.TempDir(), "early")
	require.NoError(t, os.Mkdir(early, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(early, beginsFile), nil, 0o600))
	d, err = Open(early, version.Supported)
	require.NoError(t, err)
	require.True(t, d.Fresh)
	require.NoError(t, d.Close())
}

func TestPeersFile(t *testing.T) {
	d, err := Open(filepath.Join(t.TempDir(), "data"), version.Supported)
	require.NoError(t, err)
	defer d.Close()
	got, formerAddress := d.ReadPeers()
	require.Empty(t, got)
	require.Empty(t, formerAddress)
	nodes := []*locuspb.NodeInfo{
		{StoreId: 1, NodeId: "a", Address: "x:1", GossipAddress: "x:2", HttpAddress: "x:3"},
		{StoreId: 2, NodeId: "b", Address: "y:1"},
	}
	require.NoError(t, d.WritePeers(nodes, 2))
	got, formerAddress = d.ReadPeers()
	require.Len(t, got, 1)
	require.Equal(t, "y:1", formerAddress)
	require.Equal(t, "x:2", got[0].GossipAddress)
	require.NoError(t, os.WriteFile(d.File(peersFile), []byte("{"), 0o600))
	got, formerAddress = d.ReadPeers()
	require.Empty(t, got, "a damaged file costs time only")
	require.Empty(t, formerAddress)
}

// TestReadyMeansDurable: a node that reports to be ready for a version has that in its directory for good. If it reported
// before the file was synced, it could lose power, start again with an older program, and be a member of a cluster that
// has begun to write what this program can't read.
func TestReadyMeansDurable(t *testing.T) {
	files := vfs.NewMemory()
	require.NoError(t, files.MkdirAll("/data"))
	d := &Dir{Path: "/data", FS: files, supports: version.Records}
	require.NoError(t, d.RaiseFormat(version.First))
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpSync, vfs.OpRename, vfs.OpSyncDir} {
		files.FailNth(op, 1, syscall.EIO)
		require.ErrorIs(t, d.RaiseFormat(version.Records), syscall.EIO)
		require.Equal(t, version.First, d.Format(), "after a failed %s", op)
	}
	files.SetHook(func(vfs.Op, string) error {
		require.Equal(t, version.First, d.format.Number, "the file is not complete yet")
		return nil
	})
	require.NoError(t, d.RaiseFormat(version.Records))
	files.ClearFaults()
	require.Equal(t, version.Records, d.Format())
	older := &Dir{Path: "/data", FS: files.CrashClean(), supports: version.First}
	_, err := older.inspect()
	var format *NewerFormatError
	require.ErrorAs(t, err, &format)
}

func TestRootOfAVolume(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"lost+found", ".snapshot", "photos"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	_, err := Open(dir, version.Supported)
	require.ErrorContains(t, err, `"photos"`)
	require.NoError(t, os.Remove(filepath.Join(dir, "photos")))
	for range 2 { // the second start deletes the unfinished store
		d, err := Open(dir, version.Supported)
		require.NoError(t, err)
		require.NoError(t, d.Close())
		require.DirExists(t, d.File("lost+found"))
	}
}
