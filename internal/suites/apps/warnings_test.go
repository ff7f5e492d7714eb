//go:build integration

package apps

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// Without the warnings, a count by a new trigger goes below zero, and a removed index refuses the new code's inserts, in silence.
func TestDeployWarnsOfALateTriggerAndALeftUniqueIndex(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		const first = `{"tables": [{"name": "seats", "key": ["id:integer"]}], "functions": [{"name": "do"}]}`
		const second = `{
			"tables": [{"name": "seats", "key": ["id:integer"], "indexes": [{"name": "byCode", "fields": ["code:string"], "unique": true}]}],
			"functions": [{"name": "do"}, {"name": "tally", "trigger": "seats"}]}`
		require.Empty(t, deploy(t, c.DB, "shop", first).Warnings)
		require.Contains(t, fmt.Sprint(deploy(t, c.DB, "shop", second).Warnings), "the new trigger tally sees only later changes of seats")
		third := strings.Replace(first, `"do"`, `"other"`, 1) // this is not a rollback
		require.Contains(t, fmt.Sprint(deploy(t, c.DB, "shop", third).Warnings), "locus table drop-index shop:seats byCode")
	})
}
