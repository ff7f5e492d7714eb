//go:build integration

package e2e

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
)

// TestConsistency reads a key that was written twice, at every level.
func TestConsistency(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		put := func(value string) string {
			var w kvcmd.WrittenJSON
			require.NoError(t, json.Unmarshal([]byte(locus(t, env, "put", "a", value, "--output", "json").out), &w))
			return w.Timestamp
		}
		first := put("old")
		put("new")
		for level, want := range map[string]string{
			"linearizable": "new", "snapshot": "new", "snapshot=" + first: "old", "stale=0s": "new", "eventual": "new",
		} {
			locus(t, env, "get", "a", "--consistency", level).is(t, want+"\n")
			locus(t, env, "scan", "--consistency", level).is(t, "a\t"+want+"\n")
		}
		locus(t, env, "get", "a", "--consistency", "snapshot=1.00000").fails(t, "timestamp")
	})
}
