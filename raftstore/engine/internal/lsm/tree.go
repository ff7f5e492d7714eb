// Package lsm observes and steers the LSM tree of an open Badger database, where Badger has no option for it.
// It bounds the memory of compactions, disables read-ahead, and replaces single tables while other compactions continue.
//
// It finds a few unexported fields by reflection: the tables of each level, the tables that are being compacted, the pool
// of buffers for building tables, the memtables, the MANIFEST, and the index of each table. Attach checks the name and type
// of each, so a release of Badger that changes them fails to open instead of misbehaving. The fields are accessed under
// Badger's own locks, except for two options (codec.go) and a hook in the block cache (parts.go).
//
// Only Replace changes what Badger stores. Cursor and Get read it. The rest only influences which compactions Badger
// chooses, how much memory it keeps, and how the kernel reads its files.
//
// Lock order: Tree.mu, then the lock of one level, then that of the running compactions.
package lsm

import (
	"bytes"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// Tree is the LSM tree of one database. It is safe for concurrent use.
type Tree struct {
	db      *badger.DB
	options *badger.Options
	levels  []level
	buffers *z.AllocatorPool
	catalog catalog

	memTables  memTables
	indexField pointerField[fb.TableIndex] // of a table
	// filters maps the id of a table to its *tablefile.Filter, from the first Get until the table is garbage. It is a
	// pointer so that the cleanups do not keep the tree alive.
	filters *sync.Map

	codec atomic.Uint32
	cache *ristretto.Cache[[]byte, *table.Block] // may be nil
	parts parts                                  // its lock comes after all others

	compactingMu *sync.RWMutex
	compacting   *map[uint64]struct{} // ids of the inputs of running compactions

	mu struct {
		sync.Mutex
		detached bool
		advice   map[uint64]advice
		inputIDs map[uint64]struct{}     // as of the last inputTables
		inputs   map[uint64]*table.Table // its result
	}
}

// level points into one of Badger's levels.
type level struct {
	*sync.RWMutex
	tables *[]*table.Table
	bytes  *int64
}

// Attach finds the tree of a database. Detach must be called before the database is closed.
func Attach(db *badger.DB) (t *Tree, err error) {
	defer func() {
		if r := recover(); r != nil { // a field is missing, or has another type
			t, err = nil, fmt.Errorf("lsm: the program was built with an unsupported release of Badger: %v", r)
		}
	}()
	root := reflect.ValueOf(db).Elem()
	controller := root.FieldByName("lc").Elem()
	status := controller.FieldByName("cstatus")
	t = &Tree{
		db: db, filters: new(sync.Map), buffers: *field[*z.AllocatorPool](root, "allocPool"), options: field[badger.Options](root, "opt"),
		memTables: findMemTables(root), indexField: findPointerField[fb.TableIndex](reflect.TypeFor[table.Table](), "_index"),
		compactingMu: field[sync.RWMutex](status, "RWMutex"), compacting: field[map[uint64]struct{}](status, "tables"), catalog: findCatalog(root),
	}
	for _, l := range controller.FieldByName("levels").Seq2() {
		l = l.Elem()
		t.levels = append(t.levels, level{field[sync.RWMutex](l, "RWMutex"), field[[]*table.Table](l, "tables"), field[int64](l, "totalSize")})
	}
	t.mu.advice = map[uint64]advice{}
	t.parts = parts{running: map[string]*compaction{}, reads: map[uint64]tableRead{}}
	t.cache = *field[*ristretto.Cache[[]byte, *table.Block]](root, "blockCache")
	t.MemTableVersion() // checks the field
	return t, nil
}

// MemTableVersion returns the highest version in the active memtable. REQUIRES: no other goroutine writes.
func (t *Tree) MemTableVersion() uint64 {
	return *field[uint64](reflect.ValueOf(t.db).Elem().FieldByName("mt").Elem(), "maxVersion")
}

// field returns the address of a struct's field. It panics unless the field has type T.
func field[T any](of reflect.Value, name string) *T {
	f := of.FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}

func (t *Tree) mapped(tb *table.Table) tablefile.Mapped {
	return tablefile.Mapped{File: tb.Data, Index: t.indexField.of(reflect.ValueOf(tb))}
}

// Detach ends all use of the tables' mappings, which Badger removes when it closes.
func (t *Tree) Detach() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.detached = true
}

// each calls f with the tables of a level, under the level's lock.
func (l level) each(f func(*table.Table)) {
	l.RLock()
	defer l.RUnlock()
	for _, tb := range *l.tables {
		f(tb)
	}
}

// Levels is DB.Levels.
func (t *Tree) Levels() []badger.LevelInfo { return t.db.Levels() }

// Pad adds bytes to the size that Badger has for a level.
func (t *Tree) Pad(level int, bytes int64) {
	l := t.levels[level]
	l.Lock()
	defer l.Unlock()
	*l.bytes += bytes
}

// TableSizes returns the bytes of each table, by its id.
func (t *Tree) TableSizes() map[uint64]int64 {
	sizes := map[uint64]int64{}
	for _, l := range t.levels {
		l.each(func(tb *table.Table) { sizes[tb.ID()] = tb.Size() })
	}
	return sizes
}

// MaxVersion returns the highest version in the tables. A compaction moves versions down, and so does this walk, so it
// misses none that stays in the tree.
func (t *Tree) MaxVersion() (version uint64) {
	for _, l := range t.levels {
		l.each(func(tb *table.Table) { version = max(version, tb.MaxVersion()) })
	}
	return version
}

// SampleVersions returns versions by key, one for every step uncompressed bytes of the keys that fill whole blocks. It covers
// level 0, and other tables that have more than large bytes or unusually much uncompressed data.
func (t *Tree) SampleVersions(step, large int64) map[string][]uint64 {
	samples, unsampled := map[string][]uint64{}, step/2
	for n, l := range t.levels {
		l.each(func(tb *table.Table) {
			if n > 0 && tb.Size() <= large && plainSize(tb) <= large/2*denseRatio {
				return
			}
			if t.mapped(tb).VerifyIndex() != nil {
				return // a read, the compaction of the table or the scrub reports it
			}
			index, block := t.mapped(tb).Index, new(fb.BlockOffset)
			var previous []byte
			for i := range index.OffsetsLength() {
				index.Offsets(block, i)
				key := y.ParseKey(block.KeyBytes())
				if bytes.Equal(key, previous) {
					for unsampled += tablefile.PlainLen(tb.Data[block.Offset():][:block.Len()]); unsampled >= step; unsampled -= step {
						samples[string(key)] = append(samples[string(key)], y.ParseTs(block.KeyBytes()))
					}
				}
				previous = key
			}
		})
	}
	return samples
}

// TableIDs returns the ids of the tables of a level.
func (t *Tree) TableIDs(level int) (ids []uint64) {
	t.levels[level].each(func(tb *table.Table) { ids = append(ids, tb.ID()) })
	return ids
}

// PreventMerges keeps Badger from merging the current tables of level 0 with each other. Badger does that when the next
// level is busy. It builds the result in memory as a single table, which can take gigabytes, and has to write all of it
// again later. It leaves out tables that are less than ten seconds old, so PreventMerges dates the tables ahead, and
// must be called more often than that.
func (t *Tree) PreventMerges() {
	l, ahead := t.levels[0], time.Now().AddDate(1, 0, 0)
	l.Lock()
	defer l.Unlock()
	for _, tb := range *l.tables {
		tb.CreatedAt = ahead
	}
}

// TrimBuffers frees the pooled buffers for building tables, except for keep of them that have at most so many bytes.
// Badger pools eight buffers and uses them in turn. A flush grows its buffer to twice the size of a memtable, so
// without trimming all eight reach that size.
//
// REQUIRES: it is called from within a compaction, so that the pool is open.
func (t *Tree) TrimBuffers(keep int, bytes int64) {
	const fresh = 512 // the size of the buffer that an empty pool creates for Get(0)
	if t.Codec() != options.None {
		bytes *= 8 // a buffer also holds the uncompressed blocks
	}
	var kept []*z.Allocator
	for empty := false; !empty; {
		a := t.buffers.Get(0, "")
		size := int64(a.Allocated())
		if empty = size <= fresh; empty || size > bytes || len(kept) == keep {
			a.Release()
		} else {
			kept = append(kept, a)
		}
	}
	for _, a := range kept {
		t.buffers.Return(a)
	}
}
