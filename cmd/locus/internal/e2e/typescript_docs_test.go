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

// TestTypeScriptGuide also checks the types of the functions that test the SDK.
func TestTypeScriptGuide(t *testing.T) {
	followGuide(t, "typescript.md", "npm install\n```", "traffic", "")
}

// followGuide puts a guide's functions into a new project. It runs the commands in prepare and those that follow
// a text in the guide, and compares their answers with those of a node.
func followGuide(t *testing.T, guide, after, project, prepare string) {
	t.Parallel()
	name := "../../../../docs/guide/" + guide
	page, err := os.ReadFile(name)
	require.NoError(t, err)
	calls, want, err := doctest.Script(name)
	require.NoError(t, err)
	var source strings.Builder
	for _, block := range regexp.MustCompile("(?s)```ts\n(.*?)```").FindAllSubmatch(page, -1) {
		source.Write(block[1])
	}
	dir, address := t.TempDir()+"/"+project, locustest.New(t).Addrs()[0]
	require.NoError(t, os.Rename(newProject(t, "ts"), dir))
	save(t, dir, "main.ts", source.String())
	require.NoError(t, os.CopyFS(dir+"/sdk", os.DirFS("../build/jsbuild/testdata")))
	require.NoError(t, os.RemoveAll(dir+"/sdk/clienttypes")) // it imports the client by its path in the repository
	_, examples, found := strings.Cut(string(page), after)
	require.True(t, found)
	setup := prepare + "\n" + shellBlocks(examples)
	script := exec.Command("sh", "-ec", "{\n"+setup+"} >&2\nset +e\n"+calls)
	script.Dir, script.Env = dir, append(append(os.Environ(), newTour(t).env...), "LOCUS_ADDR="+address)
	var notes strings.Builder
	script.Stderr = &notes
	out, err := script.Output()
	require.NoError(t, err, "%s%s", out, &notes)
	require.Equal(t, want, string(out))
}
