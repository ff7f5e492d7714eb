package lsm

import (
	"bytes"
	"runtime"

	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// Get returns the newest entry of a key at or below a version. The entry's Key is not set, its Version is 0 if there is
// no such entry, and its Value belongs to the caller. An error means that a table is damaged, and damaged is its id.
// Badger's own Get would skip that table.
//
// Like NewCursor, it visits the memtables first and then the levels from the top down, so that it cannot miss an entry
// that is moving down.
func (t *Tree) Get(key []byte, version uint64) (newest tablefile.Entry, damaged uint64, err error) {
	versioned := y.KeyWithTs(key, version)
	for _, list := range t.memTables.retain(make([]*skl.Skiplist, 0, 8)) {
		if v := list.Get(versioned); v.Version > newest.Version {
			newest = tablefile.Entry{Value: bytes.Clone(v.Value), Version: v.Version, Meta: v.Meta}
		}
		list.DecrRef()
	}

	// Collect the tables that may have a newer version of the key.
	span := CursorOptions{Start: key, End: append(key[:len(key):len(key)], 0), Since: newest.Version}
	tables := make([]*table.Table, 0, 32)
	for i, l := range t.levels {
		tables = l.retain(tables, &span, i > 0)
	}
	defer release(tables)

	var c tablefile.Cursor
	defer c.Close()
	hash := y.Hash(key)
	for _, tb := range tables {
		if tb.MaxVersion() <= newest.Version {
			continue
		}
		maybe, err := t.mayContain(tb, hash)
		if maybe { // it is false after an error
			c.Reset(t.mapped(tb))
			if c.SeekGE(versioned) && c.Version > newest.Version && bytes.Equal(c.Key, key) {
				newest = tablefile.Entry{Value: c.KeepValue(), Version: c.Version, Meta: c.Meta}
			}
			err = c.Err
		}
		if err != nil {
			return tablefile.Entry{}, tb.ID(), err
		}
	}
	return newest, 0, nil
}

// mayContain asks a table's Bloom filter, which it caches until the table is garbage collected.
//
// REQUIRES: a reference to the table.
func (t *Tree) mayContain(tb *table.Table, hash uint32) (bool, error) {
	if known, ok := t.filters.Load(tb.ID()); ok {
		return known.(*tablefile.Filter).MayContain(hash)
	}

	filter, err := tablefile.NewFilter(t.mapped(tb))
	if err != nil {
		return false, err
	}
	t.filters.Store(tb.ID(), filter)
	runtime.AddCleanup(tb, t.filters.Delete, any(tb.ID()))
	return filter.MayContain(hash)
}
