package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

var treeRecords = testflag.Size(20_000, 40_000)

const treeTableBytes = 256 << 10

func treeKey(i int) []byte { return fmt.Appendf(nil, "d%08d", i) }

func rewrite(t *testing.T, e *Badger) {
	t.Helper()
	complete, err := e.Rewrite()
	require.NoError(t, err)
	require.True(t, complete)
}

func TestDebtAndPace(t *testing.T) {
	for _, tc := range []struct {
		level0 int
		base   int64
		debt   float64
		pause  time.Duration
	}{
		{5, 100, 0.5, time.Second},
		{10, 100, 1, time.Second},
		{0, 200, 1, time.Second}, // compacting level 0 into a full level only moves the debt
		{10, 200, 2, time.Second / 4},
		{0, 9000, unpacedDebt, 0},
		{40, 0, maxDebt, 0},
	} {
		s := compactionStats([]badger.LevelInfo{{NumTables: tc.level0}, {IsBaseLevel: true, Size: tc.base, TargetSize: 100}}, 10, 10)
		require.Equal(t, tc.debt, s.Debt)
		require.Equal(t, tc.pause, tablePause(1000, 1000, s.Debt))
	}
}
