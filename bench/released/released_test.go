//go:build integration

package released

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func run(t *testing.T, dir string, command ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), command[0], command[1:]...)
	c.Dir = dir
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%v\n%s", command, out)
	return string(out)
}

// compile builds files of the release's suite against the packages of this tree, as if they were in a directory of it.
func compile(t *testing.T, into, suite string, patterns ...string) (executable string) {
	added := map[string]string{}
	for _, pattern := range patterns {
		files, err := filepath.Glob(filepath.Join(suite, pattern))
		require.NoError(t, err)
		for _, file := range files {
			added[filepath.Join(into, filepath.Base(file))] = file
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": added})
	require.NoError(t, err)
	overlay, executable := filepath.Join(suite, "overlay.json"), filepath.Join(suite, "released.test")
	require.NoError(t, os.WriteFile(overlay, text, 0o600))
	run(t, ".", "go", "test", "-c", "-tags=integration", "-vet=off", "-ldflags=-w", "-overlay", overlay, "-o", executable, into)
	return executable
}

func TestReleasedClients(t *testing.T) {
	testflag.Program(t, "npm")
	testflag.Program(t, "micromamba")
	t.Parallel()
	sources := clustertest.ReleasedSources(t)
	run(t, sources, "git", "init") // the script asks Git for the clients' files
	run(t, sources, "git", "add", "--all")
	clients, suite := filepath.Join(t.TempDir(), "clients"), filepath.Join(sources, "client/internal/conformance")
	run(t, sources, ".ci/clients", clients)
	tests := compile(t, "./testdata/clients", suite, "*.go")
	out := run(t, suite, "env", "LOCUS_BINARY="+clustertest.Binary(t), "LOCUS_CLIENTS="+clients, tests, "-test.v", "-test.timeout=30m")
	for _, language := range []string{"typescript", "python-sync", "python-async"} {
		require.Contains(t, out, "--- PASS: TestConformance/"+language+" ")
	}
}

// The suite runs in its own directory, where it finds the modules in C and Rust, and builds the one in Go.
func TestReleasedGoRustAndC(t *testing.T) {
	t.Parallel()
	sources := clustertest.ReleasedSources(t)
	suite := filepath.Join(sources, "udf/conformance")
	out := run(t, suite, compile(t, "./testdata/guests", suite, "conformance_test.go", "go_test.go"), "-test.v")
	for _, language := range []string{"Go", "Rust", "C"} {
		require.Contains(t, out, "--- PASS: Test"+language+" ")
	}
}

func TestReleasedTypeScript(t *testing.T) {
	testflag.Program(t, "npm")
	t.Parallel()
	sources := clustertest.ReleasedSources(t)
	suite := filepath.Join(sources, "cmd/locus/internal/build/jsbuild")
	tests := compile(t, "./testdata/typescript", suite, "engine.go", "adapter.wasm", "main_test.go", "sdk_test.go")
	out := run(t, suite, tests, "-test.v", "-test.skip=^TestScansOfLargeRecords$", "-builder", clustertest.Released(t))
	require.Contains(t, out, "--- PASS: TestProcedures ")
}
