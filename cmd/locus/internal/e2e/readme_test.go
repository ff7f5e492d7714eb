//go:build integration

package e2e

import (
	"go/format"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
)

// TestProgramOfTheREADME runs the README's Go program in a module that is set up as docs/guide/clients.md says.
func TestProgramOfTheREADME(t *testing.T) {
	t.Parallel()
	program := codeBlocks(readPage(t, "README.md"), "go")[0]
	formatted, err := format.Source([]byte(program))
	require.NoError(t, err)
	require.Equal(t, string(formatted), program)

	cluster := locustest.New(t, locustest.Functions(functions.All()...))
	dir := t.TempDir()
	save(t, dir, "main.go", strings.Replace(program, "127.0.0.1:7400", cluster.Addrs()[0], 1))
	root, err := filepath.Abs("../../../..")
	require.NoError(t, err)
	setup := shellBlocks(sectionOf(t, readPage(t, "docs/guide/clients.md"), "Go"))
	c := exec.Command("sh", "-ec", strings.Replace(setup, "../locus", `"$0"`, 1)+"go mod tidy\ngo run .", root)
	c.Dir, c.Stderr = dir, t.Output()
	out, err := c.Output()
	require.NoError(t, err)
	require.Equal(t, "1\n", string(out))

	left := locus(t, map[string]string{"LOCUS_ADDR": cluster.Addrs()[0]}, "scan")
	require.Equal(t, "editions\t1\npublished\tHello, world\n", left.out, left.err)
}

// TestRangeFunctionOfTheREADME follows the README's text: it makes the project that the text names, adds the Go
// lines to its init function, and runs the text's commands and call. If the project had the name of the function, the
// function of its template would have that name too.
func TestRangeFunctionOfTheREADME(t *testing.T) {
	readme := readPage(t, "README.md")
	blocks := codeBlocks(readme, "go")
	require.Len(t, blocks, 3)
	function, call := blocks[1], blocks[2]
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

	_, text, _ := strings.Cut(readme, function)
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
