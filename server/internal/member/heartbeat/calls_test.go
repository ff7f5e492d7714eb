package heartbeat

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
)

func TestARefusalIsNotAnUnknownOutcome(t *testing.T) {
	for err, want := range map[error]bool{
		api.ToStatus(&api.UnavailableError{}):              false,
		api.ToStatus(&api.NotDriverError{}):                false,
		api.ToStatus(&api.RetryError{}):                    true,
		status.Error(codes.Unavailable, "connection lost"): true,
	} {
		unknown := false
		_, _ = NoteUnknownOutcome[int](t.Context(), &unknown)(0, err)
		require.Equal(t, want, unknown, "%v", err)
	}
}
