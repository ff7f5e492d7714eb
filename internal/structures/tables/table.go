package tables

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// IndexSuffix turns the name of a table's first keyspace into that of its second.
	IndexSuffix = "-indexes"
	// Primary stands for the primary key where the name of an index is expected.
	Primary = ""

	maxKeyBytes  = 4096 // the longest key that Locus stores
	maxNameBytes = 64
)

// Table is a handle to a table. It holds no connection, and is safe for concurrent use.
type Table struct {
	*prepared
	mapping  *Mapping // nil if the handle treats records only as JSON
	ttl      time.Duration
	verbatim bool
	// migration is set by InMigration.
	migration *Migration
	indexed   func(records int64) // may be nil
}

// Mapping maps the JSON records of a table to the record type of a Go program, and has the definition that the program
// declares. Package table gives its handles one. The command line, the HTTP API and package txops use handles without a
// mapping, which know only the stored definition.
type Mapping struct {
	Spec Spec // as the program declares it
	// Decode returns the Row.Record of a JSON object.
	Decode func(json []byte) (any, error)
	// Codec returns how the program reads a field, or nil if its records lack the field or give it another type.
	Codec func(Field) Codec
	// KeepUnknown returns updated, with the fields of stored that the program does not know.
	KeepUnknown func(stored []byte, decoded any, updated []byte) []byte
}

// Codec reads one field as a Go program does.
type Codec interface {
	// Of returns the field's value in a Row.Record.
	Of(record any) any
	// Convert turns a caller's value into the field's type.
	Convert(value any) (any, error)
	// Stored returns what a result of Convert is after a round trip through JSON.
	Stored(value any) (any, error)
}

// Open returns a handle to the table with a name such as "orders" or "box:seats". It does no I/O.
func Open(name string) (*Table, error) {
	keyspace, member, partitioned := strings.Cut(name, ":")
	switch {
	case keyspace == "" || strings.HasSuffix(keyspace, IndexSuffix):
		return nil, fmt.Errorf("%w: the table name %q is empty or ends with %q", ErrInvalid, keyspace, IndexSuffix)
	case partitioned && (member == "" || len(member) > maxNameBytes || strings.ContainsFunc(member, notInName)):
		return nil, fmt.Errorf("%w: the table name %q must have 1 to %d letters, digits, '-', '_' or '.' after its colon", ErrInvalid, name, maxNameBytes)
	}
	return &prepare(name).plain, nil
}

func notInName(c rune) bool {
	return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.ContainsRune("-_.", c))
}

// WithMapping returns a handle that reads records as the Go program that m describes, or only as JSON if m is nil.
func (t Table) WithMapping(m *Mapping) *Table {
	t.mapping = m
	return &t
}

// WithTTL returns a handle whose writes let records expire after ttl. With 0, the table's setting applies.
func (t Table) WithTTL(ttl time.Duration) *Table {
	t.ttl = ttl
	return &t
}

// WithProgress returns a handle whose AddIndex calls indexed with the number of records in each batch that it commits.
func (t Table) WithProgress(indexed func(records int64)) *Table {
	t.indexed = indexed
	return &t
}

// Name returns the name that was passed to Open.
func (t *Table) Name() string { return t.name }

// TTL returns the argument of WithTTL.
func (t *Table) TTL() time.Duration { return t.ttl }

// Partitioned reports whether the table is in a keyspace with partitions. It has some itself unless Spec.Colocated is set.
func (t *Table) Partitioned() bool { return t.member != "" }

// Keyspaces returns the keyspace of the records, and that of the indexes that are not local.
func (t *Table) Keyspaces() []string { return []string{t.keyspace, t.keyspace + IndexSuffix} }

// Declared returns the definition that the Go program declares, or the zero Spec if the handle has no mapping.
func (t *Table) Declared() Spec {
	if t.mapping == nil {
		return Spec{}
	}
	return t.mapping.Spec
}

func (t *Table) codec(f Field) Codec {
	if t.mapping == nil || f.Array {
		return nil
	}
	return t.mapping.Codec(f)
}

// findIndex returns the index with a name, or nil.
func findIndex(indexes []Index, name string) *Index {
	if i := slices.IndexFunc(indexes, func(x Index) bool { return x.Name == name }); i >= 0 {
		return &indexes[i]
	}
	return nil
}

// Handle lets a public type contain a Table that other packages of Locus can reach, but users cannot.
type Handle struct{ table *Table }

// NewHandle returns a Handle for embedding.
func NewHandle(t *Table) Handle { return Handle{t} }

func (h Handle) unwrap() *Table { return h.table }

// Of returns the table of a value that embeds a Handle.
func Of(h interface{ unwrap() *Table }) *Table { return h.unwrap() }
