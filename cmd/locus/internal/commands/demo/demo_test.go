package demo

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/child"
)

func TestSpansTile(t *testing.T) {
	require.Equal(t, []span{{nil, nil}}, spans(nil))
	require.Equal(t, []span{{nil, []byte("B")}, {[]byte("B"), []byte("C")}, {[]byte("C"), nil}},
		spans([][]byte{[]byte("B"), []byte("C")}))
}

// TestProberMeasuresThePause blocks the writes of one of two ranges until the other has made progress, and checks that
// the pause is attributed to the blocked one.
func TestProberMeasuresThePause(t *testing.T) {
	const pause = 60 * time.Millisecond
	stopped := atomic.Bool{}
	gate := make(chan struct{})
	put := func(ctx context.Context, i int) error {
		if i == 0 && stopped.Load() {
			select {
			case <-gate:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	w := startProber(t.Context(), 2, put)
	defer w.stop()
	require.NoError(t, w.awaitAcks(t.Context()))
	stopped.Store(true)
	timer := time.AfterFunc(pause, func() { stopped.Store(false); close(gate) })
	defer timer.Stop()
	require.NoError(t, w.awaitAcks(t.Context()))
	w.stop()
	w.stop()
	all, acks := w.longest(func(int) bool { return true })
	stoppedOne, _ := w.longest(func(i int) bool { return i == 0 })
	require.Equal(t, all, stoppedOne)
	require.GreaterOrEqual(t, stoppedOne, pause/2)
	require.GreaterOrEqual(t, acks, int64(6))
}

func TestProberReportsAFailedWrite(t *testing.T) {
	bad := errors.New("no")
	w := startProber(t.Context(), 1, func(context.Context, int) error { return bad })
	defer w.stop()
	require.ErrorIs(t, w.awaitAcks(t.Context()), bad)
}

func TestProberTurnsPanicsIntoErrors(t *testing.T) {
	w := startProber(t.Context(), 1, func(context.Context, int) error { panic("boom") })
	defer w.stop()
	require.ErrorContains(t, w.awaitAcks(t.Context()), "panic: boom")
}

func TestMemoryOfThisProcess(t *testing.T) {
	if _, ok := child.UsageOf(os.Getpid()); !ok {
		t.Skip("the system does not tell")
	}
	stop := watchMemory(func() []int { return []int{os.Getpid()} })
	peak := stop()
	require.Positive(t, peak)
	require.Equal(t, peak, stop())
}
