package engine

import (
	"encoding/binary"

	"github.com/locuskv/locus/internal/base/vfs"
)

// Flusher is an engine that keeps its newest writes in memtables, which Reclaim does not reach. A store uses
// Rewriter instead, which applies the fillers itself.
type Flusher interface {
	// Fillers returns how many filler batches must be applied to make the engine write everything before them to files,
	// in a form in which Reclaim reaches everything that may be dropped; 0 if there is no room for them. Filler returns
	// the operations of the n-th batch.
	Fillers() int
	Filler(n int) []Op
	// Memtable is the number of the active memtable. It must not be called during Apply.
	Memtable() int
	// Flushed says whether all memtables before the given one have been written to files.
	Flushed(memtable int) (bool, error)
}

var _ Flusher = (*Badger)(nil)

// Badger frees space only when it compacts. Three things keep deleted data from being compacted away (read in the
// source of Badger 4.9.6, and reproduced in TestReclaimFreesWhatWasDeleted):
//
//   - A memtable becomes a table only when it is full, or when the store is closed.
//   - Flatten does nothing if all tables are in one level. New tables stay in the first level until there are enough of
//     them.
//   - A tombstone is dropped when it is compacted into the last level. One that arrived there within the retention
//     window stays until a table from above, with keys on both sides of it, is compacted into that level. Where nothing
//     is written any more, as in a dropped keyspace, that never happens.
//
// Filler batches solve all three. The length of keys and values determines when a memtable is full, while a table
// stores of each key only what differs from the key before. So long keys that differ only in their last bytes fill a
// memtable and take little space in the table. Fillers are tombstones, so the next compaction drops them too. Their
// keys are below all data, except for one key in each batch, which is above all data.
const (
	lowestPrefix, highestPrefix = 0, 0xff
	// fillerKeyLen leaves room for many keys in a block of a table: a block has 8 KiB, stores its first key whole, and
	// ends where another whole key would not fit.
	fillerKeyLen = 1024
	// fillerMemory is the least that one filler operation takes in a memtable.
	fillerMemory = fillerKeyLen + 24
	// fillerOps make a batch of 1 MiB, so that no other write waits for long.
	fillerOps = 1 << 20 / fillerMemory
)

// fillerRoom is how much free disk space fillers need, in memtables: for the logs and tables of the memtables that wait
// to be flushed.
const fillerRoom = 5

func (b *Badger) hasRoomForFillers() bool {
	free, err := vfs.Free(b.dir)
	return err == nil && free >= fillerRoom*b.db.Opts().MemTableSize
}

// Fillers implements Flusher. If the disk has too little free space it returns 0.
func (b *Badger) Fillers() int {
	if !b.hasRoomForFillers() {
		return 0
	}
	first, others := 0, 0
	for _, l := range b.tables.pacer.tree.Levels() { // DB.Tables would read the indexes without verifying them
		if l.Level == 0 {
			first = l.NumTables
		} else {
			others += l.NumTables
		}
	}
	tables := 1
	o := b.db.Opts()
	if others == 0 {
		tables = max(1, o.NumLevelZeroTables+1-first)
	}
	return tables * (int(o.MemTableSize)/(fillerOps*fillerMemory) + 2)
}

// Filler implements Flusher.
func (b *Badger) Filler(n int) []Op {
	ops := make([]Op, fillerOps)
	keys := make([]byte, fillerOps*fillerKeyLen)
	for i := range ops {
		key := keys[i*fillerKeyLen : (i+1)*fillerKeyLen : (i+1)*fillerKeyLen]
		key[0] = lowestPrefix
		binary.BigEndian.PutUint32(key[fillerKeyLen-8:], uint32(n))
		binary.BigEndian.PutUint32(key[fillerKeyLen-4:], uint32(i))
		ops[i] = Op{Key: key, Delete: true}
	}
	ops[len(ops)-1].Key[0] = highestPrefix
	return ops
}

// Memtable implements Flusher.
func (b *Badger) Memtable() int { return b.logs.active }

// Flushed implements Flusher. Badger deletes the log of a memtable once its table exists and no reader uses the
// memtable any more.
func (b *Badger) Flushed(memtable int) (bool, error) {
	logs, err := memLogIDs(b.dir)
	return err == nil && (len(logs) == 0 || logs[0] >= memtable), err
}
