package heartbeat

import (
	"errors"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

func TestOperatorLogKeepsTheNewest(t *testing.T) {
	l := &OperatorLog{store: 3}
	split := &locuspb.Operator_Split{Split: &locuspb.SplitAt{}}
	for i := range uint64(loggedOperators + 10) {
		l.Add(&locuspb.Operator{RangeId: i + 1, Step: split}, nil, nil)
	}
	l.Add(&locuspb.Operator{RangeId: 500, Step: split, Reason: "too large"}, nil, errors.New("another epoch"))

	all := l.List(&locuspb.PlacementLogRequest{Limit: math.MaxUint64})
	require.Len(t, all, loggedOperators)
	require.EqualValues(t, 12, all[0].RangeId)
	require.Equal(t, all[loggedOperators-2:], l.List(&locuspb.PlacementLogRequest{Limit: 2}))
	of := l.List(&locuspb.PlacementLogRequest{RangeId: 500})
	require.Len(t, of, 2)
	require.Equal(t, []any{uint64(3), "split", "too large", "another epoch"}, []any{of[1].StoreId, of[1].Step, of[1].Reason, of[1].Refused})
}
