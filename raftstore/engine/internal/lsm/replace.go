package lsm

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"google.golang.org/protobuf/proto"
)

// catalog points to the private state of Badger that a compaction updates, apart from the levels.
type catalog struct {
	nextID *atomic.Uint64

	appending *sync.Mutex // guards file and manifest
	file      **os.File
	manifest  *badger.Manifest

	// These are guarded by Tree.compactingMu.
	ranges      []reflect.Value // by level: the slice of key ranges that a new compaction must not overlap
	reserved    reflect.Value   // the range that Reserve adds to one of them
	left, right *[]byte         // its bounds
}

// findCatalog finds the catalog's fields in a badger.DB by reflection.
func findCatalog(db reflect.Value) catalog {
	controller := db.FieldByName("lc").Elem()
	m := db.FieldByName("manifest").Elem()
	c := catalog{
		nextID:    field[atomic.Uint64](controller, "nextFileID"),
		appending: field[sync.Mutex](m, "appendLock"),
		file:      field[*os.File](m, "fp"),
		manifest:  field[badger.Manifest](m, "manifest"),
	}

	for _, l := range controller.FieldByName("cstatus").FieldByName("levels").Seq2() {
		f := l.Elem().FieldByName("ranges")
		c.ranges = append(c.ranges, reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem())
	}
	c.reserved = reflect.New(c.ranges[0].Type().Elem()).Elem()
	c.left = field[[]byte](c.reserved, "left")
	c.right = field[[]byte](c.reserved, "right")
	return c
}

// Has reports whether the MANIFEST names a table.
func (t *Tree) Has(id uint64) bool {
	t.catalog.appending.Lock()
	defer t.catalog.appending.Unlock()
	_, ok := t.catalog.manifest.Tables[id]
	return ok
}

// Reserve returns the next table of a sorted level: the first that has a key above all keys of after, or the level's
// first table if after is nil. It returns nil at the end of the level. It keeps new compactions away from that table
// until the next Reserve or Release. If a running compaction uses the table, free is false, and the caller has to ask
// again. Only one level may have a reservation at a time.
func (t *Tree) Reserve(level int, after *table.Table) (tb *table.Table, free bool) {
	l := t.levels[level]
	c := &t.catalog
	l.RLock()
	defer l.RUnlock()
	t.compactingMu.Lock()
	defer t.compactingMu.Unlock()
	c.release(level)

	tables := *l.tables
	at := sort.Search(len(tables), func(i int) bool {
		return after == nil || y.CompareKeys(tables[i].Biggest(), y.KeyWithTs(y.ParseKey(after.Biggest()), 0)) > 0
	})
	if at == len(tables) {
		return nil, true
	}
	tb = tables[at]

	// Register the table's key range as if a compaction were using it. A compaction that ends removes all ranges that
	// equal its own, but never this one: its bounds have real versions, and those of a compaction's range do not.
	*c.left = tb.Smallest()
	*c.right = tb.Biggest()
	c.ranges[level].Set(reflect.Append(c.ranges[level], c.reserved))
	_, busy := (*t.compacting)[tb.ID()]
	return tb, !busy
}

// Release ends the reservation in a level, if there is one.
func (t *Tree) Release(level int) {
	t.compactingMu.Lock()
	defer t.compactingMu.Unlock()
	t.catalog.release(level)
}

// release removes the reserved range from a level's ranges. REQUIRES: Tree.compactingMu.
func (c *catalog) release(level int) {
	others := reflect.Zero(c.ranges[level].Type())
	for _, r := range c.ranges[level].Seq2() {
		if !reflect.DeepEqual(r.Interface(), c.reserved.Interface()) {
			others = reflect.Append(others, r)
		}
	}
	c.ranges[level].Set(others)
}

// NewBuilder returns a builder for the replacement of a table. It never uses a weaker codec than the old table's,
// because the larger copies could fill the disk.
func (t *Tree) NewBuilder(old *table.Table) *table.Builder {
	o := t.db.Opts()
	o.Compression = max(o.Compression, old.CompressionType())
	return table.NewTableBuilder(table.Options{
		TableSize:            uint64(o.BaseTableSize),
		BlockSize:            o.BlockSize,
		BloomFalsePositive:   o.BloomFalsePositive,
		AllocPool:            t.buffers,
		ChkMode:              o.ChecksumVerificationMode,
		Compression:          o.Compression,
		ZSTDCompressionLevel: o.ZSTDCompressionLevel,
		BlockCache:           t.cache,
	})
}

// NewID returns an unused id for a table.
func (t *Tree) NewID() uint64 { return t.catalog.nextID.Add(1) - 1 }

// Replace puts durable tables in the place of the reserved table old, and takes over their references. They must be in
// key order, and within the span of old. The file of old is deleted when its last reader is done.
//
// Crash: one record of the MANIFEST has the whole change, and the next open deletes the files that the MANIFEST does
// not name.
func (t *Tree) Replace(level int, old *table.Table, with []*table.Table) error {
	if err := t.catalog.record(level, old, with); err != nil {
		return err
	}

	l := t.levels[level]
	l.Lock()
	at := slices.Index(*l.tables, old)
	*l.tables = slices.Concat((*l.tables)[:at], with, (*l.tables)[at+1:])
	*l.bytes -= old.Size()
	for _, tb := range with {
		*l.bytes += tb.Size()
	}
	l.Unlock()
	return old.DecrRef()
}

// record adds a replacement to the MANIFEST, and to the copy in memory from which Badger rewrites that file.
func (c *catalog) record(level int, old *table.Table, with []*table.Table) error {
	c.appending.Lock()
	defer c.appending.Unlock()

	var changes []*pb.ManifestChange
	m := c.manifest
	for _, tb := range with {
		changes = append(changes, &pb.ManifestChange{
			Op: pb.ManifestChange_CREATE, Id: tb.ID(), Level: uint32(level), Compression: uint32(tb.CompressionType()),
		})
		m.Tables[tb.ID()] = badger.TableManifest{Level: uint8(level), Compression: tb.CompressionType()}
		m.Levels[level].Tables[tb.ID()] = struct{}{}
		m.Creations++
	}
	changes = append(changes, &pb.ManifestChange{Op: pb.ManifestChange_DELETE, Id: old.ID()})
	delete(m.Tables, old.ID())
	delete(m.Levels[level].Tables, old.ID())
	m.Deletions++

	// A record is the length and the checksum of its body, followed by the body.
	body, err := proto.Marshal(&pb.ManifestChangeSet{Changes: changes})
	if err != nil {
		return err
	}
	head := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(body, y.CastagnoliCrcTable))
	if _, err := (*c.file).Write(append(head, body...)); err != nil {
		return err
	}
	return (*c.file).Sync()
}
