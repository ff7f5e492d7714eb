package testflag

import (
	"os"
	"os/exec"
	"testing"
)

// requireVariable is the environment variable that turns a missing program into a failure. .ci/run sets it to 1.
const requireVariable = "LOCUS_REQUIRE_PROGRAMS"

// Program returns the path of a program on the PATH, and calls [Missing] if there is none.
func Program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(t, name)
	}
	return path
}

// Missing skips a test that needs something which is not installed. If LOCUS_REQUIRE_PROGRAMS is 1, the test fails
// instead, so that a failed installation cannot silently disable it.
func Missing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv(requireVariable) == "1" {
		t.Fatalf("%s is not installed, and %s=1 requires it", what, requireVariable)
	}
	t.Skipf("%s is not installed", what)
}
