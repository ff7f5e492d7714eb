package testflag

import (
	"os"
	"testing"
)

// soakVariable is the environment variable that enables the long tests. "make soak" sets it to 1.
const soakVariable = "LOCUS_SOAK"

// Soak reports whether the long tests are enabled: LOCUS_SOAK is set to anything but 0.
func Soak() bool {
	value := os.Getenv(soakVariable)
	return value != "" && value != "0"
}

// SoakOnly skips a test unless the long tests are enabled. The reason says what makes the test long.
func SoakOnly(t testing.TB, reason string) {
	t.Helper()
	if !Soak() {
		t.Skipf("%s; set %s=1 to run it", reason, soakVariable)
	}
}

// Size returns the amount of work for a test: long if the long tests are enabled, and quick otherwise.
func Size[T any](quick, long T) T {
	if Soak() {
		return long
	}
	return quick
}
