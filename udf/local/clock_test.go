//go:build integration

package local

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/warning"
)

// Go's garbage collector reads the wall clock too, which must not cause a warning.
func TestClockOfGoGuests(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clock.wasm")
	build := exec.Command("go", "build", "-buildmode=c-shared", "-o", file, "../wasm/testdata/clock_go")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	module, err := os.ReadFile(file)
	require.NoError(t, err)
	for read, want := range map[string][]string{"true": {warning.Clock}, "false": nil} {
		report, err := Run(t.Context(), module, Options{Argument: []byte(read)})
		require.NoError(t, err)
		require.Equal(t, want, report.Logs, read)
	}
}
