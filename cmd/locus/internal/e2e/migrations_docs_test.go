//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doctest"
)

// TestMigrationsGuide makes each example the main file of one project, checks its types, and runs the commands that follow.
func TestMigrationsGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/guide/migrations.md")
	require.NoError(t, err)
	dir := t.TempDir() + "/wiki"
	require.NoError(t, os.Rename(newProject(t, "ts"), dir))
	env := append(append(os.Environ(), newTour(t).env...), "LOCUS_ADDR="+locustest.New(t).Addrs()[0])

	parts := strings.Split(string(page), "```ts\n")[1:]
	require.Len(t, parts, 5)
	imports, _, _ := strings.Cut(parts[0], "\n")
	testsBlock := regexp.MustCompile("(?s)```text\n(.*?)```")
	progress := regexp.MustCompile(`(?m)^(  |built ).*\n`)

	for _, part := range parts {
		source, rest, _ := strings.Cut(part, "```\n")
		save(t, dir, "main.ts", imports+strings.TrimPrefix(source, imports))
		if tests := testsBlock.FindStringSubmatch(rest); tests != nil {
			save(t, dir, "tests.txt", tests[1])
		}
		save(t, dir, "part.md", testsBlock.ReplaceAllString(rest, ""))
		commands, want, err := doctest.Script(dir + "/part.md")
		require.NoError(t, err)

		script := exec.Command("sh", "-c", "npm run --silent check\n"+commands)
		script.Dir, script.Env = dir, env
		out, err := script.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, want, progress.ReplaceAllString(string(out), ""))
	}
}
