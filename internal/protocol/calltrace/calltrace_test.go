package calltrace

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// A second operation may validate the first, so the caller's clock from before both cannot vouch for it (rule D15).
func TestOnlyTheFirstOperationGetsTheWitness(t *testing.T) {
	trace := &Trace{Witness: &locuspb.Witness{At: 1}}
	require.Same(t, trace.Witness, trace.TakeWitness())
	require.Nil(t, trace.TakeWitness())
}
