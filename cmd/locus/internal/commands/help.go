package commands

import (
	"embed"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// overview is the text of "locus --help", with %s in place of the names of the commands. It must fit a terminal
// of 80 columns and 40 lines, so details belong in a topic.
//
//go:embed overview.txt
var overview string

// topics has the texts of "locus help TOPIC". The first line of each is its title.
//
//go:embed topics
var topics embed.FS

// Help lists subcommands in the order in which they were added, which is the order of their use.
func init() { cobra.EnableCommandSorting = false }

// addHelp gives a complete command tree its overview and its help topics.
func addHelp(root *cobra.Command) {
	// The overview lists the names of each group's commands, and the topic "commands" lists their summaries.
	var names, summaries strings.Builder
	for _, g := range root.Groups() {
		var members []string
		fmt.Fprintf(&summaries, "\n%s:\n", g.Title)
		for _, c := range root.Commands() {
			if c.GroupID == g.ID {
				members = append(members, c.Name())
				fmt.Fprintf(&summaries, "  %-11s %s\n", c.Name(), c.Short)
			}
		}
		fmt.Fprintf(&names, "  %-14s %s\n", g.Title, strings.Join(members, ", "))
	}

	topic := func(name, text string) {
		title, _, _ := strings.Cut(text, "\n")
		root.AddCommand(&cobra.Command{Use: name, Short: title, Long: text})
	}
	topic("commands", "All commands of locus\n"+summaries.String())
	// Each topic is an embedded file, followed by the text given here.
	endings := map[string]string{"flags": root.PersistentFlags().FlagUsages(), "exit-status": "", "standalone": ""}
	for name, ending := range endings {
		text, _ := topics.ReadFile("topics/" + name + ".txt") // the file is embedded
		topic(name, string(text)+ending)
	}

	// Only the root prints the overview in place of the standard help.
	standard := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if c == root {
			fmt.Fprintf(c.OutOrStdout(), overview, &names)
		} else {
			standard(c, args)
		}
	})
}
