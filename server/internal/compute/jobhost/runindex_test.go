package jobhost

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/rpc"
)

// oneRangeEach has one range for each keyspace, with the same ID. It counts the looks at them and their steps.
type oneRangeEach struct {
	Store
	sync.Mutex
	led          ids.RangeID
	changes      []keys.Span
	looks, steps int
}

func (s *oneRangeEach) RangesIn(span keys.Span) []raftstore.RangeInfo {
	s.Lock()
	defer s.Unlock()
	s.looks++
	id, _ := keys.KeyspaceOf(span.Start)
	desc := &topology.Descriptor{ID: ids.RangeID(id), Span: keys.KeyspaceSpan(id)}
	return []raftstore.RangeInfo{{Descriptor: desc, Leaseholder: desc.ID == s.led}}
}

func (s *oneRangeEach) LeaseChanges() (out []keys.Span) {
	s.Lock()
	defer s.Unlock()
	out, s.changes = s.changes, nil
	return out
}

func (s *oneRangeEach) Step(id ids.RangeID, _ *raftstore.Step, done func(raftstore.StepResult, error)) {
	s.Lock()
	s.steps++
	s.Unlock()
	var out raftstore.StepResult
	out.Span = keys.KeyspaceSpan(ids.KeyspaceID(id))
	done(out, nil)
}

// Rule J5: runs do not look at the store while nothing changes, and a new lease wakes only the run whose span it has.
func TestJ5ARunLooksOnlyAtItsOwnRanges(t *testing.T) {
	for _, runs := range []ids.KeyspaceID{30, 300} {
		synctest.Test(t, func(t *testing.T) {
			store := &oneRangeEach{}
			layout := func(context.Context, []byte) (keys.Layout, error) { return keys.Layout{}, nil }
			w := &jobWorker{Config: Config{Functions: &functions.Manager{}, Store: store, Clock: hlc.NewClock(time.Now, 0), Map: &clustermap.Map{}, Layout: layout}, life: t.Context()}
			w.WatchOwner, w.CheckOwner = watchNobody, func(context.Context, *locuspb.Job) error { return nil }
			t.Cleanup(w.wg.Wait)
			for id := range runs {
				job := &locuspb.Job{Deadline: uint64(hlc.Max), Work: &locuspb.JobWork{Span: api.SpanToProto(keys.KeyspaceSpan(id + 1)), Delete: true}}
				r := newJobRun(w, nil, job)
				r.renew(&locuspb.JobOrder{Job: job})
				w.wg.Go(r.loop)
			}
			work := func(led ids.RangeID, changes ...keys.Span) []int {
				synctest.Wait()
				store.Lock()
				store.led = led
				store.changes = changes
				store.looks = 0
				store.steps = 0
				store.Unlock()
				for range 20 {
					w.wakeRuns()
					time.Sleep(jobScan)
				}
				store.Lock()
				defer store.Unlock()
				return []int{store.looks, store.steps}
			}
			require.Equal(t, []int{0, 0}, work(0))
			require.Equal(t, []int{1, 1}, work(7, keys.KeyspaceSpan(7)))
		})
	}
}

// A connection with rpc.MaxCalls orders of idle jobs would keep a further order waiting for minutes.
func TestOrdersGetAsManyConnectionsAsTheyNeed(t *testing.T) {
	var l lanes
	for i := range 2*rpc.MaxCalls + 1 {
		require.Equal(t, i/rpc.MaxCalls, l.enter(1))
	}
	require.Zero(t, l.enter(2))
	l.leave(1, 0)
	require.Equal(t, []int{0, 2}, []int{l.enter(1), l.enter(1)})
}

// watchNobody is Config.WatchOwner without permissions.
func watchNobody(ctx context.Context, _ string) (context.Context, func()) {
	return context.WithCancel(ctx)
}
