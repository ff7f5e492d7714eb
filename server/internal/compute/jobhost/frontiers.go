package jobhost

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/server/events"
)

// frontiers is what the ranges of a trigger's run know of its progress, besides what is saved.
type frontiers struct {
	// passed maps the ID of each range that the run works in to its frontier.Frontier.
	passed sync.Map

	// The ranges share their requests for the frontier of another range, so the cost does not grow with their number.
	// mu guards the time and the answer of the last request.
	mu      machine.Mutex
	asked   time.Time
	reached hlc.Timestamp
	err     error
}

var _ events.Frontiers = (*continuousRange)(nil)

// Passed implements events.Frontiers.
func (s *continuousRange) Passed(f frontier.Frontier) { s.run.frontiers.passed.Store(s.desc.ID, f) }

// Frontier implements events.Frontiers. It repeats its last answer, or its last error, for events.FrontierAge.
func (s *continuousRange) Frontier(ctx context.Context, end []byte) (hlc.Timestamp, error) {
	f := &s.run.frontiers
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.asked) < events.FrontierAge {
		return f.reached, f.err
	}

	part := proto.CloneOf(s.run.job)
	part.Work.Span.End = end
	sum, err := s.w.countNow(ctx, part)
	f.asked = time.Now()
	f.reached = sum.Frontier
	f.err = err
	return f.reached, f.err
}

// withPassed raises the saved frontier of a job in a range to the progress that its trigger has reported. The changes
// between the two do not concern the trigger, but can be too many to read again.
func (w *jobWorker) withPassed(j *locuspb.Job, id ids.RangeID, saved frontier.Frontier) frontier.Frontier {
	r := w.runOf(j)
	if r == nil || saved.Resolved() == 0 { // a trigger saves its progress as soon as it ends the existing records
		return saved
	}

	found, _ := r.frontiers.passed.Load(id)
	passed, _ := found.(frontier.Frontier)
	for _, p := range passed {
		if !p.Existing {
			saved = saved.Raise(p.Span, p.Done)
		}
	}
	return saved
}
