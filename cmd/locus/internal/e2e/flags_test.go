package e2e

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
)

var listReleased = flag.String("released", "", "the commit of a release: write testdata/commands-COMMIT.txt from the commands as they are")

// TestReleasedCommands keeps scripts working: every command and flag of each release (testdata/commands-*.txt) still
// exists, with the same shorthand and type.
func TestReleasedCommands(t *testing.T) {
	var lines []string
	for _, c := range allCommands(commands.NewRoot(&cli.Env{})) {
		lines = append(lines, surface(c)...)
	}
	slices.Sort(lines)
	if *listReleased != "" {
		require.NoError(t, os.WriteFile("testdata/commands-"+*listReleased+".txt", []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	paths, err := filepath.Glob("testdata/commands-*.txt")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(paths), 5)
	for _, path := range paths {
		released, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Greater(t, strings.Count(string(released), "\n"), 100, path)
		for line := range strings.Lines(string(released)) {
			if line = strings.TrimSpace(line); !slices.Contains(lines, line) {
				t.Errorf("%s: %q does not exist", path, line)
			}
		}
	}
}

// surface lists what scripts may use of a command, one item a line: its name and aliases, and its flags with their
// shorthands and types.
func surface(c *cobra.Command) []string {
	path := c.CommandPath()
	out := []string{path}
	for _, alias := range c.Aliases {
		out = append(out, strings.TrimSuffix(path, c.Name())+alias)
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		line := path + " --" + f.Name + " " + f.Value.Type()
		if f.Shorthand != "" {
			line += " -" + f.Shorthand
		}
		out = append(out, line)
	})
	return out
}
