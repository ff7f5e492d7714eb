package functions

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
)

// TestAccountsAreBounded: functions and ranges beyond the bounds share one account. Accounts of functions that are
// not registered any more are deleted first.
func TestAccountsAreBounded(t *testing.T) {
	there := true
	a := newAccounts(func(functionVersion) bool { return there })
	total := func() (calls uint64, n int) {
		for _, s := range a.stats("", false) {
			calls, n = calls+s.Calls, n+1
		}
		return calls, n
	}
	for i := range 3 * maxAccounts {
		a.add(functionVersion{fmt.Sprint("f", i), 1}, &Usage{})
	}
	calls, n := total()
	require.Equal(t, uint64(3*maxAccounts), calls)
	require.Equal(t, maxAccounts+1, n)
	there = false
	a.add(functionVersion{"new", 1}, &Usage{Err: &api.LimitError{}})
	_, n = total()
	require.Equal(t, 2, n)
	require.Equal(t, map[string]uint64{"limit": 1}, a.stats("new", false)[0].Errors)

	for i := range 2 * maxRangeAccounts {
		a.add(functionVersion{"new", 1}, &Usage{RangeID: ids.RangeID(i + 1), Part: true})
	}
	ranges := a.stats("new", true)
	require.LessOrEqual(t, len(ranges), maxRangeAccounts+1)
	var parts uint64
	for _, s := range ranges {
		parts += s.Parts
	}
	require.Equal(t, uint64(2*maxRangeAccounts), parts)
}

func TestFailureNames(t *testing.T) {
	for want, err := range map[string]error{
		"function": &api.FunctionError{Code: 3}, "trap": &api.FunctionError{Code: trapCode}, "fuel": &api.FuelError{}, "limit": &api.LimitError{},
		"permission": api.ErrPermission, "group": api.ErrNotOneGroup, "argument": &api.InvalidArgumentError{}, "deadline": context.DeadlineExceeded,
		"other": io.ErrUnexpectedEOF,
	} {
		require.Equal(t, want, failureNames[failureOf(fmt.Errorf("wrapped: %w", err))], "%T", err)
	}
}
