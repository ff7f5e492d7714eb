package jobhost

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/raftstore"
)

// Nodes that share a budget skip at least as many keys as it has, and not many more, even if all but one keep their shares
// until the end.
func TestSkipBudgetOfSeveralNodes(t *testing.T) {
	for _, most := range []uint64{1, 7, 100, 100_000} {
		skipped := uint64(0)
		nodes := make([]skipBudget, 5)
		skip := func(b *skipBudget, failing uint64) bool {
			b.most, b.count = most, func(context.Context) (uint64, int, error) { return skipped, len(nodes), nil }
			out, err := b.spend(t.Context(), func(most uint64) (raftstore.StepResult, error) {
				return raftstore.StepResult{Skips: min(most, failing)}, nil
			})
			require.NoError(t, err)
			skipped += out.Skips
			return out.Skips > 0
		}
		for i := range nodes {
			skip(&nodes[i], 1)
		}
		for i := range nodes {
			for skip(&nodes[i], 1000) {
			}
			require.GreaterOrEqual(t, skipped, most)
		}
		require.LessOrEqual(t, skipped, most+most/10+uint64(len(nodes)))
	}
}
