package flights

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func keysOf(keys [][]byte) []string {
	out := []string{}
	for _, k := range keys {
		out = append(out, string(k))
	}
	return out
}

func TestSplitKeysAreEven(t *testing.T) {
	for name, c := range map[string]struct {
		weight map[string]int64
		n      int
		want   []string
	}{
		"nothing":     {map[string]int64{}, 4, []string{}},
		"one airport": {map[string]int64{"ATL": 10}, 4, []string{}},
		"equal":       {map[string]int64{"A": 1, "B": 1, "C": 1, "D": 1}, 4, []string{"B", "C", "D"}},
		"halves":      {map[string]int64{"A": 1, "B": 1, "C": 1, "D": 1}, 2, []string{"C"}},
		"no split":    {map[string]int64{"A": 1, "B": 1, "C": 1, "D": 1}, 1, []string{}},
		"one is most": {map[string]int64{"A": 1, "B": 97, "C": 1, "D": 1}, 4, []string{"C", "D"}},
		"more parts than airports": {
			map[string]int64{"A": 5, "B": 5}, 8, []string{"B"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, keysOf(SplitKeys(c.weight, c.n)))
		})
	}
}
