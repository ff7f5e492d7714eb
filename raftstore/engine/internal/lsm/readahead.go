package lsm

import (
	"bytes"
	"maps"
	"sort"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"golang.org/x/sys/unix"
)

// Badger reads tables through memory mappings. By default the kernel answers a page fault by reading the device's whole
// read-ahead window, often 128 KiB or more, of which a get needs one block. So read-ahead is turned off for each table,
// except while a compaction or a long scan reads it.

// advice is what the kernel was last told about a table. The zero value is the state of a new mapping.
type advice struct {
	random  bool      // read-ahead is off
	scanned time.Time // when a scan last asked for read-ahead
	seen    time.Time // when Advise last found the table in the tree
}

// scanLinger is how long a table keeps read-ahead after a scan has asked for it.
const scanLinger = time.Second

// Advise turns read-ahead on for the inputs of compactions, and off for all tables that no scan is reading.
func (t *Tree) Advise(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	inputs := t.inputs()
	for _, l := range t.levels {
		l.each(func(tb *table.Table) {
			a := t.mu.advice[tb.ID()]
			a.seen = now
			_, input := inputs[tb.ID()]
			t.adviseLocked(tb, a, !input && now.Sub(a.scanned) >= scanLinger)
		})
	}
	maps.DeleteFunc(t.mu.advice, func(_ uint64, a advice) bool { return !a.seen.Equal(now) })
}

// ReadAhead turns read-ahead on for the tables that a scan reads at a key.
func (t *Tree) ReadAhead(key []byte, now time.Time) {
	if !t.mu.TryLock() {
		return // the scan asks again soon, and should not wait for Advise or for other scans
	}
	defer t.mu.Unlock()
	for i, l := range t.levels {
		l.RLock()
		tables := *l.tables
		if i > 0 {
			at := sort.Search(len(tables), func(j int) bool { return bytes.Compare(y.ParseKey(tables[j].Biggest()), key) >= 0 })
			tables = tables[at:min(at+1, len(tables))]
		}
		for _, tb := range tables {
			a := t.mu.advice[tb.ID()]
			a.scanned = now
			t.adviseLocked(tb, a, false)
		}
		l.RUnlock()
	}
}

// adviseLocked records a table's advice, and tells the kernel if it changes. REQUIRES: the lock of the table's level,
// which keeps the table mapped.
func (t *Tree) adviseLocked(tb *table.Table, a advice, random bool) {
	if a.random != random && !t.mu.detached {
		kind := unix.MADV_NORMAL
		if random {
			kind = unix.MADV_RANDOM
		}
		_ = unix.Madvise(tb.Data, kind) // only speed depends on it
	}
	a.random = random
	t.mu.advice[tb.ID()] = a
}
