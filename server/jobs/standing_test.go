package jobs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Rule V3: a watermark is the lowest frontier of parts that cover the whole span.
//
// *Breaks:* half of a range that was just split has not reported yet, and counts as done.
func TestV3AWatermarkNeedsTheWholeSpan(t *testing.T) {
	part := func(start, end string, frontier uint64) *locuspb.JobPart {
		return &locuspb.JobPart{Span: &locuspb.Span{Start: []byte(start), End: []byte(end)}, Frontier: frontier, Begun: true}
	}
	span := keys.Span{Start: []byte("a"), End: []byte("z")}
	parts := []*locuspb.JobPart{part("m", "z", 30), part("a", "f", 20)}
	sum := Sum(parts, span)
	require.Zero(t, sum.Frontier)
	require.False(t, sum.Begun)
	sum = Sum(append(parts, part("f", "m", 10)), span)
	require.EqualValues(t, 10, sum.Frontier)
	require.True(t, sum.Begun)
}

// A sink gets no grants and no orders. Its state follows what is wanted, and it leaves no progress to remove.
func TestCoordinatorOfASink(t *testing.T) {
	now := hlc.FromTime(time.UnixMilli(1_700_000_000_000))
	record := &locuspb.Job{Revision: 1, Wanted: running, State: running, Work: &locuspb.JobWork{Options: &locuspb.JobOptions{Sink: &locuspb.Sink{}}}}
	c := NewCoordinator(record, offset)
	for _, wanted := range []locuspb.JobState{running, paused, running, canceled} {
		c.Changed(c.save(func(j *locuspb.Job) { j.Wanted = wanted }).Save)
		record = c.Next(now, 3).Save
		require.Equal(t, wanted, record.GetState())
		require.Zero(t, record.Deadline)
		require.Equal(t, wanted == canceled, record.Forgotten)
		c.Saved(record)
		next := c.Next(now, 3)
		require.True(t, next.Save == nil && next.Order == nil && next.End == (wanted == canceled), "%+v", next)
	}
	require.Equal(t, now.Millis(), record.EndedMs)
}

// A trigger that somebody has paused has no error and no lag in the metrics, and loses its changes after an hour.
func TestPausedTriggersAreCounted(t *testing.T) {
	var c Counts
	for _, o := range []*locuspb.JobOptions{{Trigger: &locuspb.Trigger{}}, {Schedule: &locuspb.Schedule{}}, nil} {
		c.add(&locuspb.Job{State: locuspb.JobState_JOB_STATE_PAUSED, Work: &locuspb.JobWork{Options: o}})
		c.add(&locuspb.Job{State: locuspb.JobState_JOB_STATE_RUNNING, Work: &locuspb.JobWork{Options: o}})
	}
	require.Equal(t, Counts{Unfinished: 6, NotReading: 1}, c)
}
