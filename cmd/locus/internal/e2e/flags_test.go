package e2e

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
)

var listReleased = flag.Bool("released", false, "write testdata/commands.txt from the commands as they are")

// TestReleasedCommands keeps scripts working: every command and flag of the newest release still exists, with the same
// shorthand and type. A line leaves testdata/commands.txt only together with an upgrade step in the changelog.
func TestReleasedCommands(t *testing.T) {
	var lines []string
	for _, c := range allCommands(commands.NewRoot(&cli.Env{})) {
		lines = append(lines, surface(c)...)
	}
	slices.Sort(lines)
	const path = "testdata/commands.txt"
	if *listReleased {
		require.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	released, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Greater(t, strings.Count(string(released), "\n"), 100)
	for line := range strings.Lines(string(released)) {
		if line = strings.TrimSpace(line); !slices.Contains(lines, line) {
			t.Errorf("%q does not exist", line)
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
