package engine

import "cmp"

// Tuning sets the shape of the LSM tree and the pace of its compactions. The zero value suits a small store. It may
// change from one open to the next.
type Tuning struct {
	// TableBytes is the size of the tables that compactions write, a power of two. Each table needs a file descriptor and
	// a mapping, and compactions need about 24 times TableBytes of memory, or four times that with compression. Default 2 MiB.
	TableBytes int64
	// Level0Tables is the number of flushed memtables that are compacted together. With more, data is rewritten less
	// often, but reads search more tables and a compaction needs more free disk space. Default 5.
	Level0Tables int
	// BaseMemTables is the target size of the level that receives them, in memtables. If it is much smaller than
	// Level0Tables, almost everything moves on at once and is written one more time. Default 8.
	BaseMemTables int
	// KeyBytes is the size above which Crowded reports the versions of one key. Badger keeps all that a level has of them in
	// one table, which it builds in memory and addresses with 32 bits. Default 128 MiB.
	KeyBytes int64
	// CompactionRate is the bytes a second that compactions write while they keep up. They get faster as they fall
	// behind. Default: unlimited.
	CompactionRate int64
}

func (t Tuning) withDefaults() Tuning {
	t.TableBytes = cmp.Or(t.TableBytes, 2<<20)
	t.KeyBytes = cmp.Or(t.KeyBytes, 128<<20)
	t.Level0Tables = cmp.Or(t.Level0Tables, 5)
	t.BaseMemTables = cmp.Or(t.BaseMemTables, 8)
	return t
}
