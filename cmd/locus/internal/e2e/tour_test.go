//go:build integration

package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server"
)

// TestTour runs the commands of README.md from "Five minutes" on, and then those of docs/guide/functions.md, line by line, as
// a user would who has just cloned this repository: with a shell, in a folder that contains examples/, against the
// nodes that the README starts. The answers that the pages show must be the real ones. Only the ports of the nodes
// differ, so that the test does not collide with other programs.
func TestTour(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "sh")
	text, err := os.ReadFile("../../../../README.md")
	require.NoError(t, err)
	_, text, found := bytes.Cut(text, []byte("\n## Five minutes\n"))
	require.True(t, found, `README.md has no heading "Five minutes"`)
	functions, err := os.ReadFile("../../../../docs/guide/functions.md")
	require.NoError(t, err)
	steps, err := readTour(string(text) + string(functions))
	require.NoError(t, err)
	require.NotEmpty(t, steps)

	r := newTour(t)
	for _, s := range steps {
		done := t.Run(s.command, func(t *testing.T) { r.take(t, s) })
		require.True(t, done || !s.starts(), "nothing works without this node")
	}
}

// tourStep is a command of the README.
type tourStep struct {
	command string
	answer  string // what the README shows below it
	shown   bool   // the README shows the answer, which may be empty
}

// starts says whether the command runs a node.
func (s tourStep) starts() bool { return strings.HasPrefix(s.command, "locus start") }

// readTour extracts the commands from the fenced blocks of a text: each line of a block marked sh, and the text after
// "$ " in one marked console. A backslash at the end of a line continues it.
func readTour(text string) (steps []tourStep, err error) {
	language, inside := "", false
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if mark, ok := strings.CutPrefix(line, "```"); ok {
			inside = !inside
			if language = mark; inside && !slices.Contains([]string{"sh", "console", "go"}, language) {
				return nil, errors.New("README.md has a block of another kind than sh, console and go: " + line)
			}
			continue
		}
		command, prompt := strings.CutPrefix(line, "$ ")
		last := len(steps) - 1
		switch {
		case !inside || language == "go":
		case last >= 0 && strings.HasSuffix(steps[last].command, `\`):
			steps[last].command += "\n" + strings.TrimPrefix(line, "> ")
		case language == "sh" && line != "":
			steps = append(steps, tourStep{command: line})
		case prompt:
			steps = append(steps, tourStep{command: command, shown: true})
		case language == "console" && last < 0:
			return nil, errors.New("README.md shows an answer before a command: " + line)
		case language == "console":
			steps[last].answer += line + "\n"
		}
	}
	return steps, nil
}

// tour is the state of a user who follows the README.
type tour struct {
	t     *testing.T // of the whole tour: its end ends the nodes
	dir   string
	env   []string
	nodes map[string]string // maps a node's address in the README to its address here
}

func newTour(t *testing.T) *tour {
	r := &tour{t: t, dir: t.TempDir(), nodes: make(map[string]string)}
	root, err := filepath.Abs("../../../..")
	require.NoError(t, err)
	require.NoError(t, os.Symlink(filepath.Join(root, "examples"), filepath.Join(r.dir, "examples")))
	self, err := os.Executable()
	require.NoError(t, err)
	bin := t.TempDir()
	require.NoError(t, os.Symlink(self, filepath.Join(bin, "locus")))
	r.env = []string{asLocus + "=1", "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}
	return r
}

// take runs a command and compares its answer.
func (r *tour) take(t *testing.T, s tourStep) {
	switch {
	case strings.HasPrefix(s.command, "go install "):
		r.skipInstall(t, s.command)
	case s.starts():
		r.startNode(t, s.command)
		return
	case strings.HasPrefix(s.command, "locus fn build "):
		r.skipBuild(t, strings.TrimPrefix(s.command, "locus fn build "))
	}
	require.NotEmpty(t, r.nodes, "the README has started no node yet")
	// A command that follows a log would run until Ctrl-C. TestFunctionLogs tests that.
	command := strings.Replace(r.here(t, s.command), " --follow", " --follow=false", 1)
	c := exec.CommandContext(t.Context(), "sh", "-c", command)
	c.Dir, c.Env = r.dir, append(os.Environ(), r.env...)
	var out, notes strings.Builder
	c.Stdout, c.Stderr = &out, &notes
	err := c.Run()
	if s.answer == "" { // otherwise the README may show a command that fails
		require.NoError(t, err, "%s", notes.String())
	}
	if strings.HasPrefix(command, "locus fn logs ") {
		return // the log may still be empty
	}
	if !s.shown {
		require.NotEmpty(t, out.String(), "a command that finds nothing is not what the README means")
		return
	}
	want, came := withoutBuild(s.answer), withoutBuild(out.String()+notes.String())
	if err == nil && came != want { // the README may leave out the notes of a command that has succeeded
		came = withoutBuild(out.String())
	}
	require.Equal(t, want, came, "what the README shows, and what came")
}

var address = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// here replaces the addresses of the README's nodes in a command by those that they have here.
func (r *tour) here(t *testing.T, command string) string {
	return address.ReplaceAllStringFunc(command, func(a string) string {
		require.Contains(t, r.nodes, a, "no node of the README listens there")
		return r.nodes[a]
	})
}

// spawn runs a command that does not end by itself.
func (r *tour) spawn(command string) *process {
	return spawnIn(r.t, nil, "sh", r.env, "-c", `cd "$0" && exec `+command, r.dir)
}

// startNode runs a node of the README on a free port.
func (r *tour) startNode(t *testing.T, command string) {
	listen := regexp.MustCompile(` --listen (\S+)`)
	at := server.DefaultListen
	if m := listen.FindStringSubmatch(command); m != nil {
		at = m[1]
	}
	require.NotContains(t, r.nodes, at, "two nodes of the README listen there")
	command = r.here(t, listen.ReplaceAllString(command, ""))
	p := r.spawn(command + " --listen 127.0.0.1:0 --output json")
	r.nodes[at] = p.serves(t).Address
	if at == server.DefaultListen {
		r.env = append(r.env, "LOCUS_ADDR="+r.nodes[at])
	}
}

// skipInstall skips the installation of locus: the tour uses the program that the test has built.
func (r *tour) skipInstall(t *testing.T, command string) {
	program, err := os.Stat("../..")
	require.NoError(t, err)
	installed, err := os.Stat(filepath.Join("../../../..", strings.TrimPrefix(command, "go install ")))
	require.NoError(t, err)
	require.True(t, os.SameFile(program, installed), "what is installed is not locus")
	t.Skip("the test has built this program already")
}

// skipBuild skips the build of a function in C if there is no compiler for it. An equivalent function takes its place,
// so that the commands after it are still tested.
func (r *tour) skipBuild(t *testing.T, project string) {
	folder := filepath.Join(r.dir, project)
	require.DirExists(t, folder)
	for _, tool := range []string{"clang", "wasm-ld"} {
		if _, err := exec.LookPath(tool); err != nil {
			module := goguest.Module(t, "examples/guests/go/counter")
			require.NoError(t, os.WriteFile(filepath.Join(folder, filepath.Base(folder)+".wasm"), module, 0o600))
			testflag.Missing(t, tool)
		}
	}
}

// withoutBuild removes from an answer what depends on the compiler of a function: its size and its fuel.
func withoutBuild(answer string) string {
	answer = regexp.MustCompile(`(?m)^(fuel +)[\d,]+$`).ReplaceAllString(answer, "${1}N")
	return regexp.MustCompile(`(?m)^(registered .*, |built .*\()[\d.]+ [kM]B\)$`).ReplaceAllString(answer, "${1}SIZE)")
}
