package events

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

type waitRecorder struct{ waitMs int64 }

func (r *waitRecorder) Changes(_ context.Context, req *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error) {
	r.waitMs = req.WaitMs
	return &locuspb.ChangesResponse{}, nil
}

// A window job that had less than a millisecond left to linger read without waiting until that time had passed.
func TestReadWaitsAtLeastAsLongAsAsked(t *testing.T) {
	job := &locuspb.Job{Work: &locuspb.JobWork{}}
	for wait, want := range map[time.Duration]int64{0: 0, 250 * time.Microsecond: 1, time.Second: 1000} {
		var r waitRecorder
		_, err := Read(t.Context(), &r, job, frontier.Frontier{{Done: 1}}, wait)
		require.NoError(t, err)
		require.Equal(t, want, r.waitMs, wait)
	}
}
