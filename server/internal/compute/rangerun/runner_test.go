package rangerun

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestUnboundedWork: a request without a limit gets its whole span in one answer.
func TestUnboundedWork(t *testing.T) {
	enough := (&work{req: &locuspb.RunRangeRequest{}}).workload()
	require.False(t, enough(1<<40))
	enough = (&work{req: &locuspb.RunRangeRequest{}, maxBytes: 10}).workload()
	require.False(t, enough(9))
	require.True(t, enough(1))
}
