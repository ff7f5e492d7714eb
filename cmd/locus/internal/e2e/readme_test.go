//go:build integration

package e2e

import (
	"go/format"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestRangeFunctionOfTheREADME follows the README's text: it makes the project that the text names, adds the Go
// lines to its init function, and runs the text's commands and call. If the project had the name of the function, the
// function of its template would have that name too.
func TestRangeFunctionOfTheREADME(t *testing.T) {
	readme, err := os.ReadFile("../../../../README.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(readme), -1)
	require.Len(t, blocks, 2)
	function, call := blocks[0][1], blocks[1][1]
	formatted, err := format.Source([]byte(function))
	require.NoError(t, err)
	require.Equal(t, string(formatted), function)
	self, err := os.ReadFile("readme_test.go")
	require.NoError(t, err)
	require.Contains(t, string(self), call)

	cluster := locustest.New(t)
	env := map[string]string{"LOCUS_ADDR": cluster.Addrs()[0]}
	ctx := t.Context()
	db := cluster.DB
	run := func(input string, args ...string) {
		a := locusWith(t, input, env, args...)
		require.Zero(t, a.code, "%v: %s", args, a.err)
		require.NotContains(t, a.err, "warning", args)
	}
	run("", "keyspace", "create", "flights", "--split-at", "LAS/3")
	run("LAS/1\t{\"delay\":40}\nLAS/2\t{\"delay\":-3}\nLAS/3\t{\"delay\":95}\nORD/1\t{\"delay\":300}\n",
		"put", "-", "-k", "flights")

	_, text, _ := strings.Cut(string(readme), function)
	commands := regexp.MustCompile("`locus (fn [^`]*)`").FindAllStringSubmatch(text, -1)
	require.Len(t, commands, 3)
	t.Chdir(t.TempDir())
	create := strings.Fields(commands[0][1])
	run("", create...)
	project := create[len(create)-1]
	source, err := os.ReadFile(filepath.Join(project, "main.go"))
	require.NoError(t, err)
	save(t, project, "main.go", strings.Replace(string(source), "func init() {", "func init() {\n"+function, 1))
	for _, command := range commands[1:] {
		run("", strings.Fields(command[1])...)
	}

	worst, err := client.NewRangeFunc[any, int]("worst").Run(ctx, db.Keyspace("flights").Prefix([]byte("LAS/")), nil)
	require.NoError(t, err)
	require.Equal(t, 95, worst)
}
