package features

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAScheduleRunsOnceForEachDueTime(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const period = 2 * failover
		_, err := w.DB.CreateSchedule(w.ctx, "tick", client.Schedule{
			Cron: fmt.Sprint("@every ", period), Run: "counter", Key: w.ks.Key([]byte("a")), Argument: 1,
		})
		require.NoError(t, err)
		first := time.Now().Truncate(period).Add(period)
		time.Sleep(time.Until(first.Add(time.Second)))
		require.Equal(t, []string{"a=1"}, w.records(w.ks))
		w.crashLeaseholder()
		time.Sleep(period)
		require.Equal(t, []string{"a=2"}, w.records(w.ks))
	})
}
