package jobhost

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// heldSteps evaluates each step at once, and answers when the test says so.
type heldSteps struct {
	Store
	done []func(raftstore.StepResult, error)
}

func (h *heldSteps) Step(_ ids.RangeID, s *raftstore.Step, done func(raftstore.StepResult, error)) {
	h.done = append(h.done, done)
	if s.Ahead != nil {
		s.Ahead(raftstore.Progress{Revision: s.Seen.Revision + 1})
	}
}

// Two steps of a job are under way at most, and the work in a range ends only when both are answered. Otherwise a node
// would confirm a pause while a step is in flight, or without knowing that one may still be applied (rule R12).
func TestAllStepsAreWaitedFor(t *testing.T) {
	unknown, refused := &api.RetryError{Reason: "leader changed"}, raftstore.ErrGrantEnded
	for name, c := range map[string]struct{ first, second, want error }{
		"canceled":                  {},
		"the first may be applied":  {unknown, refused, unknown},
		"the second may be applied": {refused, unknown, unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &heldSteps{}
				r := &jobRun{w: &jobWorker{Config: Config{Functions: &functions.Manager{}, Store: store}, life: t.Context()}, job: &locuspb.Job{}}
				r.ctx, r.cancel = context.WithCancel(t.Context())
				ended := make(chan error, 1)
				go func() {
					_, err := r.steps(1, raftstore.Step{}, stepsInARow)
					ended <- err
				}()
				synctest.Wait()
				require.Len(t, store.done, 2)
				r.cancel()
				store.done[0](raftstore.StepResult{}, c.first)
				synctest.Wait()
				require.Empty(t, ended)
				require.Len(t, store.done, 2)
				store.done[1](raftstore.StepResult{}, c.second)
				require.Equal(t, c.want, <-ended)
			})
		})
	}
}

// shortSteps visits one key in each step, as a store does with a slow function.
type shortSteps struct {
	Store
	left int
}

func (s *shortSteps) Step(_ ids.RangeID, _ *raftstore.Step, done func(raftstore.StepResult, error)) {
	out := raftstore.StepResult{Keys: 1}
	s.left--
	if s.left > 0 {
		out.Next = []byte("next")
	}
	done(out, nil)
}

// A job's rate counts the keys that its steps have visited. If each step were charged for all keys that it might visit,
// a job with short steps would take ten steps a second, whatever its rate.
func TestShortStepsKeepTheRateOfAJob(t *testing.T) {
	for _, rate := range []uint64{50, 5000} {
		synctest.Test(t, func(t *testing.T) {
			store, job := &shortSteps{left: 2 * int(rate)}, &locuspb.Job{Work: &locuspb.JobWork{Delete: true}}
			r := newJobRun(&jobWorker{Config: Config{Functions: &functions.Manager{}, Store: store, WatchOwner: watchNobody}, life: t.Context()}, nil, job)
			r.renew(&locuspb.JobOrder{Job: job, Rate: rate})
			began := time.Now() // on the fake clock
			r.visit(raftstore.RangeInfo{Descriptor: &topology.Descriptor{ID: 1}})
			require.Zero(t, store.left)
			require.InDelta(t, 2, time.Since(began).Seconds(), 0.11, "within one burst")
		})
	}
}
