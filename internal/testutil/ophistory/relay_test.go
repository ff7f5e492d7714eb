package ophistory

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRelay(t *testing.T) {
	var r Relay
	require.NoError(t, r.Judge([]uint64{0, 0, 0}, 0))
	require.NoError(t, r.Judge([]uint64{2, 2, 1}, 4))
	require.EqualValues(t, 5, r.Legs())
	require.ErrorContains(t, r.Judge([]uint64{2, 1, 1}, 5), "5 writes were known")
	require.ErrorContains(t, r.Judge([]uint64{2, 3, 2}, 5), "a write without")
	require.ErrorContains(t, r.Judge([]uint64{4, 3, 2}, 5), "a write without")
}
