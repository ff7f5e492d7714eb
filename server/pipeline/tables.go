package pipeline

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/udf/operators"
)

// tables keeps the tables of the joins of recent runs, so that a node fetches them once. Those that no part uses make room for
// others.
type tables struct {
	capacity uint64
	mu       struct {
		sync.Mutex
		runs    map[tablesID]*runTables
		changed chan struct{} // closed when tables are loaded or released
	}
}

// tablesID names the stage of a run that uses some tables.
type tablesID struct {
	run            string
	stage          locuspb.Stage
	join, shuffled uint32
}

type runTables struct {
	list  []*operators.Table // nil while they are loaded
	size  uint64
	users int
	used  time.Time
}

func newTables(capacity uint64) *tables {
	t := &tables{capacity: capacity}
	t.mu.runs, t.mu.changed = make(map[tablesID]*runTables), make(chan struct{})
	return t
}

// acquire returns the tables of a stage. If they are not there, it waits for size bytes and calls load. The caller must call
// release.
func (t *tables) acquire(ctx context.Context, run tablesID, size uint64, load func() ([]*operators.Table, error)) (_ []*operators.Table, release func(), _ error) {
	if size > t.capacity {
		return nil, nil, &api.LimitError{What: "bytes of all joined records (a quarter of --shuffle-memory)", Limit: int64(t.capacity), Got: int64(size)}
	}
	for {
		r, list, changed := t.claim(run, size)
		if r == nil {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, nil, ctx.Err()
			}
		}
		if list == nil {
			var err error
			if list, err = load(); err != nil {
				t.change(func() { delete(t.mu.runs, run) })
				return nil, nil, err
			}
			t.change(func() { r.list = list })
		}
		return list, func() { t.change(func() { r.users, r.used = r.users-1, time.Now() }) }, nil
	}
}

// claim makes the caller a user of a stage's tables. If list is nil, it has to load them. If r is nil, it has to wait.
func (t *tables) claim(run tablesID, size uint64) (r *runTables, list []*operators.Table, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch r = t.mu.runs[run]; {
	case r == nil && t.makeRoom(size):
		r = &runTables{size: size}
		t.mu.runs[run] = r
	case r == nil || r.list == nil:
		return nil, nil, t.mu.changed
	}
	r.users++
	return r, r.list, nil
}

// makeRoom drops unused tables until size bytes are free, and reports whether they are.
func (t *tables) makeRoom(size uint64) bool {
	for _, r := range t.mu.runs {
		size += r.size
	}
	for run, r := range t.mu.runs {
		if size > t.capacity && r.users == 0 {
			size -= r.size
			delete(t.mu.runs, run)
		}
	}
	return size <= t.capacity
}

// drop drops the unused tables of some runs.
func (t *tables) drop(unwanted func(run string, used time.Time) bool) {
	t.change(func() {
		maps.DeleteFunc(t.mu.runs, func(id tablesID, r *runTables) bool { return r.users == 0 && unwanted(id.run, r.used) })
	})
}

func (t *tables) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	close(t.mu.changed)
	t.mu.changed = make(chan struct{})
}
