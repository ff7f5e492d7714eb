package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
)

// TestFnTestKeepsCompiledModules: "fn test" keeps a compiled module in the user's cache, which it bounds, unless
// LOCUS_COMPILED_DIR names a directory. Without a usable cache it still works.
func TestFnTestKeepsCompiledModules(t *testing.T) {
	home, own := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CACHE_HOME", filepath.Join(home, "cache"))
	base, err := os.UserCacheDir()
	require.NoError(t, err)
	modules := func(dir string) []string {
		files, err := filepath.Glob(filepath.Join(dir, "wazero-*", "*"))
		require.NoError(t, err)
		return files
	}
	test := func(variable string) {
		t.Helper()
		a := locus(t, map[string]string{cli.CompiledDirVariable: variable}, "fn", "test", guestModules+"c/square.wasm", "5")
		require.Empty(t, a.err)
		require.Equal(t, "result   25\n", withoutFuel(t, a.out))
	}
	dir := filepath.Join(base, "locus", "compiled")
	test(own)
	require.Len(t, modules(own), 1)
	require.NoDirExists(t, dir)
	test("")
	kept := modules(dir)
	require.Len(t, kept, 1)

	old := filepath.Join(dir, "wazero-0", "old")
	require.NoError(t, os.MkdirAll(filepath.Dir(old), 0o700))
	require.NoError(t, os.WriteFile(old, nil, 0o600))
	require.NoError(t, os.Truncate(old, fncmd.MaxUserCompiledBytes))
	require.NoError(t, os.Chtimes(old, time.Time{}, time.Unix(1, 0)))
	test("")
	require.Equal(t, kept, modules(dir))

	// wazero can't use its own directory, as on a full disk.
	require.NoError(t, os.RemoveAll(filepath.Dir(kept[0])))
	require.NoError(t, os.WriteFile(filepath.Dir(kept[0]), nil, 0o600))
	test("")
	t.Setenv("XDG_CACHE_HOME", "/dev/null")
	t.Setenv("HOME", "/dev/null")
	test("")
}
