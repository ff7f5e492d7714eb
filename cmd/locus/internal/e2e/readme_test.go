//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestRangeFunctionOfTheREADME builds the README's Go function in a new project, and runs it with the README's call.
func TestRangeFunctionOfTheREADME(t *testing.T) {
	t.Parallel()
	readme, err := os.ReadFile("../../../../README.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(readme), -1)
	require.Len(t, blocks, 2)
	function, call := blocks[0][1], blocks[1][1]
	require.Equal(t, 10, strings.Count(function, "\n"))
	self, err := os.ReadFile("readme_test.go")
	require.NoError(t, err)
	require.Contains(t, string(self), call)

	dir := newProject(t, "go")
	source, err := os.ReadFile(filepath.Join(dir, "main.go"))
	require.NoError(t, err)
	save(t, dir, "main.go", strings.Replace(string(source), "func init() {", "func init() {\n"+function, 1))
	cluster := locustest.New(t)
	env, ctx, db := map[string]string{"LOCUS_ADDR": cluster.Addrs()[0]}, t.Context(), cluster.DB
	flights := "LAS/1\t{\"delay\":40}\nLAS/2\t{\"delay\":-3}\nLAS/3\t{\"delay\":95}\nLAS/4\t{\"delay\":7}\nORD/1\t{\"delay\":300}\n"
	for _, args := range [][]string{
		{"fn", "build", dir},
		{"fn", "register", filepath.Join(dir, filepath.Base(dir)+".wasm")},
		{"keyspace", "create", "flights", "--split-at", "LAS/3"},
		{"put", "-", "-k", "flights"},
	} {
		a := locusWith(t, flights, env, args...)
		require.Zero(t, a.code, "%v: %s", args, a.err)
	}

	worst, err := client.NewRangeFunc[any, int]("worst").Run(ctx, db.Keyspace("flights").Prefix([]byte("LAS/")), nil)
	require.NoError(t, err)
	require.Equal(t, 95, worst)
}
