package callshare

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
)

// Rule U24: while one user has all the calls that it can have, the calls of others go on, and so does its own status.
func TestU24CallsUnderWay(t *testing.T) {
	for method, limit := range map[string]int{locuspb.Locus_Run_FullMethodName: userRuns, locuspb.Locus_Hold_FullMethodName: userChanges} {
		var caller share.Claimant
		s := New(func(context.Context) share.Claimant { return caller }, 1)
		call := func(by share.Claimant, method string, f func() error) error {
			caller = by
			return api.FromStatus(s.within(t.Context(), method, f))
		}
		greedy := share.Claimant{Owner: "greedy"}
		nothing := func() error { return nil }
		depth := 0
		var nest func() error
		nest = func() error {
			depth++
			if depth < limit {
				return call(greedy, method, nest)
			}
			require.ErrorAs(t, call(greedy, method, nothing), new(*api.OverloadedError))
			require.NoError(t, call(greedy, locuspb.Locus_Status_FullMethodName, nothing))
			require.NoError(t, call(share.Claimant{Owner: "other"}, method, nothing))
			return call(share.Cluster, method, nothing)
		}
		require.NoError(t, call(greedy, method, nest))
		require.Equal(t, limit, depth)
		require.Zero(t, s.poolOf(method).Total())
	}
}
