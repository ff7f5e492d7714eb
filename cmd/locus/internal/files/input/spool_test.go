package input

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpoolWithoutTemporaryDirectory(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	var s spool
	require.NoError(t, s.Write(make([]byte, spoolMemory)))
	require.ErrorContains(t, s.Write([]byte{0}), "set TMPDIR to a writable directory")
}
