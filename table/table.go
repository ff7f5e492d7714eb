package table

import (
	"encoding/json"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/internal/text/rawjson"
)

// Primary stands for the primary key where the name of an index is expected.
const Primary = ""

// Index declares a secondary index.
type Index struct {
	Name string
	// Fields are the JSON names of the indexed fields, in sort order. A nested field is written "address.city". In a
	// partitioned table, an index that begins with the partition's field is local.
	// One field can be a slice with up to 256 distinct elements, each of which gets an entry. A query yields a record once,
	// at its first selected element. Programs of releases without such indexes refuse the table, so creating one logs a warning.
	Fields []string
	// Unique refuses two records with the same values. Nil counts as a value, unless the index is sparse.
	Unique bool
	// Sparse leaves out a record if any of the fields is nil, or is not a pointer and has its zero value.
	Sparse bool
}

// Table is a program's definition of a table with records of the struct type T. It holds no connection, and is safe for
// concurrent use.
type Table[T any] struct{ handle }

type handle = tables.Handle

// Define describes a table, given its name and the JSON names of the fields of its primary key. Keys and indexes can
// have fields of the types that package tuple supports, and pointers to them.
//
// A name with a colon, such as "shop:orders", stands for a partitioned table. All tables of "shop" keep the records that
// have the same value in the first field of the key together in one range.
//
// If an indexed field has its own UnmarshalJSON or UnmarshalText, other than that of a time or a UUID, only Go programs
// with that field can write to the table. After changing such a method, add the index again under a new name.
func Define[T any](name string, key []string, indexes ...Index) (*Table[T], error) {
	t, err := tables.Open(name)
	if err != nil {
		return nil, err
	}
	record, spec := reflect.TypeFor[T](), tables.Spec{Protected: t.Partitioned()}
	if record.Kind() != reflect.Struct {
		return nil, t.Errorf(ErrInvalid, "the record type %v is not a struct", record)
	}
	if spec.Key, err = declareFields(&spec, record, key); err != nil {
		return nil, t.Errorf(ErrInvalid, "primary key: %w", err)
	}
	for _, x := range indexes {
		fields, err := declareFields(&spec, record, x.Fields)
		if err != nil {
			return nil, t.Errorf(ErrInvalid, "index %q: %w", x.Name, err)
		}
		spec.Indexes = append(spec.Indexes, tables.Index{Name: x.Name, Fields: fields, Unique: x.Unique, Sparse: x.Sparse})
	}
	if err := t.Validate(spec); err != nil {
		return nil, err
	}
	mapping := &tables.Mapping{
		Spec: spec, Decode: decoderOf[T](), Codec: codecsOf(record), KeepUnknown: rawjson.KeepUnknown[T],
	}
	return &Table[T]{tables.NewHandle(t.WithMapping(mapping))}, nil
}

// MustDefine is like Define, but panics on an error. It is meant for package-level variables.
func MustDefine[T any](name string, key []string, indexes ...Index) *Table[T] {
	t, err := Define[T](name, key, indexes...)
	if err != nil {
		panic(err)
	}
	return t
}

// WithTTL returns the same table, but the records that are written through the result expire after ttl, together with
// their index entries. The table must allow that; see tabledb.SetTTL.
func (t *Table[T]) WithTTL(ttl time.Duration) *Table[T] {
	return &Table[T]{tables.NewHandle(tables.Of(t).WithTTL(ttl))}
}

// Keyspaces returns the keyspace of the records and that of the indexes. A procedure must declare both.
func (t *Table[T]) Keyspaces() []string { return tables.Of(t).Keyspaces() }

// declareFields describes fields of a record type, and notes the opaque ones in a definition.
func declareFields(spec *tables.Spec, record reflect.Type, names []string) (fields []tables.Field, _ error) {
	for _, name := range names {
		f, err := resolveField(record, name)
		if err != nil {
			return nil, err
		}
		fields = append(fields, f.Field)
		if f.opaque && !slices.Contains(spec.Opaque, name) {
			spec.Opaque = append(spec.Opaque, name)
		}
	}
	return fields, nil
}

// codecsOf returns the tables.Mapping.Codec of a record type. It also serves indexes that the program does not declare.
func codecsOf(record reflect.Type) func(tables.Field) tables.Codec {
	var known sync.Map // by name; nil if the type has no such field
	return func(stored tables.Field) tables.Codec {
		found, ok := known.Load(stored.Name)
		if !ok {
			found, _ = resolveField(record, stored.Name)
			known.Store(stored.Name, found)
		}
		if f := found.(*field); f != nil && f.Field == stored {
			return f
		}
		return nil
	}
}

// decoderOf returns the tables.Mapping.Decode of a record type.
func decoderOf[T any]() func([]byte) (any, error) {
	unmarshal := json.Unmarshal
	if exactjson.HoldsAny[T]() { // other types need not pay for its checks
		unmarshal = exactjson.Unmarshal
	}
	return func(value []byte) (any, error) {
		record := new(T)
		return record, unmarshal(value, record)
	}
}
