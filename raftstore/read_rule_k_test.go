package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
)

// Rule K3: a block without records narrows the bounds of a result too.
//
// *Breaks:* the empty result from after a delete is also given to readers before the delete.
func TestK3AnEmptyResultHasBounds(t *testing.T) {
	b := newBank(t, func(o *Options) { o.ScanCacheBytes, o.CellBytes = 1<<20, 16 })
	written := b.ok(participant, put("p", "a value that fills a cell")).ts()
	require.Contains(t, b.readCells(written), "a value")
	deleted := b.ok(participant, b.transaction("-p")).ts()
	for range 2 {
		require.Empty(t, b.readCells(deleted))
	}
	require.NotZero(t, b.node(2).scans.Stats().Remembered, "the empty result was not cached")
	require.Contains(t, b.readCells(written), "a value")
}

// readCells returns the packed records of the participant at a timestamp. It uses and fills the result cache.
func (b *bank) readCells(at hlc.Timestamp) (records string) {
	span := b.info(participant, 2).Descriptor.Span // a reader that stops earlier would not create a cell
	b.node(2).OpenView(participant, b.info(participant, 2).Descriptor.Epoch.Bounds, span, at, func(v View, err error) {
		b.must(err)
		defer v.Close()
		cells, err := v.Cells(span, 0, "records")
		b.must(err)
		defer cells.Close()
		for cells.Next() {
			known, ok := cells.Known()
			if !ok {
				known.Value = nil
				b.must(cells.Scan(func(batch Batch) bool { known.Value = append(known.Value, batch.Packed...); return true }))
				cells.Keep(known.Value)
			}
			records += string(known.Value)
		}
	})
	b.settle()
	return records
}
