// Package mutation checks that tests can fail. It compiles deliberate bugs into a package with "go build -overlay", so no
// source file changes and production code needs no switches. Paths are relative to the directory of the calling test.
package mutation

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Edit replaces Old, which must occur exactly once in File, with New. If Old is empty, New is appended to the file.
type Edit struct{ File, Old, New string }

// Apply returns the edited source of each file by its absolute path. It fails the test if an edit does not match. It
// compiles nothing, so every test run can afford to check that its mutations still match the source.
func Apply(t testing.TB, edits ...Edit) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, e := range edits {
		path, err := filepath.Abs(e.File)
		check(t, err)
		if sources[path] == "" {
			sources[path] = readFile(t, path)
		}
		switch n := strings.Count(sources[path], e.Old); {
		case e.Old == "":
			sources[path] += "\n" + e.New + "\n"
		case n == 1:
			sources[path] = strings.Replace(sources[path], e.Old, e.New, 1)
		default:
			t.Fatalf("%s contains %q %d times, but the mutation needs it exactly once", e.File, e.Old, n)
		}
	}
	return sources
}

// Overlay returns a file for the -overlay flag of the go tool that applies the edits.
func Overlay(t testing.TB, edits ...Edit) string {
	t.Helper()
	return writeOverlay(t, Apply(t, edits...))
}

func writeOverlay(t testing.TB, sources map[string]string) string {
	t.Helper()
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = filepath.Join(t.TempDir(), filepath.Base(path))
		check(t, os.WriteFile(replace[path], []byte(source), 0o600))
	}
	content, err := json.Marshal(map[string]any{"Replace": replace})
	check(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	check(t, os.WriteFile(overlay, content, 0o600))
	return overlay
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	check(t, err)
	return string(content)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
