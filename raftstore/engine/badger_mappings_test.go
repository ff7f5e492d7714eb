//go:build integration

package engine_test

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/maplimit"
	"github.com/locuskv/locus/raftstore/engine"
)

// Without the check, a compaction at the limit fails only after a minute, and its error gives no cause.
func TestACompactionNamesTheLimitOfMappings(t *testing.T) {
	t.Parallel()
	if !maplimit.InChild(t) {
		return
	}
	dir := t.TempDir()
	e, last := tabled(t, engine.WithTableTimeout(smallBadger(dir), 10*time.Second))
	release := maplimit.Leave(t, 200)
	err := e.Reclaim()
	release()
	require.ErrorIs(t, err, syscall.ENOMEM)
	require.ErrorContains(t, err, "vm.max_map_count")
	killed := copyDir(t, dir)
	require.Error(t, e.CloseFailed(t))

	e = openSmall(t, killed)
	require.Len(t, contents(t, e, last), 120_000)
	require.NoError(t, e.Close())
}

func TestAFlushNamesTheLimitOfMappings(t *testing.T) {
	t.Parallel()
	if !maplimit.InChild(t) {
		return
	}
	e := openSmall(t, t.TempDir())
	release := maplimit.Leave(t, 200)
	var err error
	for seq := ids.Seq(1); seq <= 60 && err == nil; seq++ { // one and a half memtables
		err = e.Apply([]engine.Batch{{Seq: seq, Ops: []engine.Op{put("hot", string(make([]byte, 100<<10)))}}})
	}
	release()
	require.ErrorContains(t, err, "vm.max_map_count")
	require.Error(t, e.CloseFailed(t))
}

// The directory is intact, so the error must not lead an operator to replace the node.
func TestOpenNamesTheLimitOfMappings(t *testing.T) {
	t.Parallel()
	if !maplimit.InChild(t) {
		return
	}
	o := smallBadger(t.TempDir())
	o.Tuning.TableBytes = 12 << 10
	e, err := engine.OpenBadger(o)
	require.NoError(t, err)
	last := writeKeys(t, e, 0, 0, 160_000)
	require.NoError(t, e.Reclaim())
	require.NoError(t, e.Close())
	tables, err := filepath.Glob(filepath.Join(o.Dir, "*.sst"))
	require.NoError(t, err)
	require.Greater(t, len(tables), 600, "the tables alone must need more than the margin")

	release := maplimit.Leave(t, len(tables)-50)
	_, err = engine.OpenBadger(o)
	release()
	require.ErrorContains(t, err, "more memory mappings are needed")
	require.ErrorContains(t, err, "vm.max_map_count")
	require.NotErrorIs(t, err, engine.ErrCorrupt)

	defer maplimit.Leave(t, len(tables)+1000)()
	e, err = engine.OpenBadger(o)
	require.NoError(t, err)
	require.Len(t, contents(t, e, last), 160_000)
	require.NoError(t, e.Close())
}

// Another part of the process can take the last mappings after the engine has checked. Then Badger reports the failure.
func TestErrorsOfBadgerNameTheLimitOfMappings(t *testing.T) {
	failed := &engine.BackgroundError{Message: "while creating table: " + syscall.ENOMEM.Error()}
	require.ErrorContains(t, failed, "vm.max_map_count")
	require.ErrorContains(t, &engine.OpenError{Err: syscall.ENOMEM}, "vm.max_map_count")
	failed.Message = "while creating table: " + syscall.EMFILE.Error()
	require.NotContains(t, failed.Error(), "vm.max_map_count")
}
