//go:build integration

package server

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/health"
)

// A cluster is not healthy for as long as a range refuses tasks or messages.
func TestStatusShowsAFullRange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		missing := func() string {
			s, err := e.db.Status(e.ctx)
			require.NoError(t, err)
			nodes, err := e.db.Nodes(e.ctx)
			require.NoError(t, err)
			return health.Missing(s, nodes)
		}
		e.cluster.nodes()[0].alerts.RangeFull(7, 2<<30, 1<<30)
		eventually(t, "the range is reported", func() bool { return missing() == "tasks and messages are waiting for room in range 7" })
		eventually(t, "the report ends", func() bool { return missing() == "" })
	})
}
