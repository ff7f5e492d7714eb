//go:build integration

package apps

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// Without the warnings, a count by a new trigger goes below zero, and a rollback refuses the old code's inserts, in silence.
func TestDeployWarnsOfALateTriggerAndALeftUniqueIndex(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		const first = `{"tables": [{"name": "seats", "key": ["id:integer"]}], "functions": [{"name": "do"}]}`
		const second = `{
			"tables": [{"name": "seats", "key": ["id:integer"], "indexes": [{"name": "byCode", "fields": ["code:string"], "unique": true}]}],
			"functions": [{"name": "do"}, {"name": "tally", "trigger": "seats"}]}`
		require.Empty(t, deploy(t, c.DB, "shop", first).Warnings)
		require.Contains(t, fmt.Sprint(deploy(t, c.DB, "shop", second).Warnings), "the new trigger tally sees only later changes of seats")
		require.Contains(t, fmt.Sprint(deploy(t, c.DB, "shop", first).Warnings), "locus table drop-index shop:seats byCode")
	})
}
