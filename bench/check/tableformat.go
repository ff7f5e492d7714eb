package check

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/tuple"
)

// This file follows docs/internals/format.md, and uses none of the code that reads and writes tables.

// entrySlack is how long an entry may outlive its record.
const entrySlack = time.Millisecond

// tableKey is a key in the first (0) or second (1) keyspace of a table.
type tableKey struct {
	keyspace int
	key      string
}

// storedIndex is an index in a stored definition, with the workload's declaration of it.
type storedIndex struct {
	ID          int64
	Name, State string
	fields      []string
	unique      bool
}

func pack(parts ...[]any) []byte { return tuple.MustPack(slices.Concat(parts...)...) }

func keyIn(keyspace int, parts ...[]any) tableKey { return tableKey{keyspace, string(pack(parts...))} }

func (m member) values(fields []string) (values []any) {
	all := map[string]any{"tenant": m.Tenant, "id": m.ID, "name": m.Name, "team": m.Team, "score": m.Score}
	for _, name := range fields {
		values = append(values, all[name])
	}
	return values
}

func (m member) json() []byte {
	text, _ := json.Marshal(m) // it has only strings and integers
	return text
}

func (t *memberTable) definitionKey() tableKey {
	if t.partitioned {
		return keyIn(0, []any{nil, 0, partitionedName})
	}
	return keyIn(1, []any{0, "definition"})
}

func (t *memberTable) recordKey(m member) tableKey {
	if t.partitioned {
		return keyIn(0, []any{m.Tenant, partitionedName, m.ID})
	}
	return keyIn(0, []any{m.ID})
}

func (t *memberTable) entryKey(x storedIndex, m member) tableKey {
	values, key := m.values(x.fields), m.values(t.key)
	switch {
	case !t.partitioned:
		return keyIn(1, []any{x.ID}, values, key)
	case x.fields[0] == t.key[0]:
		return keyIn(0, []any{m.Tenant, 1, partitionedName, x.ID}, values[1:], key)
	default:
		return keyIn(1, []any{partitionedName, x.ID}, values, key)
	}
}

// indexOf returns the ID of the index that a key belongs to, which is 0 for definitions and the like. It returns nil for
// the key of a record, and for one that the format does not have.
func (t *memberTable) indexOf(k tableKey) any {
	e, _ := tuple.Unpack([]byte(k.key))
	switch e = append(e, nil, nil, nil, nil); {
	case !t.partitioned && k.keyspace == 1:
		return e[0]
	case t.partitioned && (k.keyspace == 1 && e[0] == partitionedName || e[1] == int64(0)):
		return e[1]
	case t.partitioned && e[1] == int64(1):
		return e[3]
	}
	return nil
}

func (t *memberTable) parseIndexes(definition []byte) ([]storedIndex, error) {
	var d struct{ Indexes []storedIndex }
	if err := json.Unmarshal(definition, &d); err != nil || len(d.Indexes) < permanentIndexes {
		return nil, fmt.Errorf("the definition is %q", definition)
	}
	for i, x := range d.Indexes {
		declared := slices.IndexFunc(t.indexes, func(y table.Index) bool { return y.Name == x.Name })
		if declared < 0 {
			return nil, fmt.Errorf("nobody added the index %s", x.Name)
		}
		d.Indexes[i].fields, d.Indexes[i].unique = t.indexes[declared].Fields, t.indexes[declared].Unique
	}
	return d.Indexes, nil
}

// check compares the records of a snapshot with its index entries. It changes stored.
func (t *memberTable) check(at client.Timestamp, stored map[tableKey]client.Item) error {
	indexes, err := t.parseIndexes(stored[t.definitionKey()].Value)
	if err != nil {
		return err
	}
	holders := make(map[member]int) // by tenant and name
	for key, r := range stored {
		if t.indexOf(key) != nil {
			continue
		}
		var m member
		if err := json.Unmarshal(r.Value, &m); err != nil || key != t.recordKey(m) {
			return fmt.Errorf("the key %q has the record %q", key.key, r.Value)
		}
		name := member{Tenant: m.Tenant, Name: m.Name}
		if other, taken := holders[name]; taken {
			return fmt.Errorf("the member %d and %s both have a unique name", other, r.Value)
		}
		holders[name] = m.ID
		for _, x := range indexes {
			switch entry, found := stored[t.entryKey(x, m)]; {
			case !found && x.State == "ready":
				return fmt.Errorf("the index %s has no entry for %s", x.Name, r.Value)
			case found && x.State != "dropping" && (entry.Expires < r.Expires || entry.Expires > r.Expires.Add(entrySlack)):
				return fmt.Errorf("%s expires at %d, but its entry in the index %s at %d (0: never)", r.Value, r.Expires, x.Name, entry.Expires)
			}
			delete(stored, t.entryKey(x, m))
		}
	}
	unchecked := map[any]bool{nil: true, int64(0): true} // records, definitions, and indexes that writers ignore
	for _, x := range indexes {
		unchecked[x.ID] = x.State == "dropping"
	}
	for key, entry := range stored {
		if !unchecked[t.indexOf(key)] && (entry.Expires == 0 || entry.Expires > at.Add(entrySlack)) {
			elements, _ := tuple.Unpack([]byte(key.key)) // indexOf has unpacked it
			return fmt.Errorf("the entry %v matches no record", elements)
		}
	}
	return nil
}
