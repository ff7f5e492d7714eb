//go:build integration

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
)

// TestTutorial runs docs/tutorial.md from its first step on. The test's binary and the client's source take the place of
// the installation.
func TestTutorial(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/tutorial.md")
	require.NoError(t, err)
	_, steps, _ := strings.Cut(string(page), "\n## 1. ")
	project, rest, found := strings.Cut(steps, "\n## 2. ")
	require.True(t, found)
	dir := t.TempDir()
	createProject(t, dir, shellBlocks(project))
	playService(t, filepath.Join(dir, "tickets"), rest)

	readme, err := os.ReadFile("../../../../README.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("(?s)```ts\n(.*?)```").FindSubmatch(readme)
	require.NotNil(t, shown)
	require.Contains(t, rest, string(shown[1]), "the README's procedure is the one that has just run")
}

// TestTicketsExample runs the README of examples/tickets.
func TestTicketsExample(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "curl")
	testflag.Program(t, "jq")
	page, err := os.ReadFile("../../../../examples/tickets/README.md")
	require.NoError(t, err)
	project, rest, found := strings.Cut(string(page), "## Start a node")
	require.True(t, found)
	dir := t.TempDir()
	createProject(t, "../../../..", strings.Replace(shellBlocks(project), "/tmp", dir, 1)+"npx --no-install tsc --noEmit")
	playService(t, filepath.Join(dir, "tickets"), rest)
}

// createProject runs the commands that need the npm registry, and so cannot run in the nodes' network.
func createProject(t *testing.T, dir, script string) {
	testflag.Program(t, "npm")
	c := exec.Command("sh", "-ec", script)
	c.Dir, c.Env = dir, append(os.Environ(), newTour(t).env...)
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

var fencedBlock = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```\n")

// playService follows the blocks of a page in one shell. The commands of an sh block must succeed, and those of a console
// block must print what the page shows. Any other block is a file, whose name is the comment in its first line.
func playService(t *testing.T, dir, page string) {
	// Without the function locus of runScript, $! is the node itself, so the page's kill reaches it.
	script, want := fmt.Sprintf("unset -f locus\nPATH=%q:$PATH\n", pythonWithClient(t)), ""
	page = strings.ReplaceAll(page, "locus start ", "locus start --min-free-bytes 1 ")
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		switch language, text := m[1], m[2]; language {
		case "sh":
			script += "{\n" + text + "} >&2\n"
		case "console":
			block := filepath.Join(t.TempDir(), "block.md")
			require.NoError(t, os.WriteFile(block, []byte(m[0]), 0o600))
			commands, answers, err := doctest.Script(block)
			require.NoError(t, err)
			script, want = script+"set +e\n"+commands+"set -e\n", want+answers
		default:
			script += fmt.Sprintf("cat > %s <<'END'\n%sEND\n", strings.Fields(text)[1], text)
		}
	}
	require.NotEmpty(t, want)
	require.Equal(t, want, withoutProgress(runScript(t, testflag.Program(t, "bash"), dir, script)))
}

// pythonWithClient returns a directory with a program python3 that can import locuskv.
func pythonWithClient(t *testing.T) string {
	python := testflag.Program(t, cmp.Or(os.Getenv("LOCUS_PYTHON"), "python3"))
	if exec.Command(python, "-c", "import httpx").Run() != nil {
		testflag.Missing(t, "a Python with httpx (LOCUS_PYTHON)")
	}
	library, err := filepath.Abs("../../../../client/python/src")
	require.NoError(t, err)
	dir := t.TempDir()
	program := fmt.Appendf(nil, "#!/bin/sh\nPYTHONPATH=%q exec %q -B \"$@\"\n", library, python)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "python3"), program, 0o700))
	return dir
}
