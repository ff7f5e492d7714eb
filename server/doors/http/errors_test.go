package httpdoor

import (
	"context"
	"errors"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestKinds: programs rely on the codes, so docs/reference/http.md has all of them.
func TestKinds(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/http.md")
	require.NoError(t, err)
	for code := range statuses {
		require.Contains(t, string(page), "`"+code+"`")
	}
}

// TestOutcomeDecides: programs repeat what failed with 503. So a write whose outcome is not known must have another
// status, whatever the reason is.
func TestOutcomeDecides(t *testing.T) {
	for _, cause := range []error{
		client.ErrClosed, context.DeadlineExceeded, &client.UnavailableError{}, &client.OverloadedError{}, &client.ConditionError{}, client.ErrNotFound,
	} {
		p := problemOf(&client.AmbiguousError{Cause: cause})
		require.Equal(t, http.StatusGatewayTimeout, p.status, cause)
		require.Equal(t, "outcome_unknown", p.code)
	}
	require.Equal(t, http.StatusInternalServerError, problemOf(errors.New("new")).status)
	require.Equal(t, 1, retryAfter(client.ErrClosed))
	require.Equal(t, 2, retryAfter(&client.OverloadedError{RetryAfter: 1100 * time.Millisecond}))
}
