//go:build integration

package table_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWebAssemblyProcedure(t *testing.T) {
	db, _ := start(t)
	file := filepath.Join(t.TempDir(), "guest.wasm")
	build := exec.Command("go", "build", "-buildmode=c-shared", "-trimpath", "-ldflags=-s -w", "-o", file, "./testdata/guest")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	_, err = db.RegisterFunction(ctx, "wasm", must(os.ReadFile(file)))
	require.NoError(t, err)
	testProcedure(t, db, "wasm")
}
