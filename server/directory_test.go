package server

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

func tryStart(t *testing.T, o Options) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	n, err := start(onHost(ctx, t, o), o)
	if err == nil {
		stopNode(t, n)
	}
	return err
}

func TestUnusableDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		base := t.TempDir()
		file := filepath.Join(base, "file")
		require.NoError(t, os.WriteFile(file, []byte("x"), 0o600))
		foreign := filepath.Join(base, "foreign")
		require.NoError(t, os.Mkdir(foreign, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(foreign, "thesis.txt"), []byte("x"), 0o600))
		newer := filepath.Join(base, "newer")
		require.NoError(t, os.Mkdir(newer, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(newer, datadir.FormatFile), []byte(datadir.FormatPrefix+"999\n"), 0o600))
		garbled := filepath.Join(base, "garbled")
		require.NoError(t, os.Mkdir(garbled, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(garbled, datadir.FormatFile), []byte("hello"), 0o600))

		for _, dir := range []string{file, filepath.Join(file, "below"), foreign, garbled} {
			var unusable *DirectoryError
			require.ErrorAs(t, tryStart(t, testOptions(t, dir)), &unusable, dir)
		}
		var format *FormatError
		require.ErrorAs(t, tryStart(t, testOptions(t, newer)), &format)
		require.Equal(t, 999, format.Have)
		for dir, names := range map[string]int{foreign: 1, newer: 1, garbled: 1} {
			entries, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Len(t, entries, names, "nothing was left in %s", dir)
		}
	})
}

func TestDirectoryInUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		n := startNode(t, testOptions(t, dir))
		var busy *DirectoryInUseError
		require.ErrorAs(t, tryStart(t, testOptions(t, dir)), &busy)
		stopNode(t, n)
		require.NoError(t, tryStart(t, testOptions(t, dir)))
	})
}

func TestPortInUseTouchesNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := simnet.Machine(t).Listen("127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		for _, set := range []func(*Options){
			func(o *Options) {
				o.Listen = l.Addr().String()
				o.GossipListen = "127.0.0.1:0"
				o.HTTPListen = "127.0.0.1:0"
			},
			func(o *Options) { o.HTTPListen = l.Addr().String() },
			func(o *Options) { o.GossipListen = l.Addr().String() },
		} {
			o := testOptions(t, filepath.Join(t.TempDir(), "data"))
			set(&o)
			var busy *ListenError
			require.ErrorAs(t, tryStart(t, o), &busy)
			require.Equal(t, l.Addr().String(), busy.Address)
			_, err := os.Stat(o.Data)
			require.ErrorIs(t, err, os.ErrNotExist)
		}
	})
}

func TestOtherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		base := t.TempDir()
		mine := filepath.Join(base, "mine")
		require.NoError(t, tryStart(t, testOptions(t, mine)))
		other := startNode(t, testOptions(t, filepath.Join(base, "other")))
		eventually(t, "the other cluster has a driver", func() bool { d, err := other.driverHost.Driver(); return err == nil && d.Serving() })

		var wrong *OtherClusterError
		require.ErrorAs(t, tryStart(t, testOptions(t, mine, other.Addr())), &wrong)
		require.Equal(t, other.ClusterID(), wrong.Contacts)
		require.NotEqual(t, wrong.Have, wrong.Contacts)
		require.NoError(t, tryStart(t, testOptions(t, mine)), "nothing was damaged")
	})
}

// TestCopyOfARunningNode: the parts of such a copy are of different moments. The error names the directory and the cure.
func TestCopyOfARunningNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		require.NoError(t, tryStart(t, testOptions(t, dir)))
		old := filepath.Join(t.TempDir(), "engine")
		require.NoError(t, os.CopyFS(old, os.DirFS(filepath.Join(dir, datadir.EngineDir))))
		require.NoError(t, tryStart(t, testOptions(t, dir))) // writes at least the number of a driver term
		require.NoError(t, os.RemoveAll(filepath.Join(dir, datadir.EngineDir)))
		require.NoError(t, os.Rename(old, filepath.Join(dir, datadir.EngineDir)))
		err := tryStart(t, testOptions(t, dir))
		require.ErrorContains(t, err, "data directory "+dir+" can't be used: its files contradict each other")
		require.ErrorContains(t, err, "start with an empty directory and --join")
	})
}

func TestJoinNeverBegins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nobody := freeAddress(t)
		dir := filepath.Join(t.TempDir(), "data")
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		defer cancel()
		_, err := start(machine.With(ctx, simnet.Machine(t)), testOptions(t, dir, nobody))
		require.ErrorContains(t, err, nobody)
		d, err := openDirectory(dir, version.Supported)
		require.NoError(t, err)
		require.True(t, d.Fresh)
		require.NoError(t, d.Close())
		require.NoError(t, tryStart(t, testOptions(t, dir)), "the directory can still be used")
	})
}
