package idle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOptions(t *testing.T) {
	require.NoError(t, Defaults().Validate())
	for want, o := range map[string]Options{
		"--ranges 0":    {Duration: time.Second},
		"--ranges 4001": {Ranges: MaxRanges + 1, Duration: time.Second},
		"--duration 0s": {Ranges: 1},
		"--duration 2h": {Ranges: 1, Duration: 2 * time.Hour},
	} {
		require.ErrorContains(t, o.Validate(), want)
	}
}
