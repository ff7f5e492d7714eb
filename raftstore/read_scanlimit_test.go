package raftstore

import (
	"fmt"
	"strings"
	"testing"
)

// A scan that names no size gets pages of 1 MiB; one that asks for more than a page can have gets the largest, not the default.
func TestScanSizes(t *testing.T) {
	c := newTestCluster(t, 1)
	value := strings.Repeat("x", 1<<20/2)
	for i := range 20 {
		c.ok(testRange, put(fmt.Sprintf("a%02d", i), value))
	}
	for asked, want := range map[uint64]int{0: 1, 2 << 20: 3, maxScanBytes: 15, 1 << 40: 15} {
		req := scan("a", "b")
		req.GetScan().MaxBytes = asked
		if n := len(c.ok(testRange, req).records(t)); n != want {
			t.Fatalf("%d records of half a MiB when asked for %d bytes, want %d", n, asked, want)
		}
	}
}
