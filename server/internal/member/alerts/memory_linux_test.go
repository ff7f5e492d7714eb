package alerts

import (
	"bytes"
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/share"
)

func TestAProcessOverItsBudgetIsReported(t *testing.T) {
	const budget = 32 << 20
	ballast := bytes.Repeat([]byte{1}, 2*budget)
	defer runtime.KeepAlive(ballast)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	require.Empty(t, OverBudget(budget), "the process may have other work")

	debug.SetMemoryLimit(budget * 9 / 10)
	require.Empty(t, OverBudget(64*budget))

	var b Board
	var log bytes.Buffer
	b.Watch(func() []share.Usage { return OverBudget(budget) })
	limits := b.Report(0, nil, slog.New(slog.NewTextHandler(&log, nil))).GetLimits()
	require.Len(t, limits, 1)
	require.Equal(t, share.Memory, limits[0].Name)
	require.GreaterOrEqual(t, limits[0].Used, int64(len(ballast)))
	require.Contains(t, log.String(), "the node is over its memory budget")
}
