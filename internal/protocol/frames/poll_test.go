package frames

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// pollOnce polls for a message that arrives after a delay. It returns how long it has polled.
func pollOnce(p *poller, delay time.Duration) (spent time.Duration, arrived bool) {
	began := time.Now()
	p.wanted = true
	arrived = p.poll(func() bool {
		time.Sleep(time.Microsecond)
		return time.Since(began) >= delay
	})
	return time.Since(began), arrived
}

func TestAReaderPollsOnlyWhileThatPays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p poller
		require.False(t, p.poll(func() bool { return true }), "nobody expects a message")

		const reads = 100 * maxSkipped
		var wasted time.Duration
		for range reads {
			spent, arrived := pollOnce(&p, time.Millisecond)
			require.False(t, arrived)
			require.LessOrEqual(t, spent, pollTime)
			wasted += spent
		}
		require.Less(t, wasted/reads, 60*time.Nanosecond, "on a slow link")

		missed := 0
		for range reads {
			if _, arrived := pollOnce(&p, pollTime/2); !arrived {
				missed++
			}
		}
		require.LessOrEqual(t, missed, maxSkipped, "once the link is fast")
	})
}
