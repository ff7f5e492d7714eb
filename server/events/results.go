package events

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// surveyPause is the least time between two surveys of a job by one node. Each costs every idle range of the job an entry.
	surveyPause = 100 * time.Millisecond
	surveyTime  = 3 * time.Second
	// watermarkKept is how long a node remembers the watermark of a job.
	watermarkKept = time.Hour
)

// Results merges parts into windows and makes their results, for the ranges of one store. It is a raftstore.Windows.
//
// It asks for a job's watermark only while a window waits for it, so windows without puts cost nothing. What a survey finds is
// true for ever, so nobody has to save it (rule V3).
type Results struct {
	totals operators.WindowTotals
	// survey asks all ranges of a job for its watermark; 0 if some did not answer.
	survey func(ctx context.Context, job string) (watermark hlc.Timestamp, ended bool)

	mu   sync.Mutex
	jobs map[string]*watermark
}

var _ raftstore.Windows = (*Results)(nil)

// watermark is what a node knows of a job.
type watermark struct {
	at       hlc.Timestamp
	ended    bool
	surveyed time.Time
	// waiting has those who wait for the survey that is under way, if any is.
	waiting []func(hlc.Timestamp, bool)
}

// NewResults returns Results that call survey on goroutines of their own, with a context that has a deadline.
func NewResults(survey func(ctx context.Context, job string) (watermark hlc.Timestamp, ended bool)) *Results {
	return &Results{totals: operators.NewWindowTotals(), survey: survey, jobs: make(map[string]*watermark)}
}

// Merge implements raftstore.Windows.
func (r *Results) Merge(state, part *locuspb.WindowPart) {
	if state.Error = cmp.Or(state.Error, part.Error); state.Error != "" {
		state.Accumulator = nil
		return
	}
	merged, err := r.totals.Merge(state.Aggregates, state.Accumulator, part.Accumulator)
	setAccumulator(state, merged, err)
}

// Result implements raftstore.Windows.
func (r *Results) Result(state *locuspb.WindowPart) []byte {
	var members []byte
	failure := state.Error
	if failure == "" {
		var err error
		if members, err = r.totals.Members(state.Aggregates, state.Accumulator); err != nil {
			failure = err.Error()
		} else if len(members) > keys.MaxValueLen*3/4 { // the rest is for the group
			failure = errTooLarge.Error()
		}
	}
	return operators.WindowResult(state.Group, time.UnixMilli(state.StartMs), time.UnixMilli(state.EndMs), members, failure)
}

// Watermark implements raftstore.Windows.
func (r *Results) Watermark(job []byte, wanted hlc.Timestamp, done func(hlc.Timestamp, bool)) {
	r.mu.Lock()
	w := r.jobs[string(job)]
	if w == nil {
		for name, old := range r.jobs {
			if len(old.waiting) == 0 && time.Since(old.surveyed) > watermarkKept {
				delete(r.jobs, name)
			}
		}
		w = &watermark{}
		r.jobs[string(job)] = w
	}
	if at, ended := w.at, w.ended; at >= wanted || ended || time.Since(w.surveyed) < surveyPause {
		r.mu.Unlock()
		done(at, ended)
		return
	}
	if w.waiting = append(w.waiting, done); len(w.waiting) == 1 {
		go r.ask(string(job), w)
	}
	r.mu.Unlock()
}

func (r *Results) ask(job string, w *watermark) {
	ctx, cancel := context.WithTimeout(context.Background(), surveyTime)
	defer cancel()
	at, ended := r.survey(ctx, job)
	r.mu.Lock()
	w.at = max(w.at, at)
	w.ended = ended
	w.surveyed = time.Now()
	at, waiting := w.at, w.waiting
	w.waiting = nil
	r.mu.Unlock()
	for _, done := range waiting {
		done(at, ended)
	}
}
