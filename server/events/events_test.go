package events

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/raftstore"
)

var (
	layout   = keys.Layout{ID: 1}
	span     = keys.KeyspaceSpan(layout.ID)
	epoch    = hlc.FromTime(time.Unix(1_800_000_000, 0))
	errEnded = errors.New("the test's range has nothing more")
)

// onePage is a Range with one page of changes. It ends the job when they are handled.
type onePage struct {
	Range
	changes []*locuspb.Change
	saved   raftstore.Progress
	// steps has the parts of each step.
	steps [][]raftstore.Part
	// failures are the errors of a trigger's calls, in turn. buried says for each whether it would have made a dead task.
	failures []error
	buried   []bool
	pauses   []time.Duration
}

func (r *onePage) put(at hlc.Timestamp, value string) {
	key := layout.Encode(fmt.Appendf(nil, "k%06d", len(r.changes)))
	r.changes = append(r.changes, &locuspb.Change{Key: key, Value: []byte(value), Timestamp: uint64(at)})
}

func (r *onePage) Changes(_ context.Context, req *locuspb.ChangesRequest) (*locuspb.ChangesResponse, error) {
	page := &locuspb.ChangesResponse{Span: req.Span, To: r.changes[len(r.changes)-1].Timestamp}
	switch {
	case uint64(r.saved.Frontier.Resolved()) == page.To:
		return nil, errEnded
	case req.From < page.To:
		page.Changes = r.changes
	}
	return page, nil
}

func (r *onePage) Follow(f *raftstore.Follow) (raftstore.Followed, error) {
	switch {
	case r.saved.Revision == 0:
		r.saved = raftstore.Progress{Revision: 1, Frontier: frontier.Frontier{{Span: span, Done: epoch - 1}}}
		return raftstore.Followed{Progress: r.saved, Stale: true}, nil
	case f.Calls != nil && len(r.buried) == len(r.failures):
		return raftstore.Followed{}, errEnded
	case f.Calls != nil:
		r.buried = append(r.buried, f.Calls.Bury)
		return raftstore.Followed{Progress: r.saved, Err: r.failures[len(r.buried)-1], Burying: f.Calls.Bury}, nil
	}
	r.steps = append(r.steps, f.Parts)
	r.saved.Revision = r.saved.Revision + 1
	r.saved.Frontier = f.Done
	r.saved.Late = r.saved.Late + f.Counts.Late
	return raftstore.Followed{Progress: r.saved}, nil
}

func (r *onePage) Admit(context.Context, int) (int, error) { return 0, nil }
func (r *onePage) Pause(d time.Duration, _ error)          { r.pauses = append(r.pauses, d) }
func (r *onePage) Behind(hlc.Timestamp)                    {}
func (r *onePage) Now() hlc.Timestamp                      { return epoch }

// results runs a window job, checks that a store would take its steps, and returns the results by key.
func (r *onePage) results(t *testing.T, w *locuspb.Window) map[string]string {
	job := &locuspb.Job{Id: "job", Work: &locuspb.JobWork{Options: &locuspb.JobOptions{Window: w}}}
	require.ErrorIs(t, RunWindow(t.Context(), r, job, layout, layout, time.Hour), errEnded)
	results, states := NewResults(nil), make(map[string]*locuspb.WindowPart)
	for _, parts := range r.steps {
		size := 0
		for _, p := range parts {
			size += p.Size()
			if key := string(p.To[layout.HeaderLen():]); states[key] == nil {
				states[key] = p.WindowPart
			} else {
				results.Merge(states[key], p.WindowPart)
			}
		}
		require.LessOrEqual(t, size, raftstore.MaxPartsBytes)
	}
	out := make(map[string]string)
	for key, state := range states {
		require.LessOrEqual(t, len(state.Accumulator), raftstore.MaxWindowBytes)
		out[key] = string(results.Result(state))
	}
	return out
}

// Rule Y3: the third attempt is the last. A call that was prevented is none, and after a RetryError it is made again soon.
func TestY3Attempts(t *testing.T) {
	own := &api.FunctionError{}
	r := &onePage{failures: []error{own, &api.OverloadedError{}, &api.RetryError{}, own, own}}
	r.put(epoch, "")
	job := &locuspb.Job{Work: &locuspb.JobWork{Options: &locuspb.JobOptions{Trigger: &locuspb.Trigger{}}}}
	require.ErrorIs(t, RunTrigger(t.Context(), r, job, layout, time.Hour), errEnded)
	require.Equal(t, []bool{false, false, false, false, true}, r.buried)
	require.Equal(t, []time.Duration{time.Second, time.Second, 200 * time.Millisecond, time.Second, time.Second}, r.pauses)
}

// Rule V1: many groups are divided among steps, and each put counts once in each of its windows.
func TestV1ManyGroups(t *testing.T) {
	r := &onePage{}
	for i := range 400 {
		r.put(epoch+hlc.Timestamp(i/7), fmt.Sprintf(`{"g":%d}`, i%200))
	}
	results := r.results(t, &locuspb.Window{SizeMs: MaxOverlap * 1000, SlideMs: 1000, GroupBy: []string{"g"}})
	require.Greater(t, len(r.steps), 2)
	require.Len(t, results, 200*MaxOverlap)
	for key, result := range results {
		require.Contains(t, result, `"count()":2}`, key)
	}
}

// Rule V1: a window is an error only if it is too large itself, or if one of its puts is too large for a step. If a large put
// shared its step with others, their windows would become errors too.
func TestV1LargePuts(t *testing.T) {
	r := &onePage{}
	for i, size := range []int{7 << 10, 15 << 10, 10, 20 << 10, 400 << 10, 10} {
		r.put(epoch+hlc.Timestamp(i), fmt.Sprintf(`{"g":%d,"text":%q}`, i, strings.Repeat("x", size)))
	}
	failed := make(map[byte]int)
	for key, result := range r.results(t, &locuspb.Window{SizeMs: MaxOverlap * 1000, SlideMs: 1000, GroupBy: []string{"g"}, Aggregates: []string{"max(text)"}}) {
		if strings.Contains(result, `"error":`) {
			failed[key[0]]++
		}
	}
	require.Zero(t, failed['0']+failed['1']+failed['2']+failed['5'], "%v", failed)
	require.Positive(t, failed['3'])
	require.Equal(t, MaxOverlap, failed['4'])
}

// Rule V4: a put that is committed at the final time of its window, or later, is only counted.
//
// *Breaks:* its part finds no window, begins it anew, and overwrites the result.
func TestV4ALatePutMakesNoPart(t *testing.T) {
	r := &onePage{}
	value, final := fmt.Sprintf(`{"at":%d}`, epoch.Millis()), epoch.Add(3*time.Second)
	r.put(final-1, value)
	r.put(final, value)
	results := r.results(t, &locuspb.Window{SizeMs: 1000, LatenessMs: 2000, Time: "at"})
	require.Contains(t, results["2027-01-15T08:00:00Z"], `"count()":1}`)
	require.EqualValues(t, 1, r.saved.Late)
	require.Equal(t, final.Millis(), r.steps[0][0].FinalMs)
}

// Rule V3: windows share a survey, and the watermark does not fall when one fails.
func TestV3TheWatermarkNeverFalls(t *testing.T) {
	found, got := make(chan hlc.Timestamp), make(chan hlc.Timestamp, 2)
	r := NewResults(func(context.Context, string) (hlc.Timestamp, bool) { return <-found, false })
	ask := func(wanted hlc.Timestamp) {
		r.Watermark([]byte("job"), wanted, func(at hlc.Timestamp, _ bool) { got <- at })
	}
	ask(10)
	ask(30)
	found <- 20
	require.Equal(t, []hlc.Timestamp{20, 20}, []hlc.Timestamp{<-got, <-got})
	r.jobs["job"].surveyed = time.Time{}
	ask(30)
	found <- 0
	require.EqualValues(t, 20, <-got)
}
