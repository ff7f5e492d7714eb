package check

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCountersOfMergingRanges(t *testing.T) {
	c := cell{key: []byte("k"), done: 2, timestamp: 50}
	require.NoError(t, c.check("a get", []byte("2"), 50))
	require.Error(t, c.check("a lost record", nil, 0))
	require.Error(t, c.check("a stale get", []byte("1"), 40))
	require.Error(t, c.check("a repeated call", []byte("3"), 50))
	require.Error(t, c.check("a rewritten record", []byte("2"), 60))
	c.unknown = 1
	require.NoError(t, c.check("a get", []byte("3"), 60))
	require.Error(t, c.check("a repeated call", []byte("4"), 60))
}

func TestALongRunMustMerge(t *testing.T) {
	require.ErrorContains(t, (&Summary{Took: time.Hour, Faults: map[Fault]int{Merge: 0}}).checkMerged(), "no ranges merged")
	require.NoError(t, (&Summary{Took: time.Hour, Faults: map[Fault]int{Merge: 1}}).checkMerged())
	require.NoError(t, (&Summary{Took: time.Minute, Faults: map[Fault]int{Merge: 0}}).checkMerged())
	require.NoError(t, (&Summary{Took: time.Hour}).checkMerged())
}
