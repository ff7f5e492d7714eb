//go:build integration

package meter

import (
	"path"
	"testing"

	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestGoGuests is TestGuests for the examples in Go.
func TestGoGuests(t *testing.T) {
	batch := string(flightsBatch(16 << 10))
	for _, g := range []guest{
		{"examples/guests/go/square", []call{{"locus_call", []uint64{0}, "12"}, {"locus_call", []uint64{0}, "no number"}}},
		{"examples/guests/go/counter", []call{{"locus_call", []uint64{0}, "3"}}},
		{"examples/guests/go/find", []call{{"locus_range_init", []uint64{0}, `"PHX"`}, {"locus_map", nil, batch}}},
	} {
		t.Run(path.Base(g.path), func(t *testing.T) {
			if path.Base(g.path) != "counter" {
				testflag.SoakOnly(t, "compiles Go's runtime three times, which counter covers")
			}
			g.compare(t, goguest.Module(t, g.path))
		})
	}
}
