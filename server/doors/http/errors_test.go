package httpdoor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestKinds: programs rely on the codes, so the OpenAPI description has all of them, with their statuses.
func TestKinds(t *testing.T) {
	type schema struct {
		Properties map[string]schema
		Meanings   map[string]string `json:"x-enumDescriptions"`
	}
	var description struct {
		Components struct{ Schemas map[string]schema }
	}
	require.NoError(t, json.Unmarshal([]byte(OpenAPI), &description))
	meanings := description.Components.Schemas["Error"].Properties["code"].Meanings
	for _, table := range []map[string]int{statuses, refusalStatuses} {
		for code, status := range table {
			require.Regexp(t, fmt.Sprintf("^%d: ", status), meanings[code], code)
		}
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
