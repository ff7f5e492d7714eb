package lsm

import (
	"bytes"
	"reflect"
	"sort"
	"sync"

	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// source is one sorted input of a Cursor: a memtable, or tables that do not overlap. Its methods return whether there is
// a current entry.
type source struct {
	tablefile.Cursor     // for a memtable, only its Entry is used
	rank             int // newer sources have lower ranks

	list *skl.Iterator

	tables []*table.Table
	table  int // the current one
	tree   *Tree
}

// target is a key to seek to.
type target struct {
	key       []byte
	versioned []byte // in Badger's form, with a version
}

// newTarget copies the key, which may belong to the current entry.
func newTarget(key []byte, version uint64) target {
	t := target{versioned: y.KeyWithTs(key, version)}
	if key != nil {
		t.key = t.versioned[:len(key)]
	}
	return t
}

func (s *source) seekGE(t target) bool {
	if s.list != nil {
		s.list.Seek(t.versioned)
		return s.readList()
	}
	at := sort.Search(len(s.tables), func(i int) bool { return y.CompareKeys(s.tables[i].Biggest(), t.versioned) >= 0 })
	return s.open(at) && s.SeekGE(t.versioned)
}

func (s *source) seekLT(t target) bool {
	switch {
	case s.list != nil && t.key == nil:
		s.list.SeekToLast()
		return s.readList()
	case s.list != nil:
		s.list.SeekForPrev(t.versioned)
		return s.readList()
	case t.key == nil:
		return s.open(len(s.tables)-1) && s.Last()
	}
	after := sort.Search(len(s.tables), func(i int) bool { return bytes.Compare(y.ParseKey(s.tables[i].Smallest()), t.key) >= 0 })
	return s.open(after-1) && s.SeekLT(t.versioned)
}

func (s *source) step(reverse bool) bool {
	switch {
	case s.list == nil && !reverse:
		return s.Next() || s.open(s.table+1) && s.First()
	case s.list == nil:
		return s.Prev() || s.open(s.table-1) && s.Last()
	case reverse:
		s.list.Prev()
	default:
		s.list.Next()
	}
	return s.readList()
}

// open makes a table the current one. It never leaves a damaged table.
func (s *source) open(at int) bool {
	if s.Err != nil || at < 0 || at >= len(s.tables) {
		return false
	}
	s.table = at
	s.Reset(s.tree.mapped(s.tables[at]))
	return true
}

func (s *source) readList() bool {
	if !s.list.Valid() {
		return false
	}
	versioned, v := s.list.Key(), s.list.Value()
	key := y.ParseKey(versioned)
	s.Key, s.Version = key[:len(key):len(key)], y.ParseTs(versioned)
	s.Meta, s.Value = v.Meta, v.Value[:len(v.Value):len(v.Value)]
	return true
}

func (s *source) close() {
	if s.list != nil {
		_ = s.list.Close()
	}
	s.Close()
	release(s.tables)
}

// memTables points to Badger's memtables.
type memTables struct {
	mu           *sync.RWMutex
	active, full reflect.Value
	listField    pointerField[skl.Skiplist]
}

func findMemTables(db reflect.Value) memTables {
	m := memTables{mu: field[sync.RWMutex](db, "lock"), active: db.FieldByName("mt"), full: db.FieldByName("imm")}
	if m.full.Type() != reflect.SliceOf(m.active.Type()) {
		panic("imm is not a list of memtables")
	}
	m.listField = findPointerField[skl.Skiplist](m.active.Type().Elem(), "sl")
	return m
}

// retain fills an empty slice with the memtables, newest first, each with a reference.
func (m *memTables) retain(lists []*skl.Skiplist) []*skl.Skiplist {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !m.active.IsNil() {
		lists = append(lists, m.listField.of(m.active))
	}
	for i := m.full.Len() - 1; i >= 0; i-- {
		lists = append(lists, m.listField.of(m.full.Index(i)))
	}
	for _, list := range lists {
		list.IncrRef()
	}
	return lists
}

// pointerField is the index of a struct's field of type *T. It saves a search by name for each access.
type pointerField[T any] int

func findPointerField[T any](in reflect.Type, name string) pointerField[T] {
	f, ok := in.FieldByName(name)
	if !ok || len(f.Index) != 1 || f.Type != reflect.TypeFor[*T]() {
		panic(in.String() + " has no suitable field " + name)
	}
	return pointerField[T](f.Index[0])
}

func (f pointerField[T]) of(pointer reflect.Value) *T {
	return (*T)(pointer.Elem().Field(int(f)).UnsafePointer())
}
