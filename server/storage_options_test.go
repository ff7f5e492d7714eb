package server

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestATerabyteFitsTheMappings: Linux allows a process 65,530 mappings by default. Tables are assumed to be half full.
func TestATerabyteFitsTheMappings(t *testing.T) {
	plan := Options{Memory: 8 << 30}.withDefaults().memoryPlan()
	require.Less(t, 1e12/(engineTuning(2e12, plan.Table, 0).TableBytes/2), int64(32_000))
}

func TestNeighboursCompactAtDifferentSizes(t *testing.T) {
	for _, format := range []string{"127.0.0.1:740%d", "10.0.0.1%d:7400", "locus-%d.locus:7400"} {
		sizes := map[int]bool{}
		for i := range 5 {
			sizes[engineTuning(1e12, 64<<20, staggerOf(fmt.Sprintf(format, i))).Level0Tables] = true
		}
		require.Len(t, sizes, 5, format)
	}
}

func TestOptionsOverrideTheirPartOfTheBudget(t *testing.T) {
	plain, more := Options{Memory: 1 << 30}, Options{Memory: 1 << 30, ScanCacheBytes: 2 << 30}
	require.Less(t, plain.HeapLimit(), plain.Memory)
	require.Less(t, plain.withDefaults().ScanCacheBytes, Options{Memory: 4 << 30}.withDefaults().ScanCacheBytes)
	require.Equal(t, more.ScanCacheBytes, more.withDefaults().ScanCacheBytes)
	require.Equal(t, more.ScanCacheBytes-plain.withDefaults().ScanCacheBytes, more.HeapLimit()-plain.HeapLimit())
	require.ErrorContains(t, Options{Insecure: true, Memory: 100 << 20}.Validate(), "768 MiB")
}
