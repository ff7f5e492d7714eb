package backup

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) {
	testflag.Parallel(8)
	m.Run()
}

// openDir returns a repository in a new directory.
func openDir(t testing.TB) *Repository {
	r, err := Open(filepath.Join(t.TempDir(), "my backups"), Options{})
	require.NoError(t, err)
	require.NoError(t, r.init(t.Context()))
	return r
}
