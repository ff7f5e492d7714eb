package e2e

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
)

// spoken matches command lines of Locus in the documentation: in code blocks, and between backquotes.
var spoken = regexp.MustCompile("(?m)^(?:\\$ |    )?locus ([^\n#|&>]+)|`locus ([^`]+)`")

// written matches texts that only look like command lines: ones that Locus writes into modules and files or at its
// prompt.
var written = regexp.MustCompile(`^(1|auth 1|backup, format 1|continuation token, format 1|data format N|v\d.* at .*)$`)

// TestDocumentedCommandsExist: every command and flag in the documentation exists.
func TestDocumentedCommandsExist(t *testing.T) {
	root := documentedRoot()
	names, err := filepath.Glob("../../../../docs/*/*.md")
	require.NoError(t, err)
	found := 0
	for _, name := range append(names, "../../../../README.md", "../../../../docs/tutorial.md", "../../../../deploy/README.md") {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		for _, m := range spoken.FindAllStringSubmatch(string(text), -1) {
			if written.MatchString(m[1] + m[2]) {
				continue
			}
			found++
			if wrong := unknownIn(root, strings.Fields(m[1]+m[2])); wrong != "" {
				t.Errorf("%s: locus %s%s: there is no %s", filepath.Base(name), m[1], m[2], wrong)
			}
		}
	}
	require.Greater(t, found, 100)
}

// documentedRoot returns the command tree, including the help and completion commands that cobra adds at run time.
func documentedRoot() *cobra.Command {
	root := commands.NewRoot(&cli.Env{Streams: cli.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard, Getenv: func(string) string { return "" }}})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	return root
}

// unknownIn returns the first word of a command line that should be a command or flag and does not exist.
func unknownIn(c *cobra.Command, words []string) string {
	if len(words) > 1 && words[0] == "help" && words[1] != "COMMAND" {
		words = words[1:]
	}
	for len(words) > 0 && c.HasSubCommands() {
		next := slices.IndexFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.Name() == words[0] || sub.HasAlias(words[0]) })
		if next < 0 {
			break
		}
		c, words = c.Commands()[next], words[1:]
	}
	if c.HasSubCommands() && len(words) > 0 && !strings.HasPrefix(words[0], "-") && words[0] != "..." {
		return words[0]
	}
	c.InitDefaultHelpFlag()
	for _, w := range words {
		if flag, ok := strings.CutPrefix(w, "--"); ok && flag != "" {
			if flag, _, _ = strings.Cut(flag, "="); c.Flag(strings.TrimRight(flag, ",.")) == nil && flag != "version" {
				return w
			}
		}
	}
	return ""
}

var (
	// started matches the lines of deploy/ with the flags of nodes.
	started = regexp.MustCompile(`(?m)^.*(\bstart\b|LOCUS_FLAGS=|join\b|- --).*$`)
	dashed  = regexp.MustCompile(`--[a-z][a-z-]+`)
)

// TestDeployedFlagsExist: the files in deploy/ start nodes with flags that exist.
func TestDeployedFlagsExist(t *testing.T) {
	root := documentedRoot()
	for name, least := range map[string]int{"systemd/locus.service": 1, "docker/compose.yaml": 11, "kubernetes/locus.yaml": 5, "README.md": 3} {
		text, err := os.ReadFile("../../../../deploy/" + name)
		require.NoError(t, err)
		found := 0
		for _, line := range started.FindAllString(string(text), -1) {
			for _, flag := range dashed.FindAllString(line, -1) {
				found++
				require.Empty(t, unknownIn(root, []string{"start", flag}), "%s: %s", name, line)
			}
		}
		require.GreaterOrEqual(t, found, least, name)
	}
}
