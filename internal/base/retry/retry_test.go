package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoff(t *testing.T) {
	b := Backoff{First: 10 * time.Millisecond, Longest: 50 * time.Millisecond}
	for range 2 {
		for _, most := range []time.Duration{10, 20, 40, 50, 50} {
			most *= time.Millisecond
			pause := b.Next()
			require.LessOrEqual(t, pause, most)
			require.GreaterOrEqual(t, pause, most/2)
		}
		b.Reset()
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		require.NoError(t, Sleep(t.Context(), time.Second))
		require.Equal(t, time.Second, time.Since(began))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, Sleep(ctx, time.Hour), context.DeadlineExceeded)
		require.Equal(t, time.Second+time.Minute, time.Since(began))
	})
}

func TestPaceCountsFromTheBeginningOfARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
		defer cancel()
		begun := time.Now()
		var starts []time.Duration
		for n := range Pace(ctx, 10*time.Second) {
			starts = append(starts, time.Since(begun)/time.Second)
			time.Sleep([]time.Duration{3, 25, 1}[n] * time.Second)
			if n == 2 {
				cancel()
			}
		}
		require.Equal(t, []time.Duration{0, 10, 35}, starts)
		rounds := 0
		for range Pace(ctx, 0) {
			rounds++
		}
		require.Equal(t, 1, rounds, "the first round does not depend on the context")
	})
}

func TestTicksDropsMissedTicksAndEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 55*time.Second)
		defer cancel()
		begun := time.Now()
		var seconds []float64
		for range Ticks(ctx, 10*time.Second) {
			if seconds = append(seconds, time.Since(begun).Seconds()); len(seconds) == 1 {
				time.Sleep(25 * time.Second)
			}
		}
		require.Equal(t, []float64{10, 35, 40, 50}, seconds)
	})
}
