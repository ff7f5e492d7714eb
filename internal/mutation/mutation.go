// Package mutation shows that tests can fail. It builds a package with one fault in its source, without changing a file, and
// expects a test to notice.
package mutation

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Fault replaces the one place where a file has Old. File and Package are relative to the directory of the calling test.
type Fault struct {
	File, Old, New string
	// Test is the beginning of the names of the tests in Package, one of which must fail.
	Package, Test string
}

// Check fails unless the fault fits the source and, if run is set, its test notices it.
func (f Fault) Check(t *testing.T, run bool) {
	source, err := os.ReadFile(f.File)
	if n := strings.Count(string(source), f.Old); err != nil || n != 1 {
		t.Fatalf("%s has the text of the fault %d times: %v", f.File, n, err)
	}
	if !run {
		return
	}
	original, err1 := filepath.Abs(f.File)
	broken, overlay := filepath.Join(t.TempDir(), "broken.go"), filepath.Join(t.TempDir(), "overlay.json")
	replace, err2 := json.Marshal(map[string]any{"Replace": map[string]string{original: broken}})
	err = errors.Join(err1, err2, os.WriteFile(overlay, replace, 0o600), os.WriteFile(broken, []byte(strings.Replace(string(source), f.Old, f.New, 1)), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	out, _ := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-failfast", "-run", "^"+f.Test, f.Package).CombinedOutput()
	if !strings.Contains(string(out), "--- FAIL: "+f.Test) {
		t.Fatalf("the fault was not noticed:\n%s", out)
	}
}
