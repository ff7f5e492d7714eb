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
	t.eachInput(func(tb *table.Table) {
		in.Bytes += t.rewrittenSize(tb)
		in.RecordBytes = max(in.RecordBytes, float64(plainSize(tb))/float64(max(1, tb.KeyCount())))
	})
	return in
}

func (t *Tree) eachInput(f func(*table.Table)) {
	ids := t.inputs()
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
