//go:build integration

package pipeline

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// TestMutationsAreFound builds and runs a sample of the mutations, or all of them with LOCUS_SOAK=1.
func TestMutationsAreFound(t *testing.T) {
	mutation.Check(t, mutationFaults(),
		"H1 both outputs are read",
		"H6 a second row with a key is overlooked",
	)
}
