package importrules

import (
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// TestNoPackageIsPublicByAccident refuses an importable package that CONTRIBUTING.md does not list, unless a release
// already has it. A release has to keep every exported name of such a package forever.
func TestNoPackageIsPublicByAccident(t *testing.T) {
	present := importable(t, os.DirFS("../../.."))
	known := slices.Concat(publicPackages(t), releasedPackages(t))
	for _, dir := range present {
		if !slices.Contains(known, dir) {
			t.Errorf("other modules can import %s: move it under internal or, if users need it, list it in CONTRIBUTING.md", dir)
		}
	}
	for _, dir := range known {
		if !slices.Contains(present, dir) {
			t.Errorf("%s is listed, but is not an importable package", dir)
		}
	}
}

func TestImportablePackagesAreFound(t *testing.T) {
	library := &fstest.MapFile{Data: []byte("package x\n")}
	require.Equal(t, []string{".", "a/b", "guest", "nested"}, importable(t, fstest.MapFS{
		"x.go":              library,
		"a/b/x.go":          library,
		"a/internal/c/x.go": library,
		"a/testdata/x.go":   library,
		"command/x.go":      {Data: []byte("package main\n")},
		"guest/x.go":        {Data: []byte("//go:build wasip1\n\npackage x\n")},
		"nested/go.mod":     {},
		"nested/x.go":       library,
		"tests/x_test.go":   library,
	}))
}

// publicPackages returns the packages in the first column of the table of public packages in CONTRIBUTING.md.
func publicPackages(t *testing.T) (dirs []string) {
	page, err := os.ReadFile("../../../CONTRIBUTING.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(page), "\n### Public packages\n")
	require.True(t, found)
	section, _, _ = strings.Cut(section, "\n#")

	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(section, -1) {
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
			dirs = append(dirs, name[1])
		}
	}
	return dirs
}

// releasedPackages returns the importable packages that releases have, although users do not need them.
func releasedPackages(t *testing.T) (dirs []string) {
	list, err := os.ReadFile("testdata/released.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(list)) {
		if !strings.HasPrefix(line, "#") {
			dirs = append(dirs, strings.TrimSpace(line))
		}
	}
	return dirs
}

// importable returns the sorted directories of the packages that another module can import, on any platform.
func importable(t *testing.T, tree fs.FS) []string {
	dirs := map[string]bool{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains([]string{".git", "internal", "node_modules", "testdata"}, entry.Name()) {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.PackageClauseOnly)
		if err != nil {
			return err
		}
		if file.Name.Name != "main" {
			dirs[path.Dir(name)] = true
		}
		return nil
	})
	require.NoError(t, err)
	return slices.Sorted(maps.Keys(dirs))
}
