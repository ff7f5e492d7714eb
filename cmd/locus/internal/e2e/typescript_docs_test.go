//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doctest"
)

// TestTypeScriptGuide follows the guide in a new project: it checks the types of its functions and of those that test the
// SDK, runs its tests.txt, and compares the answers of its commands with those of a node.
func TestTypeScriptGuide(t *testing.T) {
	t.Parallel()
	address := followGuide(t, "typescript.md", "npm install\n```", "shop.wasm")
	require.Eventually(t, func() bool {
		return strings.TrimSpace(locus(t, map[string]string{"LOCUS_ADDR": address}, "get", "revenue").out) == "4000"
	}, time.Minute, 50*time.Millisecond, "the trigger has not run")
}

func TestViewsGuide(t *testing.T) {
	t.Parallel()
	followGuide(t, "views.md", "named `blog`:", "blog.wasm")
}

// followGuide runs the commands that follow a text in a guide, and returns the address of the node.
func followGuide(t *testing.T, guide, after, module string) string {
	name := "../../../../docs/guide/" + guide
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	calls, want, err := doctest.Script(name)
	require.NoError(t, err)
	var source, tests strings.Builder
	for _, block := range regexp.MustCompile("(?s)```ts\n(.*?)```").FindAllSubmatch(page, -1) {
		source.Write(block[1])
	}
	_, section, hasTests := strings.Cut(string(page), "## Testing")
	for _, line := range regexp.MustCompile(`(?m)^    (.*\n)`).FindAllStringSubmatch(section, -1) {
		tests.WriteString(line[1])
	}
	require.Equal(t, hasTests, tests.Len() > 0)
	dir, address := newProject(t, "ts"), locustest.New(t).Addrs()[0]
	save(t, dir, "main.ts", source.String())
	save(t, dir, "tests.txt", tests.String())
	require.NoError(t, os.CopyFS(dir+"/sdk", os.DirFS("../build/jsbuild/testdata")))
	_, examples, found := strings.Cut(string(page), after)
	require.True(t, found)
	setup := strings.ReplaceAll(shellBlocks(examples), module, "*.wasm") // the module is named after the directory
	script := exec.Command("sh", "-ec", "{\n"+setup+"} >&2\nset +e\n"+calls)
	script.Dir, script.Env = dir, append(append(os.Environ(), newTour(t).env...), "LOCUS_ADDR="+address)
	var notes strings.Builder
	script.Stderr = &notes
	out, err := script.Output()
	require.NoError(t, err, "%s%s", out, &notes)
	require.Equal(t, want, string(out))
	return address
}
