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

// TestTutorial runs docs/tutorial.md in a clone that has only the TypeScript client. The test's binary takes the place of
// the one that "go install" builds.
func TestTutorial(t *testing.T) {
	t.Parallel()
	page := readPage(t, "docs/tutorial.md")
	project, rest, found := strings.Cut(page, "\n## 2. ")
	require.True(t, found)
	_, project, found = strings.Cut(shellBlocks(project), "go install ./cmd/locus && export PATH=$PATH:$(go env GOPATH)/bin\n")
	require.True(t, found)
	dir := t.TempDir()
	createProject(t, cloneWithClient(t, dir), project)

	// The tutorial's tests make all calls of the project's.
	tests, err := os.ReadFile(filepath.Join(dir, "tickets", "tests.txt"))
	require.NoError(t, err)
	calls := regexp.MustCompile(`(?m)^\$ (\w|\.jobs).*\n`).FindAllString(string(tests), -1)
	require.NotEmpty(t, calls)
	for _, call := range calls {
		require.Contains(t, rest, call)
	}

	playService(t, filepath.Join(dir, "tickets"), rest+"```sh\nnpm run check\n```\n") // also of the client's programs
	require.Contains(t, rest, ticketsApp(t), "the README's procedure is the one that has just run")
}

// readPage returns a page by its path in the repository.
func readPage(t *testing.T, name string) string {
	page, err := os.ReadFile("../../../../" + name)
	require.NoError(t, err)
	return string(page)
}

// codeBlocks returns the blocks of a page that are in one language.
func codeBlocks(page, language string) (blocks []string) {
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if m[1] == language {
			blocks = append(blocks, m[2])
		}
	}
	return blocks
}

// ticketsApp returns the source of the README's app.
func ticketsApp(t *testing.T) string {
	blocks := codeBlocks(readPage(t, "README.md"), "ts")
	require.NotEmpty(t, blocks)
	return blocks[0]
}

// cloneWithClient copies the TypeScript client's sources into the directory locus in dir, and returns that directory.
// npm builds the client where it finds it, which must not be the checkout.
func cloneWithClient(t *testing.T, dir string) string {
	clone := filepath.Join(dir, "locus")
	source, target := "../../../../client/typescript", filepath.Join(clone, "client/typescript")
	require.NoError(t, os.CopyFS(target+"/src", os.DirFS(source+"/src")))
	settings, err := filepath.Glob(source + "/*.json")
	require.NoError(t, err)
	for _, file := range settings {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		save(t, target, filepath.Base(file), string(text))
	}
	return clone
}

// TestTicketsExample runs the README of examples/tickets.
func TestTicketsExample(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "curl")
	testflag.Program(t, "jq")
	project, rest, found := strings.Cut(readPage(t, "examples/tickets/README.md"), "## Start a node")
	require.True(t, found)
	dir := t.TempDir()
	createProject(t, "../../../..", strings.Replace(shellBlocks(project), "/tmp", dir, 1)+"npx --no-install tsc --noEmit")
	playService(t, filepath.Join(dir, "theatres"), fmt.Sprintf("```sh\nPATH=%q:$PATH\n```\n", pythonWithClient(t))+rest)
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

// playService follows a page that starts its own nodes, in one shell.
func playService(t *testing.T, dir, page string) {
	script, want := scriptOfPage(t, strings.ReplaceAll(page, "locus start ", "locus start --min-free-bytes 1 "))
	// Without the function locus of runScript, $! is the node itself, so the page's kill reaches it.
	got := runScript(t, testflag.Program(t, "bash"), dir, "unset -f locus\n"+script)
	require.Equal(t, want, withoutProgress(got))
}

// scriptOfPage returns a script that follows the blocks of a page, and what the script must print. The commands of an sh
// block must succeed, and those of a console block must print what the page shows. Go blocks are left out. Any other block
// is a file, whose name is the comment in its first line.
func scriptOfPage(t *testing.T, page string) (script, want string) {
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		switch language, text := m[1], m[2]; language {
		case "go":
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
	return script, want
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
