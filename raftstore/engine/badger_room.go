package engine

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/machine"
)

// A compaction writes all of its tables before it deletes its inputs, and can't be cancelled. One that runs out of disk
// space in the middle keeps both, and the disk stays full until the next start, which deletes the new tables. So a
// compaction waits before its first table until the disk has room for all of them. It holds no disk space until then.
//
// How much of its inputs is left over is estimated from the records that the compaction has dropped before its first
// table. If many were deleted, it needs little room, and frees much.
type compactionRoom struct {
	waiting atomic.Int32 // compactions that lack room
	begun   sync.Map     // a *beginning for each of Badger's compactors, which runs one compaction at a time
}

// beginning is a compaction's wait for room. Several parts of a compaction may wait at once.
type beginning struct {
	machine.Mutex // held by the part that waits
	over          bool
}

// spareBytes is the space that a table claims beyond its estimated size.
func spareBytes(table int64) int64 { return table/8 + fileSlack }

// await waits until there is room for the compaction that writes its next table. It gives up when the engine can't go on
// without the compaction: then it begins, and each of its tables waits on its own.
func (c *compactionRoom) await(t *tableWatcher, compactor int, kept float64) {
	stored, _ := c.begun.LoadOrStore(compactor, &beginning{})
	b := stored.(*beginning)
	b.Lock()
	defer b.Unlock()
	if b.over {
		return
	}
	b.over = true
	spare := tablesInFlight * spareBytes(t.tuning.TableBytes)
	for warned := false; ; time.Sleep(100 * time.Millisecond) {
		bytes := int64(kept * float64(t.pacer.tree.Inputs().Bytes)) // it falls when another compaction ends
		err := t.disk.EnsureFree(bytes+spare, math.MaxInt64)        // without releasing the reserve
		if err == nil || t.pressed() != nil {
			return
		}
		if !warned {
			t.log.to.Warn("a compaction does not begin before the disk has room for all of its tables", "error", err)
			warned = true
			c.waiting.Add(1)
			defer c.waiting.Add(-1)
		}
	}
}

// end is called when a compaction has ended.
func (c *compactionRoom) end(compactor int) { c.begun.Delete(compactor) }

// CompactionRoom is how much disk space the engine needs for the next compaction of its first level. With less free
// space that compaction would not begin, and later nothing could be written any more.
func (b *Badger) CompactionRoom() int64 {
	tree, memTable := b.tables.pacer.tree, b.db.Opts().MemTableSize
	// Level 0 is compacted as a whole, however far it has grown, and more memtables are on their way there.
	room := tree.RewrittenBytes(0) + int64(b.tables.tuning.Level0Tables)*memTable
	for _, l := range tree.Levels() {
		if l.IsBaseLevel {
			room += tree.RewrittenBytes(l.Level)
		}
	}
	return room
}
