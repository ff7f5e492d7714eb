package lsm

import (
	"maps"
	"slices"

	"github.com/dgraph-io/badger/v4/table"
)

// Inputs describes the tables that the running compactions read.
type Inputs struct {
	Bytes int64 // once they are rewritten with the current codec
	// RecordBytes is the largest average uncompressed size of a record in one of the tables.
	RecordBytes float64
}

// Inputs returns the inputs of all running compactions together.
func (t *Tree) Inputs() (in Inputs) {
	for _, tb := range t.inputTables() {
		in.Bytes += t.rewrittenSize(tb)
		in.RecordBytes = max(in.RecordBytes, float64(plainSize(tb))/float64(max(1, tb.KeyCount())))
	}
	return in
}

// inputTables returns the inputs of running compactions by id, and turns read-ahead on for them. It searches the levels only
// after a compaction has begun or ended. The caller may read the files of its own compaction only, as others can be unmapped.
func (t *Tree) inputTables() map[uint64]*table.Table {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ids := t.inputs(); !maps.Equal(ids, t.mu.inputIDs) {
		t.mu.inputIDs, t.mu.inputs = ids, map[uint64]*table.Table{}
		t.eachOf(ids, func(tb *table.Table) {
			t.mu.inputs[tb.ID()] = tb
			t.adviseLocked(tb, t.mu.advice[tb.ID()], false)
		})
	}
	return t.mu.inputs
}

func (t *Tree) eachOf(ids map[uint64]struct{}, f func(*table.Table)) {
	for _, l := range t.levels {
		l.each(func(tb *table.Table) {
			if _, ok := ids[tb.ID()]; ok {
				f(tb)
			}
		})
	}
}

// InputIDs returns the ids of the tables that running compactions read, ascending.
func (t *Tree) InputIDs() []uint64 { return slices.Sorted(maps.Keys(t.inputs())) }

func (t *Tree) inputs() map[uint64]struct{} {
	t.compactingMu.RLock()
	defer t.compactingMu.RUnlock()
	return maps.Clone(*t.compacting)
}
