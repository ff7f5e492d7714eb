package contest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCandidates(t *testing.T) {
	require.Equal(t, []int{64, 32, 16, 8, 4}, Pooled(64, 0))
	require.Equal(t, []int{1}, Pooled(1, 0))
	require.Equal(t, []int{100}, Pooled(8, 100))
	require.Equal(t, []int{1, 4, 16, 64}, Multiplexed(256))
	require.Equal(t, []int{1}, Multiplexed(3))
}

func TestChoiceOfConnections(t *testing.T) {
	for name, test := range map[string]struct {
		candidates []int
		rates      map[int]float64
		probed     []int
		want       int
	}{
		"a peak in the middle": {Pooled(64, 0), map[int]float64{64: 50, 32: 80, 16: 100, 8: 70}, []int{64, 32, 16, 8}, 16},
		"a peak after a dip":   {Pooled(32, 0), map[int]float64{32: 100, 16: 90, 8: 95, 4: 120}, []int{32, 16, 8, 4}, 4},
		"bound by latency":     {Pooled(64, 0), map[int]float64{64: 64, 32: 32}, []int{64, 32}, 64},
		"nothing completes":    {Multiplexed(4), nil, []int{1, 4}, 1},
		"fixed by a flag":      {Pooled(64, 7), map[int]float64{7: 5}, nil, 7},
		"no choice":            {nil, map[int]float64{0: 5}, nil, 0},
	} {
		var probed []int
		e := &Entry{Candidates: test.candidates, Measure: func(_ context.Context, turn Turn) (float64, error) {
			if turn.Probe {
				probed = append(probed, turn.Connections)
				require.Equal(t, time.Second, turn.Duration, name)
			} else {
				require.Equal(t, Turn{Connections: test.want, Duration: 10 * time.Second, Warmup: time.Second}, turn, name)
			}
			return test.rates[turn.Connections], nil
		}}
		require.NoError(t, Plan{Rounds: 2, Duration: 10 * time.Second, Warmup: time.Second, Logf: t.Logf}.Run(t.Context(), []*Entry{e}))
		require.Equal(t, test.probed, probed, name)
		require.Equal(t, test.want, e.Connections, name)
		require.Equal(t, []float64{test.rates[test.want], test.rates[test.want]}, e.Rates, "%s: probes are not rounds", name)
	}
}

func TestEntriesTakeTurns(t *testing.T) {
	var order string
	entry := func(name string, err error) *Entry {
		return &Entry{Name: name, Measure: func(context.Context, Turn) (float64, error) {
			order += name
			return 1, err
		}}
	}
	p := Plan{Rounds: 3, Logf: t.Logf}
	require.NoError(t, p.Run(t.Context(), []*Entry{entry("a", nil), entry("b", nil), entry("c", nil)}, []*Entry{entry("X", nil), entry("Y", nil)}))
	require.Equal(t, "abcXY"+"bcaYX"+"cabXY", order)

	err := p.Run(t.Context(), []*Entry{entry("a", errors.ErrUnsupported)})
	require.EqualError(t, err, fmt.Sprint("measuring a: ", errors.ErrUnsupported))
}
