package idle

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/child"
)

func TestOptions(t *testing.T) {
	require.NoError(t, Defaults().Validate())
	for want, o := range map[string]Options{
		"--ranges 0":      {Duration: time.Second},
		"--ranges 100001": {Ranges: maxKeyspaces*MaxRanges + 1, Duration: time.Second},
		"--keyspaces 3":   {Ranges: 2, Keyspaces: 3, Duration: time.Second},
		"--duration 0s":   {Ranges: 1},
		"--duration 2h":   {Ranges: 1, Duration: 2 * time.Hour},
	} {
		require.ErrorContains(t, o.Validate(), want)
	}
}

// A measurement lasts for the whole period, and counts only the CPU time that the nodes use in it.
func TestMeasurementCoversThePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := time.Now().Add(-time.Hour)
		cpu, took, err := during(t.Context(), 2*time.Second, func() ([]child.Usage, error) {
			age := time.Since(started)
			return []child.Usage{{CPU: age}, {CPU: age / 2}, {}}, nil
		})
		require.NoError(t, err)
		require.Equal(t, 2*time.Second, took)
		require.Equal(t, [nodes]time.Duration{2 * time.Second, time.Second, 0}, cpu)
	})
}
