package functions

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

// TestAbsentKeyspaces: a node that does not know a keyspace asks before it says that there is none. One that has just started
// knows none, and a call that was repeated there seemed to have failed for good.
func TestAbsentKeyspaces(t *testing.T) {
	var asked atomic.Int32
	var down atomic.Bool
	down.Store(true)
	now := time.Now()
	a := &missingKeyspaces{life: t.Context(), now: func() time.Time { return now }, refetch: func(context.Context) error {
		if down.Load() {
			return errors.New("no driver answers")
		}
		asked.Add(1)
		return nil
	}}
	retries := func() bool { return api.CodeOf(a.of("sales")) == api.CodeRetry }
	for range 100 {
		require.True(t, retries(), "nobody has answered")
	}
	down.Store(false)
	require.Eventually(t, func() bool { return !retries() }, time.Minute, time.Millisecond)
	require.ErrorContains(t, a.of("sales"), `keyspace "sales", which does not exist`)
	require.EqualValues(t, 1, asked.Load())

	now = now.Add(time.Minute)
	require.True(t, retries(), "it may have been created since")
}
