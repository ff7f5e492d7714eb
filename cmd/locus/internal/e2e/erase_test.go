//go:build integration

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// TestErase loses the node of the placement driver while the command runs.
func TestErase(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Configure(func(_ int, o *server.Options) { o.Retention = 10 * time.Second }))
		env := map[string]string{"LOCUS_ADDR": strings.Join(c.Addrs(), ",")}
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		do("erase --wait").fails(t, "never requested")
		do("erase --every 7").fails(t, "between an hour and 365 days")
		do("erase --every soon").fails(t, "not a duration")

		time.AfterFunc(2*time.Second, c.Nodes[0].Crash)
		blocked := do("erase")
		require.Equal(t, 1, blocked.code)
		require.Contains(t, blocked.err, "the erasure is blocked: store 1 at "+c.Nodes[0].Addr()+" is absent")
		require.Contains(t, do("status").out, "erasure    store 1 at")

		require.NoError(t, c.Nodes[0].Restart(t.Context()))
		done := do("erase --wait")
		require.Regexp(t, `^everything deleted before 2026-01-01T00:00:\d\dZ is erased\n$`, done.out)
		require.Contains(t, done.err, "waiting for the retention window")
		require.Contains(t, do("status -o json").out, `"erased_before_seconds": 17672256`)

		require.Contains(t, do("erase --every 7d").out, "erasures run every 168h")
		do("erase --every 0").is(t, done.out)
		require.NotZero(t, do("erase --timeout 1").code)
		require.Contains(t, do("status").out, "; an erasure is ")
		do("erase --cancel").is(t, "canceled: no erasure is running\n")
		do("erase --wait").fails(t, "canceled")
	})
}
