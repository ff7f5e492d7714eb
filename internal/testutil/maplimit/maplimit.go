// Package maplimit brings the process of a test close to Linux's limit on memory mappings, vm.max_map_count.
package maplimit

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// InChild runs the test again in a process of its own, so that no other test lacks mappings. It returns true in that
// process. It skips the test if the system has no limit, or one that would take too much memory to reach.
func InChild(t *testing.T) bool {
	const variable = "LOCUS_TEST_MAPPINGS"
	if os.Getenv(variable) != "" {
		return true
	}
	if limit := Limit(); limit == 0 || limit > 1<<20 {
		t.Skip("the limit on memory mappings cannot be reached here")
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run", "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	child.Env = append(os.Environ(), variable+"=1")
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "--- PASS: "+t.Name())
	return false
}

// Limit returns vm.max_map_count, or 0 if the system has no such setting.
func Limit() (limit int) {
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count")
	_, _ = fmt.Sscan(string(text), &limit)
	return limit
}

// Leave uses up all but about so many mappings, until release is called.
func Leave(t *testing.T, spare int) (release func()) {
	list, err := os.ReadFile("/proc/self/maps")
	require.NoError(t, err)
	n := Limit() - strings.Count(string(list), "\n") - spare
	page := os.Getpagesize()
	space, err := syscall.Mmap(-1, 0, n*page, syscall.PROT_NONE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	require.NoError(t, err)
	// Neighbouring pages with different protections are separate mappings.
	for i := 1; i < n; i += 2 {
		require.NoError(t, syscall.Mprotect(space[i*page:(i+1)*page], syscall.PROT_READ))
	}
	return func() { require.NoError(t, syscall.Munmap(space)) }
}
