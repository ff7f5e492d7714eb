package scaffold

import (
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWrite: a new project has its files in each language. TestProjects builds them.
func TestWrite(t *testing.T) {
	for _, language := range Languages {
		t.Run(language, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "deep", "my-adder")
			files, err := Write(dir, language, "my-adder")
			require.NoError(t, err)
			require.Contains(t, files, "tests.txt")
			require.Contains(t, files, "README.md")
			for _, f := range files {
				text, err := os.ReadFile(filepath.Join(dir, f))
				require.NoError(t, err)
				require.NotContains(t, f, "NAME")
				require.False(t, strings.HasPrefix(f, "locus/") && strings.HasSuffix(f, "_test.go"), "%s: a test of the SDK", f)
				if !strings.HasPrefix(f, "locus") {
					require.NotContains(t, string(text), "NAME.", "%s: the name is put in", f)
				}
			}
		})
	}
}

func TestWriteRefuses(t *testing.T) {
	full := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(full, "there"), nil, 0o600))
	file := filepath.Join(full, "there")
	for _, c := range []struct{ dir, language, name, want string }{
		{t.TempDir(), "zig", "f", `unknown language "zig": must be one of ts, go, rust, c`},
		{t.TempDir(), "go", "", "the name is empty"},
		{t.TempDir(), "go", "a/b", `the name "a/b" may contain only letters, digits, '-' and '_', and must begin with a letter or digit`},
		{t.TempDir(), "go", "-a", `the name "-a" may contain only`},
		{t.TempDir(), "go", strings.Repeat("n", 101), "the name has 101 bytes, more than the limit of 100"},
		{full, "go", "f", full + " exists and is not empty"},
		{file, "go", "f", file},
	} {
		_, err := Write(c.dir, c.language, c.name)
		require.ErrorContains(t, err, c.want)
	}
	entries, err := os.ReadDir(full)
	require.NoError(t, err)
	require.Len(t, entries, 1)
}

// TestGoProjectHasAllItsImports fails if a package of the SDK gains an import that is not copied.
func TestGoProjectHasAllItsImports(t *testing.T) {
	files, err := contents("go", "f")
	require.NoError(t, err)
	packages := make(map[string]bool)
	for name := range files {
		packages["github.com/locuskv/"+path.Dir(name)] = true
	}
	for name, text := range files {
		if path.Ext(name) != ".go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		require.NoError(t, err)
		for _, spec := range file.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			require.True(t, packages[imported] || !strings.Contains(imported, "."), "%s imports %s", name, imported)
		}
	}
}

// A project keeps the SDK that it was created with, and so the faults that later releases have corrected.
func TestHasOtherSDK(t *testing.T) {
	require.False(t, HasOtherSDK(t.TempDir()))
	for language, file := range map[string]string{"ts-app": "locus/index.ts", "go-app": "locus/txn/txn.go", "c": "locus.h"} {
		dir := t.TempDir()
		_, err := Write(dir, language, "shop")
		require.NoError(t, err)
		require.False(t, HasOtherSDK(dir), language)

		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte("// of another release"), 0o600))
		require.True(t, HasOtherSDK(dir), language)
	}
}
