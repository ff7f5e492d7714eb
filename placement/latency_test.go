package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// The clock stands still in these tests, so a request that waits for the next plan or regular heartbeat never ends.

// startedWithIDs returns a driver that has reserved ids for new ranges already.
func startedWithIDs(t *testing.T) *bench {
	b := started(t, newTable())
	b.step(func(c *core) { c.takeOne() })
	return b
}

func TestCreationWaitsForNoTimer(t *testing.T) {
	b, ranges := startedWithIDs(t), bootstrapped(1)
	asked, created := false, false
	b.core.o.OnAwaited = func() { asked = true }
	b.beat(1, 1, ranges...)
	b.CreateKeyspace(&locuspb.CreateKeyspaceRequest{Name: "new"}, func(_ *locuspb.Keyspace, err error) {
		require.NoError(t, err)
		created = true
	})
	require.True(t, asked, "the driver asks for heartbeats")
	ops := b.beat(1, 2, ranges...).Operators
	require.Len(t, ops, 1)
	split := ops[0].GetSplit()
	b.beat(1, 3, ranges[0], ranges[1], report(3, keys.KeyspaceSpan(2), 1, 2, 5, 1),
		report(ids.RangeID(split.NewRangeId), keys.Span{Start: split.Key}, 1, 2, 5, 1))
	require.True(t, created)
}

func TestRequestedSplitWaitsForNoTimer(t *testing.T) {
	b, asked := startedWithIDs(t), false
	b.core.o.OnAwaited = func() { asked = true }
	b.beat(1, 1, bootstrapped(1)...)
	key := append(keys.KeyspacePrefix(1), 'm')
	b.SplitRange(&locuspb.SplitRangeRequest{Key: key}, func(*locuspb.SplitRangeResponse, error) {})
	require.True(t, asked, "the driver asks for heartbeats")
	ops := b.beat(1, 2, bootstrapped(1)...).Operators
	require.Len(t, ops, 1)
	require.Equal(t, key, ops[0].GetSplit().GetKey())
}
