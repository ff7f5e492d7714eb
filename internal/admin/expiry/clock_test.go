package expiry

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/boottime"
)

// TestClockOfTheCluster: what this machine takes for the time does not matter. The clock is that of package boottime, which
// goes on while the machine sleeps: otherwise records that expire meanwhile would live again.
func TestClockOfTheCluster(t *testing.T) {
	boottime.AllowFakeTime()
	synctest.Test(t, func(t *testing.T) {
		for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
			cluster := time.Now().Add(ahead)
			c, err := Ask(func() (time.Time, error) { return cluster, nil })
			require.NoError(t, err)
			left, ok := c.Left(cluster.Add(time.Minute))
			require.True(t, ok)
			require.Equal(t, time.Minute, left)
			_, ok = c.Left(cluster)
			require.False(t, ok)
			time.Sleep(time.Minute)
			_, ok = c.Left(cluster.Add(time.Minute))
			require.False(t, ok)
		}
		_, err := Ask(func() (time.Time, error) { return time.Time{}, errors.New("no answer") })
		require.Error(t, err)
	})
}
