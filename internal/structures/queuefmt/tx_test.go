package queuefmt

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A WebAssembly guest sees the same time throughout a call.
func TestJobsOfOneInstantKeepTheirOrder(t *testing.T) {
	now := time.UnixMilli(1e12)
	previous := NewJob(now, 0)
	for range 100 {
		job := NewJob(now, 0)
		require.Greater(t, job.ID.String(), previous.ID.String())
		previous = job
	}
	require.Greater(t, NewJob(now.Add(time.Millisecond), 0).ID.String(), previous.ID.String())
}
