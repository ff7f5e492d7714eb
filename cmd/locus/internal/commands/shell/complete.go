package shell

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
)

// tabTime is how long the Tab key may take. If the cluster does not answer by then, nothing is offered.
const tabTime = 300 * time.Millisecond

// complete lists the completions of the word before the cursor.
func (p *session) complete(text string, pos int) (head string, offers []string, tail string) {
	before, tail := string([]rune(text)[:pos]), string([]rune(text)[pos:])
	line := prompt.Split(before)
	head = before[:line.Last]
	words := line.Words
	if line.Last == len(before) {
		words = append(words, "")
	}
	if line.HasPipe {
		return head, nil, tail
	}
	ctx, cancel := p.env.WithHintTimeout(context.Background(), tabTime)
	defer cancel()
	candidates := p.candidates(ctx, words)
	for _, word := range candidates {
		offers = append(offers, prompt.Quote(word))
	}
	switch {
	case len(offers) != 1 || tail != "":
	case strings.HasSuffix(candidates[0], string(filepath.Separator)):
		if _, err := os.Stat(candidates[0]); err == nil {
			offers[0] = strings.TrimSuffix(offers[0], "'") // a directory: the word goes on, within its quotes
		}
	case !strings.HasSuffix(offers[0], "="):
		offers[0] += " " // the only completion, so the word is finished
	}
	return head, offers, tail
}

// candidates gets the completions of the last word from the command tree, as the completion scripts of other shells do.
func (p *session) candidates(ctx context.Context, words []string) []string {
	var out bytes.Buffer
	_, root := p.tree(&out)
	root.SetErr(io.Discard)
	root.SetArgs(append([]string{cobra.ShellCompNoDescRequestCmd}, words...))
	if err := root.ExecuteContext(ctx); err != nil {
		return nil
	}
	list := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
	how, _ := strconv.Atoi(strings.TrimPrefix(list[len(list)-1], ":")) // the last line; see cobra.ShellCompDirective
	directive, list := cobra.ShellCompDirective(how), list[:len(list)-1]
	typed := words[len(words)-1]
	switch {
	case directive&cobra.ShellCompDirectiveFilterFileExt != 0:
		return files(typed, list)
	case directive == cobra.ShellCompDirectiveDefault && len(list) == 0:
		return files(typed, nil)
	}
	list = slices.DeleteFunc(list, func(word string) bool { return !strings.HasPrefix(word, typed) })
	if len(list) >= cli.CompletionLimit {
		// The list may be cut off. The added entry keeps the editor from inserting a common prefix that keys beyond the
		// limit may not share.
		list = append(list[:cli.CompletionLimit/2], typed+"…")
	}
	return list
}

// files lists the directories, and the files with one of the extensions, whose paths begin with typed. No extensions
// mean all files.
func files(typed string, extensions []string) (out []string) {
	dir, name := filepath.Split(typed)
	entries, _ := os.ReadDir(cmp.Or(dir, ".")) // an unreadable directory offers no completions
	for _, e := range entries {
		switch {
		case !strings.HasPrefix(e.Name(), name) || name == "" && strings.HasPrefix(e.Name(), "."):
		case string(prompt.Text([]byte(e.Name()))) != e.Name():
		case e.IsDir():
			out = append(out, dir+e.Name()+string(filepath.Separator))
		case len(extensions) == 0 || slices.Contains(extensions, strings.TrimPrefix(filepath.Ext(e.Name()), ".")):
			out = append(out, dir+e.Name())
		}
	}
	return out
}
