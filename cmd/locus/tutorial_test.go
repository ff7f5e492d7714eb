//go:build integration

package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
)

// TestTicketsExample runs the README of examples/tickets: first its shell blocks, which build the example and start a node,
// and then its console blocks, whose answers must be those on the page.
func TestTicketsExample(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "curl")
	testflag.Program(t, "jq")
	testflag.Program(t, "npm")
	python := testflag.Program(t, cmp.Or(os.Getenv("LOCUS_PYTHON"), "python3"))
	if exec.Command(python, "-c", "import httpx").Run() != nil {
		testflag.Missing(t, "a Python with httpx (LOCUS_PYTHON)")
	}
	library, err := filepath.Abs("../../client/python/src")
	require.NoError(t, err)
	const name = "../../examples/tickets/README.md"
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	commands, want, err := doctest.Script(name)
	require.NoError(t, err)

	// The build needs the npm registry, so it runs outside the node's network.
	building, rest, _ := strings.Cut(string(page), "## Start a node")
	dir := t.TempDir()
	build := exec.Command("sh", "-ec", strings.Replace(shellBlocks(building), "/tmp", dir, 1)+"npx --no-install tsc --noEmit")
	build.Dir, build.Env = "../..", append(os.Environ(), newTour(t).env...)
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)

	commands = fmt.Sprintf("python3() { PYTHONPATH=%q exec %q -B \"$@\"; }\n", library, python) + commands
	got := runScript(t, testflag.Program(t, "bash"), filepath.Join(dir, "tickets"), "{\n"+shellBlocks(rest)+"} >&2\nset +e\n"+commands)
	require.Equal(t, want, withoutProgress(got))
}
