package timeline

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStagesAddUpToTheDuration(t *testing.T) {
	var now time.Duration
	var reads int
	var tl Timeline
	tl.Start(func() time.Duration { reads++; return now }, 10)
	tl.KeepSteps()
	tl.Rename(Load)
	now = 15
	tl.Enter(Queue)
	tl.Enter(Queue)
	require.Equal(t, 1, reads)
	tl.EnterAt(Evaluate, 12) // a shared reading from before the request was queued
	tl.EnterAt(Queue, 17)
	tl.EnterAt(Apply, 20)
	require.Equal(t, [Stages]time.Duration{Load: 5, Evaluate: 2, Queue: 3, Apply: 10}, tl.Totals(30))
	tl.Stop(31)
	require.Equal(t, []Step{{Load, 10, 15}, {Evaluate, 15, 17}, {Queue, 17, 20}, {Apply, 20, 31}}, tl.Steps())
}

func TestStepsAreBounded(t *testing.T) {
	var tl Timeline
	tl.Start(nil, 0)
	tl.KeepSteps()
	for i := range time.Duration(MaxSteps) {
		tl.EnterAt(LockWait, 2*i+1)
		tl.EnterAt(Queue, 2*i+2)
	}
	require.Len(t, tl.Steps(), MaxSteps)
	require.EqualValues(t, MaxSteps, tl.Totals(2 * MaxSteps)[LockWait])
}

func TestEveryStageFitsAndHasAName(t *testing.T) {
	require.LessOrEqual(t, int(Stages), 1<<stageBits)
	require.NotContains(t, names, "")
}
