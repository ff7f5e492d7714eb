package jobhost

import (
	"sync"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// runIndex finds the runs of a node by their spans. The zero value is empty.
//
// Rule J5: A job costs only what happens in its own span.
// A run does not poll. It looks up the ranges of its span by key, when an order comes, when its work in a range has failed,
// and when the store reports a change of a lease or of a descriptor in the span. The run is in the index before its first
// look, so it misses no change.
//
// Without it: each job copies the state of all replicas four times a second, and 200 idle jobs beside 1,000 ranges take
// two cores.
//
// Tests: TestJ5ARunLooksOnlyAtItsOwnRanges; in server, TestJ4AnIdleJobWakes.
type runIndex struct {
	mu         sync.Mutex
	byKeyspace ordered.Map[ids.KeyspaceID, map[*jobRun]bool]
	mapVersion uint64 // used by wakeRuns only
}

// add adds a run until remove is called.
func (x *runIndex) add(r *jobRun) (remove func()) {
	all := ordered.AsMap(&x.byKeyspace)
	x.mu.Lock()
	defer x.mu.Unlock()
	runs, ok := all.Get(r.keyspace())
	if !ok {
		runs = make(map[*jobRun]bool)
		all.Set(r.keyspace(), runs)
	}
	runs[r] = true
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(runs, r)
		if len(runs) == 0 {
			all.Delete(r.keyspace())
		}
	}
}

// wakeRuns wakes the runs whose ranges have changed or whose keyspaces were dropped since the last call.
func (w *jobWorker) wakeRuns() {
	x, all := &w.runs, ordered.AsMap(&w.runs.byKeyspace)
	wake := func(runs map[*jobRun]bool, span keys.Span) {
		for r := range runs {
			if r.span.Overlaps(span) {
				r.change(func() { r.mu.stale = true })
			}
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, span := range w.Store.LeaseChanges() {
		first, _ := keys.KeyspaceOf(span.Start)
		all.Ascend(first, func(id ids.KeyspaceID, runs map[*jobRun]bool) bool {
			wake(runs, span)
			return keys.KeyspaceSpan(id).Overlaps(span)
		})
	}
	if v := w.Map.Version(); v != x.mapVersion {
		x.mapVersion = v
		all.Scan(func(id ids.KeyspaceID, runs map[*jobRun]bool) bool {
			if w.Map.Gone(id) {
				wake(runs, keys.KeyspaceSpan(id))
			}
			return true
		})
	}
}
