package tables

import (
	"sync"

	"github.com/locuskv/locus/txn"
)

// Guessing is a reader with which an operation does not wait for the definition.
//
// Rule T48: An outcome that rests on a remembered definition counts only if that is still stored.
// The operation goes on with the definition that the process has last seen, and passes it to Check. The reader's owner
// compares it with the stored one, in the snapshot of the other reads and with the same permissions. Unless they are
// equal, it discards the result or the error. The exception is a record that is found by its primary key in a plain
// table: its fields have that key, and such a table ends together with the keyspace of its records.
//
// Without it: an index is dropped and added again, and a list scans the deleted entries. Or an error shows the fields of a
// table to a user who may not read it.
//
// Tests: in internal/suites/tables, TestT48….
type Guessing struct {
	txn.Reader
	Check func(key txn.Key, value []byte)
}

// getDefinition reads the record of the definition, or of a copy.
func (t *Table) getDefinition(r txn.Reader, keyspace string, key []byte) (raw []byte, found bool, _ error) {
	if g, ok := r.(Guessing); ok {
		if d := lastSeen.get(t.name); d != nil {
			g.Check(txn.Key{Keyspace: keyspace, Key: key}, d.raw)
			return d.raw, true, nil
		}
	}
	return r.Get(keyspace, key)
}

// Guess returns what the definition probably is. An operation needs that to find its partition.
func (t *Table) Guess() (s Spec, known bool) {
	d := lastSeen.get(t.name)
	if t.mapping != nil {
		s = t.mapping.Spec
		s.Colocated = d != nil && d.Colocated // a program does not declare the layout
		return s, true
	}
	if d != nil {
		return d.spec, true
	}
	return Spec{}, false
}

// Forget drops the guess after a failed read, because an outdated one may lead to a partition that the user may not read.
func (t *Table) Forget() { lastSeen.put(t.name, nil) }

// lastSeen has the definition that this process has last read under each name, in any cluster. It saves parsing, and
// feeds Guess and Guessing. No result depends on it.
var lastSeen definitions

// maxDefinitions bounds lastSeen, which forgets everything when it is full.
const maxDefinitions = 4096

type definitions struct {
	mu     sync.RWMutex
	byName map[string]*definition
}

func (c *definitions) get(name string) *definition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byName[name]
}

func (c *definitions) put(name string, d *definition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil || len(c.byName) == maxDefinitions {
		c.byName = make(map[string]*definition)
	}
	c.byName[name] = d
}
