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
	// passed has the frontier.Frontier of each range that the run works in, by its ID.
	passed sync.Map

	// The ranges share their requests for the frontier of another range, so the cost does not grow with their number.
	mu      machine.Mutex
	asked   time.Time
	reached hlc.Timestamp
	err     error
}

var _ events.Frontiers = (*continuousRange)(nil)

func (s *continuousRange) Passed(f frontier.Frontier) { s.run.frontiers.passed.Store(s.desc.ID, f) }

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

// withPassed raises the saved frontier of a job in a range to where its trigger has got. The changes between the two do
// not concern the trigger, but can be too many to read again.
func (w *jobWorker) withPassed(j *locuspb.Job, id ids.RangeID, saved frontier.Frontier) frontier.Frontier {
	r := w.runOf(j)
	if r == nil || saved.Resolved() == 0 { // the end of the existing records is saved at once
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
