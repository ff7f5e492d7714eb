package events

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/cron"
	"github.com/locuskv/locus/raftstore"
)

// DueTimes parses a cron expression, and returns the function that gives its first due time after a timestamp; hlc.Max if there
// is none. An invalid expression is an *api.InvalidArgumentError.
func DueTimes(expression string) (func(after hlc.Timestamp) hlc.Timestamp, error) {
	s, err := cron.Parse(expression)
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	return func(after hlc.Timestamp) hlc.Timestamp {
		if next := s.Next(after.Time()); !next.IsZero() {
			return hlc.FromTime(next)
		}
		return hlc.Max
	}, nil
}

// longestSleep bounds the time between two looks at the clock, which may be set, or stand still with its machine.
const longestSleep = 10 * time.Second

// RunSchedule makes a task of a schedule's call at each due time, until ctx ends or there is an error.
func RunSchedule(ctx context.Context, r Range, job *locuspb.Job) error {
	w := job.Work
	next, err := DueTimes(w.Options.Schedule.Cron)
	if err != nil {
		return err
	}
	tick := raftstore.Tick{
		Key: w.Span.Start, Created: hlc.Timestamp(job.Created), Next: next,
		Task: &locuspb.Task{Function: api.JobFunction(w), Version: job.Version, Argument: w.Argument, Codec: w.Codec},
	}
	for {
		if _, err := r.Admit(ctx, 0); err != nil {
			return err
		}
		step := tick
		last, err := r.Fire(&step)
		if err != nil {
			return err
		}
		for due := next(last); r.Now() < due; {
			// All schedules look at the same moments, so that an idle node wakes once for all of them.
			look := time.Until(time.Now().Truncate(longestSleep).Add(longestSleep))
			if retry.Sleep(ctx, min(due.Sub(r.Now())+time.Millisecond, look)) != nil {
				return ctx.Err()
			}
		}
	}
}
