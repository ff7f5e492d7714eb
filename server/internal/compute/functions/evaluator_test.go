package functions

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestOptimisticCallOutlastsItsAttempt: the timeout of the client's attempt does not end a call that runs. With it, calls
// that had waited for a processor were ended in the middle and began again.
func TestOptimisticCallOutlastsItsAttempt(t *testing.T) {
	var c Callers
	call := &locuspb.CallRequest{Optimistic: true}
	done := c.Add(context.Background(), call, time.Minute)
	_, limited := c.contextOf(call).Deadline()
	require.False(t, limited)
	done()
	defer c.Add(context.Background(), call, -time.Second)()
	require.Error(t, c.contextOf(call).Err(), "its client has sent it again, or has given up")
}
