//go:build integration

package server

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/testutil/maplimit"
)

func TestStatusWarnsBeforeTheLimitOfMappings(t *testing.T) {
	t.Parallel()
	if !maplimit.InChild(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, startCluster(t, 1).nodes())
		warningsAfterACount := func() string {
			time.Sleep(time.Minute + 5*time.Second) // in fake time
			s, err := db.Status(t.Context())
			require.NoError(t, err)
			nodes, err := db.Nodes(t.Context())
			require.NoError(t, err)
			return fmt.Sprint(health.Warnings(s, nil, nodes))
		}
		limit := maplimit.Limit()

		release := maplimit.Leave(t, limit*15/100)
		want := fmt.Sprintf(`memory mappings \(vm.max_map_count\): \d+ of %d, reported by s1; a node stops at this limit`, limit)
		require.Regexp(t, want, warningsAfterACount())
		release()

		defer maplimit.Leave(t, limit*25/100)()
		require.NotContains(t, warningsAfterACount(), "mappings")
	})
}
