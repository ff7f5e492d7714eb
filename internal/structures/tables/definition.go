package tables

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// A definition has the lowest format that includes the features that it uses. Earlier releases refuse a later format.
const (
	firstFormat  = 1
	appsFormat   = 2
	schemaFormat = 3
)

// stored is the record of a definition. It is written rarely, because each write conflicts with all transactions that
// are using the table. Released programs know only the first four fields, and cannot write to a protected table.
type stored struct {
	Format    int           `json:"format"`
	Key       string        `json:"key"`
	LastID    int64         `json:"last_id"` // IDs are never reused
	Indexes   []storedIndex `json:"indexes"`
	TTL       string        `json:"ttl,omitempty"`
	Protected bool          `json:"protected,omitempty"`
	Opaque    []string      `json:"opaque,omitempty"`
	Dropping  bool          `json:"dropping,omitempty"` // the records of a partitioned table are being deleted
	addsArray bool          // this edit adds an index on an array

	// These fields need appsFormat.
	Required  []string `json:"required,omitempty"`
	Unchecked []string `json:"unchecked,omitempty"` // fields that are becoming required
	Colocated bool     `json:"colocated,omitempty"`
	Moving    bool     `json:"moving,omitempty"`
	Boundary  []byte   `json:"boundary,omitempty"` // the lowest primary key that has been moved

	// These fields need schemaFormat.
	Schema          Schema `json:"fields,omitempty"`
	SchemaUnchecked bool   `json:"fields_unchecked,omitempty"`
}

type storedIndex struct {
	ID    int64      `json:"id"`
	Name  string     `json:"name"`
	Shape string     `json:"shape"`
	State IndexState `json:"state"`
}

func (s *stored) find(name string) *storedIndex {
	if i := slices.IndexFunc(s.Indexes, func(x storedIndex) bool { return x.Name == name }); i >= 0 {
		return &s.Indexes[i]
	}
	return nil
}

func (s *stored) add(x Index, state IndexState) {
	s.LastID++
	s.addsArray = s.addsArray || x.ArrayField() >= 0
	s.Indexes = append(s.Indexes, storedIndex{s.LastID, x.Name, x.Shape(), state})
}

// markOpaque adds the names of those of the fields that are in opaque, and reports whether any was new.
func (s *stored) markOpaque(opaque []string, fields []Field) (changed bool) {
	for _, f := range fields {
		if slices.Contains(opaque, f.Name) && !slices.Contains(s.Opaque, f.Name) {
			s.Opaque, changed = append(s.Opaque, f.Name), true
		}
	}
	return changed
}

// definition is a parsed definition. It is shared, and must not be modified.
type definition struct {
	stored
	raw         []byte
	spec        Spec
	names       Names // Spec.Names
	constrained Names // the same without the fields that only the schema mentions
	primary     Index // has the fields of the primary key
	rows        area
	defaultTTL  time.Duration
	indexes     []*index // in the order of stored.Indexes
	live        []*index // those that writers maintain
}

// index is a stored index.
type index struct {
	Index
	id      int64
	entries area // has the keys (values..., primary key...)
	spread  area // what entries is unless the table is colocated
}

func (d *definition) records() area { return d.rows }

// edit returns a copy that can be changed and stored.
func (d *definition) edit() *stored {
	s := d.stored
	s.Indexes, s.Opaque = slices.Clone(s.Indexes), slices.Clone(s.Opaque)
	return &s
}

// expiring reports whether records can have a time to live.
func (d *definition) expiring() bool { return d.TTL != "" }

func (d *definition) index(name string) *index {
	if i := slices.IndexFunc(d.indexes, func(x *index) bool { return x.Name == name }); i >= 0 {
		return d.indexes[i]
	}
	return nil
}

// parse returns the definition in a record. If the handle has a mapping, that must declare the same primary key.
func (t *Table) parse(raw []byte) (*definition, error) {
	d := t.lastSeen.Load()
	if d == nil || string(d.raw) != string(raw) {
		if d = t.parseAnew(raw); d == nil {
			return nil, t.Errorf(ErrMismatch, "the stored definition is damaged, or was written by a newer release")
		}
		t.lastSeen.Store(d)
	}
	if t.mapping != nil && !slices.Equal(d.spec.Key, t.mapping.Spec.Key) {
		return nil, t.Errorf(ErrMismatch, "the primary key is %s, but this program declares %s", d.Key, shapeOf(t.mapping.Spec.Key))
	}
	return d, nil
}

func (t *Table) parseAnew(raw []byte) *definition {
	d := &definition{raw: raw}
	err := json.Unmarshal(raw, &d.stored)
	key, ok := parseShape(d.Key)
	if err != nil || !ok || d.Format < firstFormat || d.Format > schemaFormat {
		return nil
	}
	if d.defaultTTL, err = parseTTL(d.TTL); err != nil {
		return nil
	}
	d.spec = Spec{
		Key: key.Fields, TTL: d.TTL, Protected: d.Protected, Opaque: d.Opaque, Required: d.Required,
		Colocated: d.Colocated, Moving: d.Moving, boundary: d.Boundary, Schema: d.Schema, Unchecked: d.SchemaUnchecked,
	}
	d.primary = Index{Fields: key.Fields}
	d.rows = t.recordsIn(d.spec)
	for _, s := range d.Indexes {
		described, ok := parseShape(s.Shape)
		if !ok {
			return nil
		}
		described.Name = s.Name
		described.State = s.State
		described.Local = t.isLocal(key.Fields, &described)
		spread := t.entries(described.Local).within(s.ID)
		x := &index{described, s.ID, spread, spread}
		if d.Colocated {
			x.Local, x.entries = false, t.reserved(entryTag, t.member, s.ID)
		}
		d.spec.Indexes, d.indexes = append(d.spec.Indexes, x.Index), append(d.indexes, x)
		if s.State != Dropping {
			d.live = append(d.live, x)
		}
	}
	d.names = d.spec.Names()
	d.constrained = Spec{Key: d.spec.Key, Indexes: d.spec.Indexes, Required: d.Required}.Names()
	return d
}

func (t *Table) isLocal(key []Field, x *Index) bool { return t.Partitioned() && x.Fields[0] == key[0] }

// definitionKey returns where the definition is stored. The caller must not modify the key.
func (t *Table) definitionKey() (keyspace string, key []byte) {
	return t.definitionAt.Keyspace, t.definitionAt.Key
}

var plainDefinitionKey = string(tuple.MustPack(0, "definition"))

// DescribeWrite returns the name of a table and its new definition, if a write stores or deletes that, and otherwise "".
// It also returns "" for the progress of Partition, which is the key of a record.
func DescribeWrite(keyspace string, partitioned bool, key, value []byte) string {
	name, ofIndexes := strings.CutSuffix(keyspace, IndexSuffix)
	if member, ok := bytes.CutPrefix(key, []byte(appfmt.Definitions)); ok && partitioned {
		elements, err := tuple.Unpack(member)
		if err != nil || len(elements) != 1 {
			return ""
		}
		name = appfmt.Name(keyspace, fmt.Sprint(elements[0]))
	} else if !ofIndexes || string(key) != plainDefinitionKey {
		return ""
	}
	var s stored
	if json.Unmarshal(value, &s) != nil {
		return name + " dropped"
	} else if s.Boundary != nil {
		return ""
	}
	known, _ := json.Marshal(s) // it has just been decoded
	return name + " " + string(known)
}

// IsDefinition reports whether a key and a value are the definition of a partitioned table, or a partition's copy of it.
func IsDefinition(key, value []byte) bool {
	_, rest, _ := tuple.Cut(key, 1)
	var s stored
	return bytes.HasPrefix(rest, tuple.MustPack(copyTag)) && json.Unmarshal(value, &s) == nil && s.Format != 0 && s.Key != ""
}

// loadAny reads the definition. It returns nil if there is none, and also returns one that is being dropped.
func (t *Table) loadAny(r txn.Reader) (*definition, error) {
	keyspace, key := t.definitionKey()
	raw, found, err := r.Get(keyspace, key)
	if err != nil || !found {
		return nil, err
	}
	return t.parse(raw)
}

// load reads the definition of a table that exists.
func (t *Table) load(r txn.Reader) (*definition, error) { return t.existing(t.loadAny(r)) }

// existing passes on a result of loadAny, unless the table is missing or being dropped.
func (t *Table) existing(d *definition, err error) (*definition, error) {
	keyspace, _ := t.definitionKey()
	switch {
	case err != nil:
		return nil, err
	case d == nil:
		return nil, t.Errorf(ErrNotCreated, "the keyspace %s has no definition of it; run locus table create or locus deploy, or call tabledb.Create", keyspace)
	case d.Dropping:
		return nil, t.Errorf(ErrNotCreated, "it is being dropped; if that was interrupted, run locus table drop again")
	}
	return d, nil
}

func (t *Table) store(tx txn.Tx, s *stored) error {
	before := s.Format
	s.Format = firstFormat
	if s.Colocated || s.Moving || len(s.Required)+len(s.Unchecked) > 0 {
		s.Format = appsFormat
	}
	if s.Schema != nil {
		s.Format = schemaFormat
	}

	raw, err := json.Marshal(s)
	if client, ok := tx.(admitter); ok && err == nil && s.Format > max(before, firstFormat) {
		err = client.AdmitFormat(t.name, s.Format == schemaFormat)
	}
	if client, ok := tx.(admitter); ok && err == nil && s.addsArray {
		err = client.AdmitArrayIndex(t.name, ArrayWarning, t.mapping != nil) // other callers show Warnings
	}
	if err != nil {
		return err
	}
	keyspace, key := t.definitionKey()
	return write(tx, txn.Write{Keyspace: keyspace, Key: key, Value: raw})
}

// Describe returns the stored definition. The caller must not modify its slices.
func (t *Table) Describe(r txn.Reader) (Spec, error) { return specOf(t.load(r)) }

func specOf(d *definition, err error) (Spec, error) {
	if err != nil {
		return Spec{}, err
	}
	return d.spec, nil
}

// Create stores the definition of a new table, whose keyspaces must exist. Its indexes are ready at once, unless there
// are records already: then each needs AddIndex, and its required fields need Require. If the table exists, Create only
// checks that s has the same key, and that indexes with the same name are the same.
func (t *Table) Create(tx txn.Tx, s Spec) error {
	if err := t.Validate(s); err != nil {
		return err
	}
	d, err := t.loadAny(tx)
	if err != nil {
		return err
	}
	if d != nil {
		return t.reconcile(tx, s)
	}
	if err := t.ValidateNew(s.Fields()); err != nil {
		return err
	}
	state, err := t.initialState(tx)
	if err != nil {
		return err
	}
	if state == Building && s.Protected {
		return t.Errorf(ErrInvalid, "the keyspace %s has records, so the table must be created unprotected, and be repaired first", t.keyspace)
	}
	created := &stored{Key: shapeOf(s.Key), TTL: s.TTL, Protected: s.Protected, Opaque: s.Opaque, Colocated: s.Colocated}
	created.Schema = s.Schema
	created.SchemaUnchecked = s.Schema != nil && state != Ready
	if state == Ready {
		created.Required = s.Required
	}
	for _, x := range s.Indexes {
		created.add(x, state)
	}
	return t.store(tx, created)
}

// initialState returns the state of the indexes of a new table.
func (t *Table) initialState(r txn.Reader) (IndexState, error) {
	if t.Partitioned() { // its keyspaces are protected, and Drop removes the definition last
		return Ready, nil
	}
	foreign, err := collect(r, t.keyspace+IndexSuffix, txn.Span{Limit: 1})
	if err != nil {
		return "", err
	}
	if len(foreign) > 0 { // Repair would delete them as orphaned entries
		return "", t.Errorf(ErrInvalid, "the keyspace %s has records, but no table definition; drop it, or rename the table", t.keyspace+IndexSuffix)
	}
	records, err := collect(r, t.keyspace, txn.Span{Limit: 1})
	if len(records) > 0 {
		return Building, err
	}
	return Ready, err
}

// reconcile compares a declaration with the stored definition, and marks the opaque fields that a released program has
// left unmarked.
func (t *Table) reconcile(tx txn.Tx, s Spec) error {
	d, err := t.load(tx)
	if err != nil {
		return err
	}
	if !slices.Equal(d.spec.Key, s.Key) {
		return t.Errorf(ErrMismatch, "the table exists with the primary key %s, not %s", d.Key, shapeOf(s.Key))
	}
	next := d.edit()
	changed := next.markOpaque(s.Opaque, s.Key)
	for _, x := range d.live {
		if err := (scope{Table: t, definition: d}).match(x, findIndex(s.Indexes, x.Name)); err != nil {
			return err
		}
		changed = next.markOpaque(s.Opaque, x.Fields) || changed
	}
	if !changed || t.Partitioned() {
		return nil
	}
	return t.store(tx, next)
}

// match returns ErrMismatch if a stored index differs from its declaration, which may be nil.
func (s scope) match(x *index, declared *Index) error {
	if declared == nil || declared.Shape() == x.Shape() {
		return nil
	}
	if s.Schema != nil && x.Resembles(*declared) { // the schema says which fields can be missing
		return nil
	}
	return s.Errorf(ErrMismatch, "the index %q is %s, but this program declares %s", x.Name, x.Shape(), declared.Shape())
}

// Alter lets change set the TTL and Protected of the definition. A table with a TTL always keeps one, because some of its
// records may expire.
func (t *Table) Alter(ctx context.Context, run Runner, change func(*Spec)) error {
	err := run.Transact(ctx, func(tx txn.Tx) error {
		d, err := t.load(tx)
		if err != nil {
			return err
		}
		s, next := d.spec, d.edit()
		change(&s)
		if s.TTL == "" && d.TTL != "" {
			s.TTL = PerRecord
		}
		if err := t.Validate(s); err != nil || s.TTL == d.TTL && s.Protected == d.Protected {
			return err
		}
		next.TTL, next.Protected = s.TTL, s.Protected
		return t.store(tx, next)
	})
	if err != nil {
		return err
	}
	return t.refreshCopies(ctx, run)
}

// MarkUnchecked clears Spec.Protected after the keyspaces have lost their protection. Unlike Alter, it also does that in a
// table that must be protected.
func (t *Table) MarkUnchecked(tx txn.Tx) error {
	d, err := t.load(tx)
	if err != nil || !d.Protected {
		return err
	}
	next := d.edit()
	next.Protected = false
	return t.store(tx, next)
}

// Listed is a table that may have the record of its definition.
type Listed struct {
	*Table
	raw []byte
}

// Describe needs no read if the table is from PartitionedTables.
func (l Listed) Describe(r txn.Reader) (Spec, error) {
	if l.raw == nil {
		return l.Table.Describe(r)
	}
	return specOf(l.existing(l.parse(l.raw)))
}

// PartitionedTables returns the partitioned tables in a keyspace, including those that are being dropped.
func PartitionedTables(r txn.Reader, keyspace string) (all []Listed, _ error) {
	for record, err := range r.Scan(keyspace, txn.Prefix(tuple.MustPack(nil, copyTag))) {
		if err != nil {
			return nil, err
		}
		if key := unpacked(record.Key); len(key) == 3 {
			if member, ok := key[2].(string); ok {
				all = append(all, Listed{&prepare(appfmt.Name(keyspace, member)).plain, record.Value})
			}
		}
	}
	return all, nil
}
