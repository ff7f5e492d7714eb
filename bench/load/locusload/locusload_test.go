package locusload

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

func TestPrepareRefuses(t *testing.T) {
	for _, n := range []int{-1, 0, MaxRanges + 1} {
		require.ErrorContains(t, Prepare(t.Context(), nil, "bench", n, nil), "--ranges")
	}
}

// TestKinds: errors that users must be able to distinguish are counted separately.
func TestKinds(t *testing.T) {
	for want, err := range map[string]error{
		"ambiguous":        &client.AmbiguousError{Cause: context.DeadlineExceeded},
		load.KindTimeout:   fmt.Errorf("put: %w", context.DeadlineExceeded),
		"overloaded":       &client.OverloadedError{},
		"unavailable":      &client.UnavailableError{},
		"no such keyspace": &client.KeyspaceNotFoundError{},
		"no such function": &client.FunctionNotFoundError{},
		"function failed":  &client.FunctionError{},
		"limit":            &client.LimitError{},
		load.KindOther:     errors.New("something"),
	} {
		require.Equal(t, want, kind(err))
	}
	require.NoError(t, Classify(nil))
}

func TestCacheRate(t *testing.T) {
	rate, ok := Cache{Hits: 19, Misses: 11}.Since(Cache{Hits: 10, Misses: 10})
	require.True(t, ok)
	require.InEpsilon(t, 0.9, rate, 1e-9)
	_, ok = Cache{Hits: 1}.Since(Cache{Hits: 1})
	require.False(t, ok)
}
