package operators

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestSessions compares sessions of numbers in random order, whose parts are merged many times, with a loop over the sorted numbers.
func TestSessions(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		times := []int64{math.MinInt64, math.MaxInt64}[:seed%3]
		for range 1 + rng.IntN(400) {
			times = append(times, rng.Int64N(2000)-1000)
		}
		var text strings.Builder
		for i, at := range times {
			fmt.Fprintf(&text, "%d {\"at\":%d}\n", i, at)
		}
		slices.Sort(times)
		var want []string
		for _, gap := range []uint64{1, 10} {
			var list []string
			for first, i := 0, 1; i <= len(times); i++ {
				if i == len(times) || uint64(times[i]-times[i-1]) >= gap {
					list, first = append(list, fmt.Sprintf(`{"start":%d,"end":%d,"count":%d}`, times[first], times[i-1], i-first)), i
				}
			}
			want = append(want, "["+strings.Join(list, ",")+"]")
		}
		got, _, err := runStages(&locuspb.Pipeline{Aggregates: []string{"sessions(at, 1), count(at), sessions(at, 10)"}}, batchOfLines(text.String()))
		require.NoError(t, err)
		require.Equal(t, []string{fmt.Sprint(want[0], " ", len(times), " ", want[1])}, got)
	}
}

func TestSessionsOfOtherValues(t *testing.T) {
	got, summary, err := runStages(&locuspb.Pipeline{GroupBy: []string{"shop"}, Aggregates: []string{"sessions(n, 4)"}}, someSales)
	require.NoError(t, err)
	require.Equal(t, []string{`"north" [{"start":2,"end":5,"count":2}]`, `"south" null`}, got[1:3])
	require.Contains(t, summary.Skipped[0].Reason, "sessions takes integers")
	got, _, err = runStages(&locuspb.Pipeline{Aggregates: []string{"sessions(seconds(at), 60)"}}, batchOfLines(`
		a {"at":"2001-09-09T01:46:40Z"}
		b {"at":"09/Sep/2001:03:47:00 +0200"}
		c {"at":1000000030.5}
		d {"at":"soon"}`))
	require.NoError(t, err)
	require.Equal(t, []string{`[{"start":1000000000,"end":1000000030,"count":3}]`}, got)
	for aggregate, want := range map[string]string{"sessions(n)": "is not sessions(", "sessions(n, 0)": "the gap is 0", "sessions(n, '30m')": "the gap is", "sessions(key, 1)": "takes a number"} {
		_, err := NewPipeline(&locuspb.Pipeline{Aggregates: []string{aggregate}})
		require.ErrorContains(t, err, want)
	}
	_, err = NewPipeline(&locuspb.Pipeline{Aggregates: []string{"sessions(n, 1)"}, Top: 1})
	require.ErrorContains(t, err, "that is a list")
}
