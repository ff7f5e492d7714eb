//go:build integration && linux

package engine_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/raftstore/engine"
)

// mountExt4 is mountTmpfs for a file system that has blocks and a journal.
func mountExt4(t *testing.T, size int64) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a file system")
	}
	dir, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.WriteFile(image, nil, 0o600))
	require.NoError(t, os.Truncate(image, size))
	out, err := exec.Command(testflag.Program(t, "mkfs.ext4"), "-q", "-m", "0", image).CombinedOutput()
	require.NoError(t, err, "%s", out)
	if out, err := exec.Command(testflag.Program(t, "mount"), "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("a file system can't be mounted here: %v: %s", err, out)
	}
	unmountLater(t, dir)
	return dir
}

func TestBadgerOnAFullExt4Disk(t *testing.T) {
	t.Parallel()
	testOnAFullDisk(t, mountExt4(t, 256<<20), engine.NoCompression)
}

func TestBadgerClosesOnAFullExt4DiskWithoutAReserve(t *testing.T) {
	t.Parallel()
	testClosesOnAFullDisk(t, mountExt4(t, 256<<20), 0)
}
