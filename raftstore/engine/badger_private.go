package engine

import (
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/dgraph-io/badger/v4"
)

// This file reads two facts that Badger neither exports nor logs. The fields are those of the release in go.mod. If they
// change, every test that fills a memtable or compacts tables panics.

// compactionInputs returns the numbers of the tables that running compactions read, ascending.
func compactionInputs(db *badger.DB) []uint64 {
	lock := privateField[sync.RWMutex](db, "lc", "cstatus", "RWMutex")
	lock.RLock()
	defer lock.RUnlock()
	return slices.Sorted(maps.Keys(*privateField[map[uint64]struct{}](db, "lc", "cstatus", "tables")))
}

// memTableSeq returns the highest sequence in the active memtable. REQUIRES: the caller is Badger's writer.
func memTableSeq(db *badger.DB) uint64 { return *privateField[uint64](db, "mt", "maxVersion") }

// privateField follows a path of field names. It panics unless that leads to a field of type T.
func privateField[T any](db *badger.DB, path ...string) *T {
	v := reflect.ValueOf(db)
	for _, name := range path {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface().(*T)
}
