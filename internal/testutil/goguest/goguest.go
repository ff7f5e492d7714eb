// Package goguest compiles guests that are written in Go to WebAssembly, for tests. It is safe in parallel tests and in
// a synctest bubble. The first build on a machine compiles the standard library for wasip1, so tests that use the
// package belong in files with the tag "integration".
package goguest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	mu      sync.Mutex // held during a build, so that a process builds each guest once
	modules = map[string][]byte{}
)

// Module returns the module of the main package in dir, relative to the repository's root. Callers must not modify it.
func Module(t testing.TB, dir string) []byte {
	t.Helper()
	mu.Lock()
	defer mu.Unlock()
	if modules[dir] == nil {
		pkg := "github.com/locuskv/locus/" + dir
		file := filepath.Join(t.TempDir(), "guest.wasm")

		// A cached result of "go test" depends only on the files and directories that the test process itself opens.
		// Reading the guest's source directories makes a change in them invalidate that result.
		for source := range strings.Lines(goCommand(t, "list", "-deps", "-f={{if .Module}}{{.Dir}}{{end}}", pkg)) {
			_, _ = os.ReadDir(strings.TrimSpace(source))
		}

		goCommand(t, "build", "-buildmode=c-shared", "-trimpath", "-ldflags=-s -w -buildid=", "-o", file, pkg)
		module, err := os.ReadFile(file)
		require.NoError(t, err)
		modules[dir] = module
	}
	return modules[dir]
}

// File writes the [Module] of dir to a temporary file that is named after dir, and returns its path.
func File(t testing.TB, dir string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.Base(dir)+".wasm")
	require.NoError(t, os.WriteFile(file, Module(t, dir), 0o600))
	return file
}

// goCommand runs the go command with the settings of examples/rebuild.sh, so that the two share compiled packages.
func goCommand(t testing.TB, args ...string) string {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "GOFLAGS=-buildvcs=false", "GOWASM=", "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}
