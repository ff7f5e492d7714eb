package table

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const definitionFormat = 1

// definitionKey is written only when an index changes its state, because each write conflicts with all transactions
// that are using the table.
var definitionKey = tuple.MustPack(0, "definition")

// IndexState is the stage that a stored index has reached.
type IndexState string

// The states of an index.
const (
	Building IndexState = "building" // writers maintain it, but the backfill is not complete
	Ready    IndexState = "ready"    // it can be read
	Dropping IndexState = "dropping" // writers ignore it, and its entries are being deleted
)

// definition is what is stored about a table.
type definition struct {
	Format  int           `json:"format"`
	Key     string        `json:"key"`
	LastID  int64         `json:"last_id"` // IDs are never reused
	Indexes []storedIndex `json:"indexes"`
}

type storedIndex struct {
	ID    int64      `json:"id"`
	Name  string     `json:"name"`
	Shape string     `json:"shape"`
	State IndexState `json:"state"`
}

// liveIndex is an index that is both declared and stored.
type liveIndex struct {
	*index
	id    int64
	state IndexState
}

func (x liveIndex) prefix() []byte { return tuple.MustPack(x.id) }

// recordKey returns the key of the record that an entry refers to, or nil if the entry is malformed.
func (x liveIndex) recordKey(entry []byte) []byte {
	elements, err := tuple.Unpack(entry)
	if err != nil || len(elements) <= 1+len(x.fields) {
		return nil
	}
	return tuple.MustPack(elements[1+len(x.fields):]...)
}

// shape describes everything that determines the entries of an index. It is stored, so it must not change.
func (x *index) shape() string {
	s := shapeOf(x.fields)
	if x.Unique {
		s += " unique"
	}
	if x.Sparse {
		s += " sparse"
	}
	return s
}

func shapeOf(fields []field) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = f.name + " " + f.class
		if f.pointer {
			parts[i] += " pointer"
		} else if f.nullable {
			parts[i] += " nullable"
		}
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

func (d *definition) find(name string) *storedIndex {
	if i := slices.IndexFunc(d.Indexes, func(s storedIndex) bool { return s.Name == name }); i >= 0 {
		return &d.Indexes[i]
	}
	return nil
}

func (d *definition) add(x *index, state IndexState) {
	d.LastID++
	d.Indexes = append(d.Indexes, storedIndex{d.LastID, x.Name, x.shape(), state})
}

// Create stores the definition of a new table, whose keyspaces must exist. Its indexes are ready at once, unless there
// are records already: then each needs AddIndex. If the table exists, Create only checks that this program can write
// to it, and adds no index. Most programs call tabledb.Create instead.
func (t *Table[T]) Create(tx txn.Tx) error {
	_, exists, err := tx.Get(t.indexKeyspace(), definitionKey)
	if err != nil {
		return err
	}
	if exists {
		_, _, err := t.loadForWriting(tx)
		return err
	}
	foreign, err := collect(tx, t.indexKeyspace(), txn.Span{Limit: 1})
	if err != nil {
		return err
	}
	if len(foreign) > 0 { // Repair would delete them as orphaned entries
		return t.errorf(ErrInvalid, "the keyspace %s has records, but no table definition; drop it, or rename the table", t.indexKeyspace())
	}
	records, err := collect(tx, t.name, txn.Span{Limit: 1})
	if err != nil {
		return err
	}
	d, state := &definition{Format: definitionFormat, Key: shapeOf(t.key)}, Ready
	if len(records) > 0 {
		state = Building
	}
	for _, x := range t.indexes {
		d.add(x, state)
	}
	return t.store(tx, d)
}

// Indexes returns the state of each stored index by name, whether or not this program declares it.
func (t *Table[T]) Indexes(r txn.Reader) (map[string]IndexState, error) {
	d, err := t.load(r)
	if err != nil {
		return nil, err
	}
	states := make(map[string]IndexState)
	for _, s := range d.Indexes {
		states[s.Name] = s.State
	}
	return states, nil
}

func (t *Table[T]) store(tx txn.Tx, d *definition) error {
	b, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return tx.Put(t.indexKeyspace(), definitionKey, b)
}

// load reads the stored definition, and checks its primary key.
func (t *Table[T]) load(r txn.Reader) (*definition, error) {
	b, found, err := r.Get(t.indexKeyspace(), definitionKey)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, t.errorf(ErrNotCreated, "the keyspace %s has no definition; call tabledb.Create", t.indexKeyspace())
	}
	d := new(definition)
	if err := json.Unmarshal(b, d); err != nil || d.Format != definitionFormat {
		return nil, t.errorf(ErrMismatch, "the stored definition is damaged, or was written by a newer release")
	}
	if declared := shapeOf(t.key); d.Key != declared {
		return nil, t.errorf(ErrMismatch, "the primary key is %s, but this program declares %s", d.Key, declared)
	}
	return d, nil
}

// loadForWriting also returns the indexes that writers maintain, and fails unless the program declares all of them.
func (t *Table[T]) loadForWriting(r txn.Reader) (*definition, []liveIndex, error) {
	d, err := t.load(r)
	if err != nil {
		return nil, nil, err
	}
	var indexes []liveIndex
	for _, s := range d.Indexes {
		if s.State == Dropping {
			continue
		}
		x, err := t.match(s)
		if err != nil {
			return nil, nil, err
		}
		indexes = append(indexes, x)
	}
	return d, indexes, nil
}

func (t *Table[T]) match(s storedIndex) (liveIndex, error) {
	x, err := t.declared(s.Name)
	if err != nil {
		return liveIndex{}, t.errorf(ErrMismatch, "the table has the index %q %s, which this program does not declare", s.Name, s.Shape)
	}
	if x.shape() != s.Shape {
		return liveIndex{}, t.errorf(ErrMismatch, "the index %q is %s, but this program declares %s", s.Name, s.Shape, x.shape())
	}
	return liveIndex{x, s.ID, s.State}, nil
}

// live returns an index that is building or ready.
func (t *Table[T]) live(d *definition, name string) (liveIndex, error) {
	if _, err := t.declared(name); err != nil {
		return liveIndex{}, err
	}
	s := d.find(name)
	if s == nil || s.State == Dropping {
		return liveIndex{}, t.errorf(ErrIndexNotReady, "the index %q has not been added, or has been dropped", name)
	}
	return t.match(*s)
}
