//go:build integration

package seams

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

var rows = []*row{
	watchRow,
	httpWatchRow,
	subscriptionRow,
	sinkRow,
	queueRow,
	tableRow,
	tenantRow,
	appRow,
	procedureRow,
	viewRow,
	idempotencyRow,
	triggerRow,
	procedureTriggerRow,
	windowRow,
	scheduleRow,
	holderRow,
	waiterRow,
	electionRow,
	backupRow, followRow,
	redisRow,
}

var columns = []*column{
	restore, rename, recreate, flush, recovery, rebuild, fullDisk, rateLimit, revokedGrant, expiredToken, merge, dayApart,
	endedActivity, quota, erasure,
}

var (
	onlyRows = flag.String("rows", "", "run only the rows with these comma-separated `names`")
	nodeLogs = flag.Bool("log", false, "print the logs of the nodes")
)

func TestTable(t *testing.T) {
	selected := rows
	if *onlyRows != "" {
		selected = nil
		for name := range strings.SplitSeq(*onlyRows, ",") {
			i := slices.IndexFunc(rows, func(r *row) bool { return r.name == name })
			if i < 0 {
				t.Fatalf("there is no row %q", name)
			}
			selected = append(selected, rows[i])
		}
	}
	for _, col := range columns {
		t.Run(col.name, func(t *testing.T) {
			t.Parallel()
			if col == erasure {
				testflag.SoakOnly(t, "runs all rows for more than an hour of fake time") // ".ci/run erasure" runs it
			}
			for _, together := range clusters(col, selected) {
				synctest.Test(t, func(t *testing.T) { runColumn(t, col, together) })
			}
		})
	}
}

// clusters groups the rows that can share a cluster in a column.
func clusters(col *column, rows []*row) (groups [][]*row) {
	var shared []*row
	for _, r := range rows {
		if r.holds && col == merge {
			groups = append(groups, []*row{r})
		} else {
			shared = append(shared, r)
		}
	}
	return append(groups, shared)
}
