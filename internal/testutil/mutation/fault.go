package mutation

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// Fault is a deliberate bug together with the test that must detect it.
type Fault struct {
	Name  string
	Edits []Edit
	// Package is the directory of the test. All its tests whose names begin with Test are run, and one of them must fail.
	Package, Test string
	// Args are further flags of the test binary.
	Args []string
	// Report, if not empty, must occur in the output of the failed test.
	Report string
}

// Check runs a parallel subtest for each fault, which fails unless the fault is detected. Unless the long tests are
// enabled, it runs only the faults that sample names, whose detection must be deterministic.
func Check(t *testing.T, faults []Fault, sample ...string) {
	t.Helper()
	if !testflag.Soak() {
		faults = slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return !slices.Contains(sample, f.Name) })
		if len(faults) == 0 || len(faults) != len(sample) {
			t.Fatalf("the sample %q selects %d faults", sample, len(faults))
		}
	}
	for _, m := range prepare(t, faults) {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			failure, err := m.detect(t.Context())
			check(t, err)
			t.Logf("detected: %.400s", failure)
		})
	}
}

// mutant is a fault in a test binary.
type mutant struct {
	Fault
	id     int
	binary func() (path string, err error)
}

// prepare assigns a binary to each fault. Faults whose tests are in the same package share one where that is possible.
func prepare(t testing.TB, faults []Fault) []*mutant {
	t.Helper()
	var mutants []*mutant
	byPackage := map[string][]*mutant{}
	for id, f := range faults {
		m := &mutant{Fault: f, id: id}
		mutants, byPackage[f.Package] = append(mutants, m), append(byPackage[f.Package], m)
	}
	for pkg, group := range byPackage {
		all := combined{}
		var sharing []*mutant
		for _, m := range group {
			if edited := Apply(t, m.Edits...); all.add(t, m.id, edited) {
				sharing = append(sharing, m)
			} else {
				m.binary = lazyBinary(t, pkg, edited)
			}
		}
		shared := lazyBinary(t, pkg, all.sources())
		for _, m := range sharing {
			m.binary = shared
		}
	}
	return mutants
}

// lazyBinary returns a function that compiles the tests of a package, with some files replaced, when it is first called.
func lazyBinary(t testing.TB, pkg string, sources map[string]string) func() (string, error) {
	t.Helper()
	overlay, path := writeOverlay(t, sources), filepath.Join(t.TempDir(), "mutant.test")
	return sync.OnceValues(func() (string, error) {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-C", pkg, "-tags=integration", "-c", "-o", path, "-overlay", overlay, "-vet=off", "-ldflags=-w")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("compiling the mutation: %w\n%s", err, out)
		}
		return path, nil
	})
}

// detect runs the mutant's test and returns its failure. It returns an error if the test does not fail.
func (m *mutant) detect(ctx context.Context) (failure string, err error) {
	binary, err := m.binary()
	if err != nil {
		return "", err
	}
	args := append([]string{"-test.failfast", "-test.timeout=10m", "-test.run=^" + m.Test}, m.Args...)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = m.Package
	cmd.Env = append(cmd.Environ(), faultVariable+"="+strconv.Itoa(m.id))
	out, err := cmd.CombinedOutput()
	_, failure, failed := strings.Cut(string(out), "--- FAIL: "+m.Test)
	switch {
	case !failed:
		return "", fmt.Errorf("%s did not detect the mutation (error: %v):\n%s", m.Test, err, out)
	case !strings.Contains(failure, m.Report):
		return "", fmt.Errorf("%s failed without reporting %q:\n%s", m.Test, m.Report, out)
	}
	return m.Test + failure, nil
}
