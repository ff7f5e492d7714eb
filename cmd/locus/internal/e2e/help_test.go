package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOverviewFitsATerminal(t *testing.T) {
	a := locus(t, nil, "--help")
	require.Zero(t, a.code)
	require.Equal(t, a.out, locus(t, nil).out)
	require.Equal(t, a.out, locus(t, nil, "help").out)
	require.Less(t, strings.Count(a.out, "\n"), 40, "one line is for the prompt")
	for line := range strings.SplitSeq(a.out, "\n") {
		require.LessOrEqual(t, len(line), 80, line)
	}
	beginning, _, _ := strings.Cut(a.out, "\nCommands:\n")
	for _, word := range []string{"app", "procedure", "TypeScript", "tutorial", "locus demo", "locus start", "locus deploy", "locus put"} {
		require.Contains(t, beginning, word)
	}
}

func TestOverviewLeadsToEveryCommand(t *testing.T) {
	overview, list := locus(t, nil, "--help").out, locus(t, nil, "help", "commands").out
	for _, c := range documentedRoot().Commands() {
		switch {
		case c.IsAdditionalHelpTopicCommand():
			require.Contains(t, overview, "\n  locus help "+c.Name()+" ")
			require.Regexp(t, `^`+regexp.QuoteMeta(c.Short)+`\n\n.`, locus(t, nil, "help", c.Name()).out)
		case c.Name() == "completion" || c.Name() == "help":
			require.Contains(t, overview, "locus "+c.Name())
		default:
			require.Regexp(t, `(?m)^  \w.*(  |, )`+c.Name()+`(,|$)`, overview)
			require.Regexp(t, `\n  `+c.Name()+` +`+regexp.QuoteMeta(c.Short), list)
		}
	}
	require.Contains(t, locus(t, nil, "help", "flags").out, "--addr strings")
}

func TestHelpNamesCommandsThatExist(t *testing.T) {
	text := locus(t, nil, "--help").out + locus(t, nil, "help", "standalone").out
	lines := regexp.MustCompile(`(?m)^  locus (.+?)(?:  |$)|"locus ([^"]+)"`).FindAllStringSubmatch(text, -1)
	require.Greater(t, len(lines), 12)
	root := documentedRoot()
	for _, m := range lines {
		require.Empty(t, unknownIn(root, strings.Fields(m[1]+m[2])), m[0])
	}
}

func TestStandaloneTopicNamesItsPage(t *testing.T) {
	page := regexp.MustCompile(`docs/\S+\.md`).FindString(locus(t, nil, "help", "standalone").out)
	require.FileExists(t, "../../../../"+page)
}

func TestFunctionHelpIsInTheOrderOfUse(t *testing.T) {
	require.Regexp(t, `(?s)^[^\n]*procedures.*\n  new .*\n  build .*\n  test .*\n  register .*\n  call .*\n  remove `, locus(t, nil, "fn", "--help").out)
}

// TestFlagsTopicNamesEveryKeyFlag checks that the meaning of --key is explained for each command that has the flag.
func TestFlagsTopicNamesEveryKeyFlag(t *testing.T) {
	meanings, _, found := strings.Cut(locus(t, nil, "help", "flags").out, "\n--partition\n")
	require.True(t, found)
	for _, c := range allCommands(documentedRoot()) {
		if c.LocalFlags().Lookup("key") != nil {
			require.Contains(t, meanings, " "+strings.TrimPrefix(c.CommandPath(), "locus "))
		}
	}
}
