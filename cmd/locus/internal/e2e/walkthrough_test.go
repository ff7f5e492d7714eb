//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// walkthrough follows a page of the guide from top to bottom, in a shell and against one node.
type walkthrough struct {
	*locustest.Cluster
	t    *testing.T
	page string
	dir  string
	env  []string
}

func newWalkthrough(t *testing.T, page string) *walkthrough {
	t.Parallel()
	text, err := os.ReadFile("../../../../docs/guide/" + page)
	require.NoError(t, err)

	w := &walkthrough{Cluster: locustest.New(t), t: t, page: string(text), dir: t.TempDir()}
	w.env = append(os.Environ(), newTour(t).env...)
	w.env = append(w.env, "LOCUS_ADDR="+w.Addrs()[0])
	return w
}

// inTypeScriptProject continues in a new project with this name.
func (w *walkthrough) inTypeScriptProject(name string) {
	w.dir = filepath.Join(w.dir, name)
	require.NoError(w.t, os.Rename(newProject(w.t, "ts"), w.dir))
}

// follow runs the page's commands, and passes each other block to edit, which puts it into the project.
func (w *walkthrough) follow(edit func(language, code string)) {
	blocks := regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(w.page, -1)
	require.Len(w.t, blocks, strings.Count(w.page, "```")/2)

	for _, block := range blocks {
		if block[1] != "sh" && block[1] != "console" {
			edit(block[1], block[2])
			continue
		}
		steps, err := readTour(block[0])
		require.NoError(w.t, err)
		for _, s := range steps {
			w.take(s)
		}
	}
}

// take runs a command. If the page shows its answer, the width of columns does not matter, and "…" stands for
// any text within a line.
func (w *walkthrough) take(s tourStep) {
	if dir, ok := strings.CutPrefix(s.command, "cd "); ok {
		w.dir = filepath.Join(w.dir, dir)
		return
	}
	got := w.run(s.command)
	if s.shown {
		want := strings.ReplaceAll(regexp.QuoteMeta(withSingleSpaces(s.answer)), "…", ".*")
		require.Regexp(w.t, "^"+want+"$", withSingleSpaces(got), s.command)
	}
}

// run returns the standard output of a command, which must succeed.
func (w *walkthrough) run(command string) string {
	var notes strings.Builder
	c := exec.CommandContext(w.t.Context(), "sh", "-c", command)
	c.Dir = w.dir
	c.Env = w.env
	c.Stderr = &notes
	out, err := c.Output()
	require.NoError(w.t, err, "%s\n%s%s", command, out, &notes)
	w.t.Logf("$ %s\n%s%s", command, out, &notes)
	return string(out)
}

func (w *walkthrough) read(file string) string {
	text, err := os.ReadFile(filepath.Join(w.dir, file))
	require.NoError(w.t, err)
	return string(text)
}

func withSingleSpaces(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(strings.Join(strings.Fields(line), " ") + "\n")
	}
	return out.String()
}
