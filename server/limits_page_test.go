package server

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/share"
)

// The manual names every limit that a node reports, and no limit is reported twice, which would break /metrics.
func TestEverySharedLimitIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/operations/limits.md")
	require.NoError(t, err)
	sizing, err := os.ReadFile("../docs/operations/sizing.md")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.RedisListen = "127.0.0.1:0"
		n := startNode(t, o)
		eventually(t, "it is ready", func() bool { return n.unready() == "" })
		seen := make(map[string]bool)
		for _, u := range n.alerts.Limits() {
			if u.Name == share.Mappings { // a limit of the machine, which has no owners
				require.Contains(t, string(sizing), u.Name)
			} else {
				require.Contains(t, string(page), "\n| "+u.Name+" |")
			}
			require.False(t, seen[u.Name], u.Name)
			seen[u.Name] = true
		}
		require.Subset(t, seen, map[string]bool{"holds": true, "unfinished jobs": true, "HTTP watches": true, "connections": true})
	})
}
