package parallel

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var errFirst = errors.New("first")

// failOrWait fails as the call with the number 1. The other calls wait until they are canceled.
func failOrWait(ctx context.Context, i int) error {
	if i == 1 {
		return errFirst
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestLoopRunsEachWorkerUntilItWantsNoMore(t *testing.T) {
	steps := make([]int, 4)
	require.NoError(t, Loop(t.Context(), len(steps), func(i int) Step {
		return func(context.Context) (bool, error) {
			steps[i]++
			return steps[i] < i, nil
		}
	}))
	require.Equal(t, []int{1, 1, 2, 3}, steps)
}

func TestTheFirstErrorCancelsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, errFirst, Each(t.Context(), 3, failOrWait))
		require.Equal(t, errFirst, Loop(t.Context(), 3, func(i int) Step {
			return func(ctx context.Context) (bool, error) { return true, failOrWait(ctx, i) }
		}))
	})
}

func TestLoopReturnsWhyItsContextEnded(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	require.Equal(t, errFirst, Loop(ctx, 2, func(int) Step {
		return func(context.Context) (bool, error) { cancel(errFirst); return true, nil }
	}))
}

func TestLimitedBoundsTheCallsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sum atomic.Int64
		begun := time.Now()
		require.NoError(t, Limited(t.Context(), 7, 3, func(_ context.Context, i int) error {
			time.Sleep(time.Second)
			sum.Add(1 << i)
			return nil
		}))
		require.Equal(t, 3*time.Second, time.Since(begun))
		require.EqualValues(t, 1<<7-1, sum.Load())
	})
}

func TestAllReturnsEveryError(t *testing.T) {
	require.EqualError(t, All(3, func(i int) error { return fmt.Errorf("call %d", i) }), "call 0\ncall 1\ncall 2")
	require.NoError(t, All(3, func(int) error { return nil }))
}
