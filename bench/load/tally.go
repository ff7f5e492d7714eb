package load

import (
	"maps"
	"slices"
	"time"
)

// Tally summarizes the operations of a workload that has its own driver. It is not safe for concurrent use.
type Tally struct {
	tally      *tally
	begin, end time.Time
}

// NewTally returns a tally whose measured time lasts from begin to end.
func NewTally(begin, end time.Time) *Tally { return &Tally{newTally(), begin, end} }

// Add counts an operation. Before the measured time it counts only errors.
func (t *Tally) Add(kind Kind, begun, ended time.Time, err error) {
	t.tally.of(kind) // a kind is listed even if all its operations fail
	if err != nil || !ended.Before(t.begin) {
		t.tally.add(outcome{kind: kind, due: begun, ended: ended, inTime: ended.Before(t.end), err: err})
	}
}

// Summary returns the operations together and by kind, and the errors.
func (t *Tally) Summary() (all Operations, kinds []Operations, errors []Failed) {
	took := t.end.Sub(t.begin)
	for _, k := range slices.Sorted(maps.Keys(t.tally.latencies)) {
		kinds = append(kinds, operations(k, t.tally.of(k), took, t.tally.failedOf(k)))
	}
	return operations("", t.tally.all(), took, t.tally.failed()), kinds, t.tally.errors()
}
