package jsbuild

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEngineIsPinned(t *testing.T) {
	dir := t.TempDir()
	installed := filepath.Join(dir, "node_modules", enginePackage)
	require.NoError(t, os.MkdirAll(installed, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(installed, "quickjs.wasm"), adapterCode, 0o644))
	_, err := readEngine(filepath.Join(dir, "functions"))
	require.ErrorContains(t, err, "is not the JavaScript engine of version "+engineVersion+": "+installEngine)

	template, err := os.ReadFile("../scaffold/templates/ts/package.json.txt")
	require.NoError(t, err)
	require.Contains(t, string(template), `"`+enginePackage+`": "`+engineVersion+`"`)
}
