// Package undolog keeps the values that the table writes of one transaction have replaced, so that a scan of a table
// can read all its pages as of its beginning. Otherwise a loop that raises an indexed price would meet its records
// again.
//
// A log records nothing before the first scan. It holds only records that the transaction has read, and their index
// entries, so the limits of the transaction bound it.
package undolog

import (
	"slices"
	"strconv"
	"sync"

	"github.com/locuskv/locus/txn"
)

// Log belongs to one run of a transaction. The zero value is ready, and it is safe for concurrent use.
type Log struct {
	mu        sync.Mutex
	scanned   bool // a scan has begun
	replaced  []replacement
	positions map[key][]int  // in replaced, ascending
	cursors   map[string]int // the position at which the scan of each cursor began
}

type key struct{ keyspace, key string }

type replacement struct {
	key
	value []byte // nil if there was no record
}

// Of returns the log of a transaction, or nil if it has none. Note and Begin accept a nil log.
func Of(tx txn.Reader) *Log {
	if owner, ok := tx.(interface{ UndoLog() *Log }); ok {
		return owner.UndoLog()
	}
	return nil
}

// Note records the value that a key has before a write. The log retains the value.
func (l *Log) Note(keyspace string, k, value []byte) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.scanned {
		return
	}

	if l.positions == nil {
		l.positions = make(map[key][]int)
	}
	at := key{keyspace, string(k)}
	l.positions[at] = append(l.positions[at], len(l.replaced))
	l.replaced = append(l.replaced, replacement{at, value})
}

// Mark is the point in a transaction at which a scan began. The zero value has no later writes.
type Mark struct {
	log      *Log
	position int
}

// Begin returns the mark of the scan that a cursor continues, or else a new one.
func (l *Log) Begin(cursor string) Mark {
	if l == nil {
		return Mark{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.scanned = true
	if position, ok := l.cursors[cursor]; ok {
		return Mark{l, position}
	}
	return Mark{l, len(l.replaced)}
}

// Separator precedes the suffix that Bind can add to a cursor.
const Separator = "."

// Bind returns a cursor for which Begin returns this mark. It adds a suffix only if another scan has the same cursor.
func (m Mark) Bind(cursor string) string {
	if m.log == nil {
		return cursor
	}
	m.log.mu.Lock()
	defer m.log.mu.Unlock()
	if position, taken := m.log.cursors[cursor]; taken && position != m.position {
		cursor += Separator + strconv.Itoa(m.position)
	}
	if m.log.cursors == nil {
		m.log.cursors = make(map[string]int)
	}
	m.log.cursors[cursor] = m.position
	return cursor
}

// Value returns the value that a key had at the mark, if the key has been written since.
func (m Mark) Value(keyspace string, k []byte) (value []byte, written bool) {
	if m.log == nil {
		return nil, false
	}
	m.log.mu.Lock()
	defer m.log.mu.Unlock()
	if m.position == len(m.log.replaced) { // most scans are not accompanied by writes
		return nil, false
	}

	positions := m.log.positions[key{keyspace, string(k)}]
	i, _ := slices.BinarySearch(positions, m.position)
	if i == len(positions) {
		return nil, false
	}
	return m.log.replaced[positions[i]].value, true
}

// Written returns the key of each write to [start, end) since the mark.
func (m Mark) Written(keyspace string, start, end []byte) (keys [][]byte) {
	if m.log == nil {
		return nil
	}
	m.log.mu.Lock()
	defer m.log.mu.Unlock()
	for _, r := range m.log.replaced[m.position:] {
		k := r.key.key
		if r.keyspace == keyspace && string(start) <= k && k < string(end) {
			keys = append(keys, []byte(k))
		}
	}
	return keys
}
