package sweep

import (
	"cmp"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// A store deletes the listed keys of maxListed ranges at a time, and scans maxScans ranges beside that. So a long scan
// delays no listed key of another range, and one range without a quorum does not stop the others.
const (
	maxListed = 4
	maxScans  = 2
)

// Range is a range that the store leads.
type Range struct {
	ID ids.RangeID
	Due
}

// Task is a scan of a range, or else one entry that deletes listed keys.
type Task struct {
	Range ids.RangeID
	Scan  bool
}

// Scheduler hands out the tasks of a store, at most one for a range at a time. The zero value has none. It is safe for
// concurrent use.
type Scheduler struct {
	mu            sync.Mutex
	listed, scans lane
}

type lane struct{ waiting, running []Task }

// Plan replaces the waiting tasks by those that are due at now, the most overdue first. Ranges that were never scanned
// come last, so that the hours which they may take after an upgrade don't delay records that are known to have expired.
func (s *Scheduler) Plan(now hlc.Timestamp, ranges []Range) {
	var listed, scans []Task
	slices.SortStableFunc(ranges, func(a, b Range) int { return cmp.Compare(a.Listed, b.Listed) })
	for _, r := range ranges {
		if r.Listed <= now {
			listed = append(listed, Task{Range: r.ID})
		}
	}
	slices.SortStableFunc(ranges, func(a, b Range) int { return cmp.Compare(cmp.Or(a.Scan, hlc.Max), cmp.Or(b.Scan, hlc.Max)) })
	for _, r := range ranges {
		if r.Scan <= now {
			scans = append(scans, Task{Range: r.ID, Scan: true})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed.waiting, s.scans.waiting = slices.DeleteFunc(listed, s.runs), slices.DeleteFunc(scans, s.runs)
}

// Next returns a task to begin now, if there is one. The caller must call Done for it.
func (s *Scheduler) Next() (Task, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, ok := s.next(&s.scans, maxScans); ok {
		return t, true
	}
	return s.next(&s.listed, maxListed)
}

func (s *Scheduler) next(l *lane, most int) (Task, bool) {
	i := slices.IndexFunc(l.waiting, func(t Task) bool { return !s.runs(Task{Range: t.Range, Scan: !t.Scan}) })
	if i < 0 || len(l.running) == most {
		return Task{}, false
	}
	t := l.waiting[i]
	copy(l.waiting[1:], l.waiting[:i])
	l.waiting, l.running = l.waiting[1:], append(l.running, t)
	return t, true
}

// Done ends a task. With more, it is repeated after those that wait.
func (s *Scheduler) Done(t Task, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.laneOf(t)
	l.running = slices.DeleteFunc(l.running, func(o Task) bool { return o == t })
	if more {
		l.waiting = append(l.waiting, t)
	}
}

func (s *Scheduler) runs(t Task) bool { return slices.Contains(s.laneOf(t).running, t) }

func (s *Scheduler) laneOf(t Task) *lane {
	if t.Scan {
		return &s.scans
	}
	return &s.listed
}
