// Package docs tests the documentation: its size, line lengths, links, the index, and the names of files, functions
// and tests.
package docs

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// widest is the maximum length of a line of text. Tables and code may be wider.
const widest = 130

// page is a file of the documentation. Its name is relative to the root of the repository.
type page struct {
	name, text string
}

// pages returns every Markdown file under docs, and the pages of the manual that are outside it.
func pages(t *testing.T) (list []page) {
	t.Helper()
	names := []string{"../README.md", "../CHANGELOG.md", "../CONTRIBUTING.md", "../deploy/README.md", "../examples/tickets/README.md"}
	require.NoError(t, filepath.WalkDir(".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".md") {
			names = append(names, name)
		}
		return err
	}))
	for _, name := range names {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		list = append(list, page{name: path.Clean("docs/" + filepath.ToSlash(name)), text: string(text)})
	}
	require.Greater(t, len(list), 8)
	return list
}

// prose calls f with each line that is neither in a code block nor in a table.
func (p page) prose(f func(number int, line string)) {
	p.written(func(number int, line string) {
		if !strings.HasPrefix(line, "|") {
			f(number, line)
		}
	})
}

// written calls f with each line that is not in a code block.
func (p page) written(f func(number int, line string)) {
	code := false
	for i, line := range strings.Split(p.text, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			code = !code
			continue
		}
		if !code && !strings.HasPrefix(line, "    ") {
			f(i+1, line)
		}
	}
}

func TestLinesAreShort(t *testing.T) {
	for _, p := range pages(t) {
		p.prose(func(number int, line string) {
			if n := len([]rune(line)); n > widest {
				t.Errorf("%s:%d has %d columns", p.name, number, n)
			}
		})
	}
}

// TestManualIsShort keeps the hand-written pages under docs at a size that one person can read.
func TestManualIsShort(t *testing.T) {
	size := 0
	for _, p := range pages(t) {
		generated := p.name == "docs/reference/flags.md" || p.name == "docs/reference/metrics.md"
		specification := p.name == "docs/internals/format.md" || p.name == "docs/reference/abi.md"
		if strings.HasPrefix(p.name, "docs/") && !generated && !specification {
			size += len(p.text)
		}
	}
	require.LessOrEqual(t, size, 330_000, "move details to doc comments, help texts or error messages")
}

var link = regexp.MustCompile(`\]\(([^)#\s]*)(#[^)\s]*)?\)`)

func TestLinksResolve(t *testing.T) {
	for _, p := range pages(t) {
		p.written(func(number int, line string) {
			for _, m := range link.FindAllStringSubmatch(line, -1) {
				if err := p.resolve(m[1], m[2]); err != nil {
					t.Errorf("%s:%d: %v", p.name, number, err)
				}
			}
		})
	}
}

// TestPagesAreIndexed checks that a README.md links to each page.
func TestPagesAreIndexed(t *testing.T) {
	all := pages(t)
	indexed := map[string]bool{"README.md": true}
	for _, p := range all {
		if path.Base(p.name) != "README.md" {
			continue
		}
		for _, m := range link.FindAllStringSubmatch(p.text, -1) {
			indexed[path.Join(path.Dir(p.name), m[1])] = true
		}
	}
	for _, p := range all {
		if !indexed[p.name] {
			t.Errorf("%s is not listed in any README.md", p.name)
		}
	}
}

// resolve checks that the target of a link exists: a file, and a heading in it.
func (p page) resolve(target, heading string) error {
	if strings.Contains(target, "://") {
		return nil
	}
	text := p.text
	if target != "" {
		name := filepath.Join("..", path.Dir(p.name), target)
		if info, err := os.Stat(name); err != nil || info.IsDir() {
			return err
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		text = string(b)
	}
	if heading == "" {
		return nil
	}
	for _, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(line, "#") && "#"+anchor(strings.TrimLeft(line, "# ")) == heading {
			return nil
		}
	}
	return fmt.Errorf("there is no heading %s", heading)
}

var dropped = regexp.MustCompile(`[^\p{L}\p{N}\- _]`)

// anchor is the anchor that GitHub gives a heading.
func anchor(heading string) string {
	return strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

var (
	span = regexp.MustCompile("`([^`]+)`")
	// named matches a Go file, optionally with its folder, and with functions or types in it: "store.go: claim".
	named = regexp.MustCompile(`^([\w/-]*\w\.go)(?:: ([\w., ]+))?$`)
	tests = regexp.MustCompile(`\b(Test|Fuzz|Benchmark)[A-Z][A-Za-z0-9]+`)
)

// TestNamesExist checks that each Go file, function and test that the documentation names exists.
func TestNamesExist(t *testing.T) {
	files, all := sources(t)
	for _, p := range pages(t) {
		for _, m := range span.FindAllStringSubmatch(strings.ReplaceAll(p.text, "\n", " "), -1) {
			n := named.FindStringSubmatch(m[1])
			if n == nil {
				continue
			}
			text := ""
			for name, source := range files {
				if name == n[1] || strings.HasSuffix(name, "/"+n[1]) {
					text += source
				}
			}
			if text == "" {
				t.Errorf("%s: there is no file %s", p.name, n[1])
				continue
			}
			for _, member := range strings.Split(n[2], ", ") {
				if name := member[strings.LastIndex(member, ".")+1:]; !strings.Contains(text, name) {
					t.Errorf("%s: %s has no %s", p.name, n[1], member)
				}
			}
		}
		for _, name := range tests.FindAllString(p.text, -1) {
			if !strings.Contains(all, "func "+name) {
				t.Errorf("%s: there is no %s", p.name, name)
			}
		}
	}
}

// sources returns the Go files of the repository by name, and all of their text together.
func sources(t *testing.T) (files map[string]string, all string) {
	t.Helper()
	files = make(map[string]string)
	var b strings.Builder
	tree := os.DirFS("..")
	require.NoError(t, fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(name, ".go") {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		files[name] = string(text)
		b.Write(text)
		return err
	}))
	return files, b.String()
}

// TestPackagesAreDescribed checks that every package has a package comment.
func TestPackagesAreDescribed(t *testing.T) {
	files, _ := sources(t)
	described := make(map[string]bool)
	for name, text := range files {
		if strings.Contains(name, "testdata/") || strings.HasPrefix(text, "// Code generated") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, text, parser.PackageClauseOnly|parser.ParseComments)
		require.NoError(t, err)
		dir := path.Dir(name)
		if f.Doc != nil {
			described[dir] = true
		} else if !described[dir] {
			described[dir] = false
		}
	}
	require.Greater(t, len(described), 50)
	for dir, ok := range described {
		if !ok {
			t.Errorf("the package in %s has no comment", dir)
		}
	}
}
