package watchdog

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRelay(t *testing.T) {
	const ms, never = time.Millisecond, time.Duration(-1)
	for name, c := range map[string]struct {
		own       time.Duration // when the watchdog receives SIGTERM
		orders    []time.Duration
		forwarded int
	}{
		"to the caller, twice":            {never, []time.Duration{0, 20 * ms}, 2},
		"to the group":                    {0, []time.Duration{20 * ms}, 0},
		"to the group of a slow caller":   {0, []time.Duration{900 * ms}, 0},
		"to one process after another":    {100 * ms, []time.Duration{0}, 0},
		"to the caller and to the group":  {20 * ms, []time.Duration{0, 40 * ms}, 0},
		"to the group, later to a caller": {0, []time.Duration{20 * ms, 2000 * ms}, 1},
		"to the caller, later to a group": {500 * ms, []time.Duration{0, 520 * ms}, 1},
	} {
		var r relay
		forwarded := 0
		r.received(syscall.SIGUSR1, 0) // other signals make no difference
		for now := time.Duration(0); now < 3*time.Second; now += clockInterval {
			if now == c.own {
				r.received(syscall.SIGTERM, now)
			}
			if len(c.orders) > 0 && now == c.orders[0] {
				r.ordered(syscall.SIGTERM, now)
				c.orders = c.orders[1:]
			}
			if s, toGroup := r.next(now); s != 0 && !toGroup {
				forwarded++
			}
		}
		require.Equal(t, c.forwarded, forwarded, name)
	}
}

// TestDescendantsGetTimeToActOnASignal: a script dies of SIGTERM at once, while the program that it has started is still
// shutting down. Another SIGTERM would abort that.
func TestDescendantsGetTimeToActOnASignal(t *testing.T) {
	s := supervisor{killAfter: time.Minute, endedAt: time.Hour}
	require.Equal(t, time.Hour+ownSignalDelay, s.descendantsDue())
	s.note(syscall.SIGUSR1, time.Hour)
	require.Equal(t, time.Hour+ownSignalDelay, s.descendantsDue())
	require.False(t, s.interrupted)
	s.note(syscall.SIGTERM, time.Hour)
	require.Equal(t, time.Hour+time.Minute, s.descendantsDue())
	require.True(t, s.interrupted)
}
