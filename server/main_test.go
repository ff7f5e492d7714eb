package server

import (
	"fmt"
	"os"
	"testing"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// Most tests here wait for clusters (elections, leases, retention windows), so several of them share a core.
func TestMain(m *testing.M) {
	if process := os.Getenv(processVariable); process != "" {
		if err := runProcess(process); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	testflag.Parallel(6)
	os.Exit(m.Run())
}
