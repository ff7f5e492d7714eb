//go:build integration

package serving

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

func TestWaitHealthyEndsWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(2))
		c.Nodes[1].Crash()
		require.Error(t, c.WaitHealthy(t.Context()))
	})
}
