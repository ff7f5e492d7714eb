package engine

import (
	"github.com/locuskv/locus/internal/ids"
)

// Crowded is an engine that can keep only so many versions of one key.
type Crowded interface {
	// ExcessVersions returns the sequence that the discard sequence should reach, so that no key has too many versions; 0
	// if none has.
	ExcessVersions() ids.Seq
}

var _ Crowded = (*Badger)(nil)

// keyBytes returns how much room the versions of one key may take. Badger keeps all that a level has of them in one table.
// It builds that table in memory, and addresses it with 32 bits. A compaction joins two tables of up to twice this size.
func keyBytes(tableBytes, memTableBytes int64) int64 {
	return min(512<<20, max(16*tableBytes, 2*memTableBytes))
}

// ExcessVersions implements Crowded. Of a table that is a tenth above the limit, a tenth of the sequences is excess, and
// so on. The result depends only on the tables, so it does not rise while a large one waits for its compaction.
func (b *Badger) ExcessVersions() (upTo ids.Seq) {
	o := b.db.Opts()
	limit := keyBytes(o.BaseTableSize, o.MemTableSize)
	for _, t := range b.tables.pacer.tree.LargeTables(limit) {
		excess := min(1, float64(t.Bytes-limit)/float64(limit))
		upTo = max(upTo, ids.Seq(t.Oldest)+ids.Seq(excess*float64(t.Newest-t.Oldest)))
	}
	return upTo
}
