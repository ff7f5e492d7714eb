//go:build integration

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/build/scaffold"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
)

// save replaces a file by a rename, as editors do.
func save(t testing.TB, dir, name, text string) {
	t.Helper()
	file := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(file+"~", []byte(text), 0o600))
	require.NoError(t, os.Rename(file+"~", file))
}

// copyScript returns a build.sh that copies a module. A custom section with a number makes it a new version.
func copyScript(t *testing.T, module string, n int) string {
	testflag.Program(t, "sh")
	module, err := filepath.Abs(module)
	require.NoError(t, err)
	return fmt.Sprintf("{ cat '%s'; printf '\\000\\005\\004n%03d'; } > out.wasm\n", module, n)
}

// newProject creates a project that is ready to be built.
func newProject(t testing.TB, language string) string {
	for _, program := range map[string][]string{"ts": {"npm"}, "ts-app": {"npm"}, "c": {"clang", "wasm-ld"}, "rust": {"rustc"}}[language] {
		testflag.Program(t, program)
	}
	dir := filepath.Join(t.TempDir(), "renamed [1]")
	_, err := scaffold.Write(dir, language, "my-adder")
	require.NoError(t, err)
	if strings.HasPrefix(language, "ts") {
		install := exec.Command("npm", "install", "--prefer-offline", "--no-audit")
		install.Dir = dir
		out, err := install.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	return dir
}

func TestNewProjectsPassTheirTests(t *testing.T) {
	t.Parallel()
	for _, language := range append([]string{"ts-app"}, scaffold.Languages...) {
		t.Run(language, func(t *testing.T) {
			dir := newProject(t, language)
			a := locus(t, nil, "fn", "test", dir)
			if strings.Contains(a.err, "rustup target add") {
				testflag.Missing(t, "a rustc with the target wasm32-unknown-unknown")
			}
			require.Regexp(t, `^passed \d calls in `, a.out, a.err)
			require.FileExists(t, filepath.Join(dir, "renamed [1].wasm"))
			switch language {
			case "go":
				save(t, dir, "main_test.go", "package main\nimport \"testing\"\nfunc TestNo(t *testing.T) { t.Fail() }")
				require.Contains(t, locus(t, nil, "fn", "test", dir).err, "go test failed")
			case "ts-app":
				save(t, dir, "main.ts", `import * as sdk from "@locuskv/functions"; export const f = sdk.schedule("0 25 * * *", () => {})`)
				locus(t, nil, "fn", "build", dir).fails(t, `function "f": schedule: `)
			case "ts":
				save(t, dir, "package.json", `{"scripts":{"test":"exit 3"}}`)
				require.Contains(t, locus(t, nil, "fn", "test", dir).err, "npm test failed: exit status 3")
			}
		})
	}
}

// TestGoAppTemplateReturnsAllRows: a view that returns only the first page of a list loses all but 100 rows.
func TestGoAppTemplateReturnsAllRows(t *testing.T) {
	t.Parallel()
	var seats []string
	for id := range 250 {
		seats = append(seats, fmt.Sprintf(`{"id":%d,"buyer":"cy"}`, 10+id))
	}
	dir := newProject(t, "go-app")
	steps, err := os.ReadFile(filepath.Join(dir, "tests.txt"))
	require.NoError(t, err)
	const more = "%s\n$ .put seats '%s'\n$ mine '\"cy\"'\nresult [%s]\n$ mine '\"dee\"'\nresult []\n"
	save(t, dir, "tests.txt", fmt.Sprintf(more, steps, strings.Join(seats, "' '"), strings.Join(seats, ",")))
	a := locus(t, nil, "fn", "test", dir)
	require.Regexp(t, `^passed `, a.out, a.err)
}

func TestFnBuild(t *testing.T) {
	to := filepath.Join(t.TempDir(), "square.wasm")
	a := locus(t, nil, "fn", "build", guestModules+"go/square", "--to", to)
	require.Contains(t, a.out, "built "+to, a.err)
	require.Contains(t, locus(t, nil, "fn", "test", to, "5").out, "result   25\n")

	dir := t.TempDir()
	locus(t, nil, "fn", "build", dir).fails(t, "has no main.ts, main.js, build.sh or Go files")
	save(t, dir, "build.sh", "")
	locus(t, nil, "fn", "build", dir).fails(t, "build.sh did not write")
	save(t, dir, "a.c", "")
	t.Setenv("PATH", dir)
	locus(t, nil, "fn", "build", dir).fails(t, "clang is not in PATH: install clang and lld")
	locus(t, nil, "fn", "build", guestModules+"go/square", "--to", to).fails(t, "install Go")
}

func TestFileOfTests(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	save(t, dir, "build.sh", copyScript(t, guestModules+"c/square.wasm", 0))
	require.Contains(t, locus(t, nil, "fn", "test", dir, "square", "-5").out, "result   25\n")
	for text, want := range map[string]string{
		"# a comment\r\n$ square -5\r\nresult 25\r\n$ square five\nerror is not JSON": "",
		"\n$ square 5\nresult 2":           "tests.txt:2: square 5\n  want  result 2\n  got   result   25\n",
		"$ square 5\nresult 25\nresult 25": "want  result 25",
		"$ square five\n$ square 5":        "1 of 2 calls in ",
		"$ square five\nerror other":       "want  error other",
		"$ square 5\nerror":                "want  error",
		"$ square --bogus":                 "unknown flag: --bogus",
		"$ square '5":                      "unclosed quote",
		"$":                                "a call has the name of a function",
		"square 5":                         "tests.txt:1: a test must begin with",
		"":                                 "the project has no tests",
	} {
		save(t, dir, "tests.txt", text)
		a := locus(t, nil, "fn", "test", dir)
		require.Contains(t, a.err, want)
		require.Equal(t, want == "", a.code == 0, "%s: %s", text, a.err)
	}
}

// spawnDev runs "fn dev". await returns its output up to the next line that contains a text.
func spawnDev(t testing.TB, dir, address string) (dev *exec.Cmd, await func(text string) string) {
	self, err := os.Executable()
	require.NoError(t, err)
	r, w, err := os.Pipe()
	require.NoError(t, err)
	dev = exec.CommandContext(t.Context(), self, "fn", "dev", dir, "--addr", address)
	dev.Env = append(os.Environ(), asLocus+"=1")
	dev.Stdout = w
	dev.Stderr = w
	require.NoError(t, dev.Start())
	require.NoError(t, w.Close())
	t.Cleanup(func() { _, _ = dev.Wait(), r.Close() })
	lines := bufio.NewScanner(r)
	return dev, func(text string) (out string) {
		t.Helper()
		require.NoError(t, r.SetReadDeadline(time.Now().Add(2*time.Minute)))
		for !strings.Contains(out, text) {
			require.True(t, lines.Scan(), "no %q in:\n%s", text, out)
			out += lines.Text() + "\n"
		}
		return out
	}
}

func TestFnDevSurvivesErrors(t *testing.T) {
	t.Parallel()
	const module = "../../../../udf/wasm/testdata/everything.wasm"
	args := []string{"--data", t.TempDir(), "--listen", testflag.ReservePort(t), "--gossip-listen", testflag.AnyPort, "--http-listen", testflag.AnyPort}
	node, b := spawnNode(t, args...)
	env, dir := map[string]string{"LOCUS_ADDR": b.Address}, t.TempDir()
	save(t, dir, "build.sh", "exit 3")
	save(t, dir, "tests.txt", "$ panic x")
	_, await := spawnDev(t, dir, b.Address)
	require.Contains(t, await("registered"), "build.sh failed: exit status 3\nnot registered")
	save(t, dir, "build.sh", copyScript(t, module, 1))
	require.Contains(t, await("registered"), "tests.txt failed\nnot registered")
	locus(t, env, "fn", "describe", "panic").fails(t, "not found")

	save(t, dir, "tests.txt", "$ panic x\nerror")
	await("panic@1")
	locus(t, env, "fn", "call", "panic", "--raw", "x")
	await("panic v1 -: crashed")

	require.NoError(t, node.Process.Kill())
	node.ends(t)
	save(t, dir, "build.sh", copyScript(t, module, 2))
	await("no node runs at")
	spawnNode(t, args...)
	await("panic@2")
	locus(t, env, "fn", "call", "panic", "--raw", "x")
	await("panic v2 -: crashed")
}

func TestFnDevEndsItsChildren(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	pipe, err := os.OpenFile(filepath.Join(dir, "pipe"), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	require.NoError(t, err)
	defer pipe.Close()
	save(t, dir, "build.sh", "exec 3> pipe; trap '' INT; sleep 100 & echo started; wait")
	dev, await := spawnDev(t, dir, node(t)["LOCUS_ADDR"])
	await("started")
	require.NoError(t, dev.Process.Signal(os.Interrupt))
	_ = pipe.SetReadDeadline(time.Now().Add(time.Minute)) // not all systems support it
	_, err = io.ReadAll(pipe)
	require.NoError(t, err, "a child still has the pipe open")
}

// TestFnDevRemovesItsOldVersions calls each version, so that the cluster does not prune it.
func TestFnDevRemovesItsOldVersions(t *testing.T) {
	t.Parallel()
	const module = guestModules + "c/transfer.wasm"
	c, dir := locustest.New(t), t.TempDir()
	env := map[string]string{"LOCUS_ADDR": c.Addrs()[0]}
	require.Zero(t, locus(t, env, "fn", "register", module).code)
	save(t, dir, "build.sh", "exit 1")
	_, await := spawnDev(t, dir, c.Addrs()[0])
	for n := 2; n <= 15; n++ {
		locus(t, env, "fn", "call", "transfer", "--key", "accounts/a", "--raw", "x")
		save(t, dir, "build.sh", copyScript(t, module, n))
		await(fmt.Sprintf("registered transfer@%d ", n))
		if n == 3 {
			a := locus(t, env, "schedule", "create", "yearly", "transfer", "--key", "accounts/a", "--cron", "@every 8760h", "--raw")
			require.Zero(t, a.code, a.err)
		}
	}
	save(t, dir, "build.sh", "exit 1")
	await("not registered") // so the round before has ended
	f, err := c.DB.DescribeFunction(t.Context(), "transfer")
	require.NoError(t, err)
	var versions []uint32
	for _, v := range f.Versions {
		versions = append(versions, v.Version)
	}
	require.Equal(t, []uint32{1, 3, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, versions)
}

// BenchmarkSaveToAnswer measures the time from saving the TypeScript file of a new project, while "fn dev" runs, to the
// first answer of the new code.
func BenchmarkSaveToAnswer(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			c, dir := locustest.New(b, locustest.Nodes(nodes)), newProject(b, "ts")
			source, err := os.ReadFile(filepath.Join(dir, "main.ts"))
			require.NoError(b, err)
			_, await := spawnDev(b, dir, c.Addrs()[0])
			require.NotContains(b, await("registered"), "not registered")
			var slowest time.Duration
			for n := 0; b.Loop(); n++ {
				began := time.Now()
				save(b, dir, "main.ts", fmt.Sprintf(`%s
import * as sdk from "@locuskv/functions";
export const edition = sdk.pure(() => %d);`, source, n))
				require.NotContains(b, await("registered"), "not registered")
				got, err := client.NewFunc[any, int]("edition").Call(b.Context(), c.DB, nil)
				require.NoError(b, err)
				require.Equal(b, n, got)
				slowest = max(slowest, time.Since(began))
			}
			b.ReportMetric(slowest.Seconds(), "slowest-s")
		})
	}
}
