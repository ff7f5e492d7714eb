//go:build integration

package seams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

const schedulePeriod = 10 * time.Second

// scheduleRow promises one call for each due time, and a single one for all times that an outage has made it miss. Its
// function appends the number of the current period to a log.
var scheduleRow = &row{
	name: "schedule",
	functions: []udf.Function{udf.ReadWrite("log-period", func(_ context.Context, tx udf.Tx, _ any) (bool, error) {
		log, _, err := tx.Get(tx.Call().Key)
		return true, errors.Join(err, tx.Put(tx.Call().Key, fmt.Appendf(nil, "%s,%d", log, period(tx.Call().Timestamp.Time()))))
	})},
	grants: []client.Grant{{Permission: client.PermissionExecute, Keyspace: "schedule", Function: "log-period"}},
	run:    runSchedule,
	expect: jobExpectations(goesOn),
}

func period(t time.Time) int64 { return t.UnixNano() / int64(schedulePeriod) }

func runSchedule(c *cell) error {
	_, err := c.db.CreateSchedule(c.ctx, c.row.name, client.Schedule{
		Cron: fmt.Sprint("@every ", schedulePeriod), Run: "log-period", Key: c.ks.Key([]byte("log")),
	})
	require.NoError(c, err)

	var periods []int64
	runsAgain := func() error {
		next := period(c.programs.Now()) + 1
		return c.whileJobRuns("the schedule has run again", func() bool {
			require.NoError(c, json.Unmarshal([]byte("[0"+c.get("log")+"]"), &periods))
			return periods[len(periods)-1] >= next
		})
	}
	require.NoError(c, runsAgain())
	c.event(func() {
		if c.column.full {
			c.eventually("the job says that it waits", func() bool { return len(c.jobStatus().WaitsFor) > 0 })
			require.Regexp(c, "full|quota", c.jobStatus().WaitsFor[0])
		}
	})
	if err := runsAgain(); err != nil {
		return err
	}
	gaps := 0
	for i := 2; i < len(periods); i++ {
		// The call for the missed times can be created just before a period ends, and then runs in the next one.
		afterGap := i > 2 && periods[i-1] > periods[i-2]+1
		late := afterGap && periods[i] == periods[i-1] && c.column == recovery
		if !late {
			require.Greater(c, periods[i], periods[i-1], "two calls in one period: %v", periods[1:])
		}
		if periods[i] > periods[i-1]+1 {
			gaps++
		}
	}
	if outage := c.column.full || c.column == recovery || c.column == restore || c.column == rebuild || c.column == dayApart; gaps > 1 || gaps == 1 && !outage {
		c.Errorf("the schedule has skipped due times: %v", periods[1:])
	}
	return nil
}
