//go:build integration

package seams

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

const windowResults = "window-results"

// windowRow promises to count each put exactly once. Each put has its own power of ten, so the sum over all windows shows
// how often each has counted. A window is open when the event begins, and when it ends.
var windowRow = &row{
	name:   "window",
	grants: []client.Grant{{Permission: client.PermissionAdmin, Keyspace: windowResults}},
	run:    runWindow,
	expect: jobExpectations(endsWith(`discarded by "locus recover"`)),
}

func runWindow(c *cell) error {
	require.NoError(c, c.db.CreateKeyspace(c.ctx, windowResults, client.KeyspaceOptions{}))
	_, err := c.db.CreateWindow(c.ctx, c.row.name, client.Window{
		On: c.ks.All(), Query: client.Query{Aggregates: []string{"sum(n) as total"}}, Size: 10 * time.Second, Into: c.db.Keyspace(windowResults),
	})
	require.NoError(c, err)

	n, want := 1, 0
	put := func() {
		for _, key := range []string{"a", "z"} {
			c.put(key, fmt.Sprintf(`{"n":%d}`, n))
			n, want = 10*n, want+n
		}
	}
	counted := func() error {
		return c.whileJobRuns(fmt.Sprint("the windows add up to ", want), func() bool { return windowTotal(c) == want })
	}
	put()
	require.NoError(c, counted())
	put()
	saved := want
	c.event(func() {
		if !c.column.full {
			put()
		}
	})
	if c.column == restore || c.column == rebuild {
		want = saved
	}
	put()
	return counted()
}

func windowTotal(c *cell) (total int) {
	results := c.admin().Keyspace(windowResults)
	for item, err := range results.Scan(c.ctx, results.All()) {
		require.NoError(c, err)
		var result struct{ Total int }
		require.NoError(c, json.Unmarshal(item.Value, &result))
		total += result.Total
	}
	return total
}
