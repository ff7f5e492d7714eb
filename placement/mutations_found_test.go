//go:build integration

package placement_test

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// TestMutationsAreFound builds and runs a sample of the mutations, or all of them with LOCUS_SOAK=1.
func TestMutationsAreFound(t *testing.T) {
	mutation.Check(t, mutationFaults(),
		"L1 a draining node gets leases",
		"L5 left with a replica there",
		"T16 a range that has a majority is lost",
		"O14 a voter is removed while another lags",
	)
}
