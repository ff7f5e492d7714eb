package version

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

func TestGate(t *testing.T) {
	var g Gate
	require.Equal(t, First, g.Version())
	require.NoError(t, g.Need(First))

	err := g.Need(Records)
	var unavailable *api.UnavailableError
	require.ErrorAs(t, err, &unavailable)
	require.Contains(t, err.Error(), "run locus upgrade finish")

	g.Raise(Records)
	require.NoError(t, g.Need(Records))
	g.Raise(First)
	require.NoError(t, g.Need(Records), "a gate never closes")
	require.Error(t, g.Need(Records+1))
}

// TestGateOnlyRises: of versions that arrive at the same time, the highest stays.
func TestGateOnlyRises(t *testing.T) {
	var g Gate
	var wg sync.WaitGroup
	for n := range Number(100) {
		wg.Go(func() { g.Raise(n) })
	}
	wg.Wait()
	require.Equal(t, Number(99), g.Version())
}
