//go:build integration

package storesim

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// TestMutationsAreFound builds and runs a sample of the mutations, or all of them with LOCUS_SOAK=1.
func TestMutationsAreFound(t *testing.T) {
	mutation.Check(t, mutationFaults(t), "writes of one key share a timestamp (A5)")
}
