package functions

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// After a pause of the machine, the answer to a heartbeat from before the pause must not bring the lease back.
func TestAVoidLeaseNeedsALaterHeartbeat(t *testing.T) {
	now := time.Hour
	l := &Lease{Clock: func() time.Duration { return now }}
	sent := now
	l.Renew(sent, time.Minute)
	require.True(t, l.Current())

	now += time.Second
	l.Void()
	require.False(t, l.Current())
	l.Renew(sent, time.Minute)
	require.False(t, l.Current())

	l.Renew(now, time.Minute)
	require.True(t, l.Current())
}
