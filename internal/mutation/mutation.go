// Package mutation checks that tests can fail. It compiles deliberate bugs into a package with "go build -overlay", so no
// source file changes and production code needs no switches. Paths are relative to the directory of the calling test.
package mutation

import (
	"encoding/json"
	"os"
	"os/exec"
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
			original, err := os.ReadFile(path)
			check(t, err)
			sources[path] = string(original)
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
	replace := map[string]string{}
	for path, source := range Apply(t, edits...) {
		replace[path] = filepath.Join(t.TempDir(), filepath.Base(path))
		check(t, os.WriteFile(replace[path], []byte(source), 0o600))
	}
	content, err := json.Marshal(map[string]any{"Replace": replace})
	check(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	check(t, os.WriteFile(overlay, content, 0o600))
	return overlay
}

// MustFail runs "go test" on a package with the edits applied, and returns the output. It runs the tests whose names
// begin with test, and fails unless one of them fails; a compile error does not count. args are further test flags.
func MustFail(t testing.TB, edits []Edit, pkg, test string, args ...string) string {
	t.Helper()
	command := []string{"test", "-overlay", Overlay(t, edits...), "-vet=off", "-failfast", "-run", "^" + test, pkg}
	out, err := exec.CommandContext(t.Context(), "go", append(command, args...)...).CombinedOutput()
	if !strings.Contains(string(out), "--- FAIL: "+test) {
		t.Fatalf("%s did not detect the mutation (go test: %v):\n%s", test, err, out)
	}
	return string(out)
}

// Fault is a single Edit together with the test that must detect it.
type Fault struct{ File, Old, New, Package, Test string }

// Check fails unless the fault matches the source and, if run is set, its test detects it.
func (f Fault) Check(t *testing.T, run bool) {
	edit := Edit{f.File, f.Old, f.New}
	Apply(t, edit)
	if run {
		MustFail(t, []Edit{edit}, f.Package, f.Test)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
