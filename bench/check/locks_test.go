package check

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFenceJudge(t *testing.T) {
	var j fenceJudge
	require.NoError(t, j.add(1, 10))
	require.NoError(t, j.add(3, 30))
	require.NoError(t, j.add(1, 20), "acknowledged late, but committed in time")
	require.ErrorAs(t, j.add(1, 31), new(*Violation), "a former holder writes")
	require.ErrorAs(t, j.add(2, 15), new(*Violation), "a former holder has written")
}
