package tableclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Scope is what a query, a watch or a job needs to select the records of a table or a partition.
type Scope struct {
	Keyspace string
	Prefix   []byte // nil: the whole keyspace
	Where    string // empty: all records with the prefix
	Table    string // the argument of in_table in Where
	// Colocated says that the table has no partitions. Prefix is then nil, because a deploy can move the records.
	Colocated bool
}

// And returns the condition that both that of the scope and another one hold. Either may be empty.
func (s Scope) And(where string) string {
	if s.Where == "" || strings.TrimSpace(where) == "" {
		return s.Where + where
	}
	if closesTooMany(where) { // the node reports that as a syntax error, whereas in parentheses it would leave the table
		return where
	}
	return s.Where + " and (" + where + ")"
}

// ForRun returns the prefix of a run of a range function, and the argument of its InTable. That is empty within one partition,
// where the prefix selects the table at every cluster version.
func (s Scope) ForRun() (prefix []byte, table string) {
	if s.Prefix == nil || s.Table == "" {
		return s.Prefix, s.Table
	}
	return slices.Concat(s.Prefix, tuple.MustPack(s.Table)), ""
}

// parenthesis also matches strings and comments, so that the parentheses in them do not count.
var parenthesis = regexp.MustCompile(`(?s)[()]|"(?:\\.|[^"])*"?|'(?:\\.|[^'])*'?|\x60[^\x60]*\x60?|//[^\n]*|/\*.*?(?:\*/|$)`)

// closesTooMany reports whether an expression closes a parenthesis that it has not opened.
func closesTooMany(where string) bool {
	depth, steps := 0, map[string]int{"(": 1, ")": -1}
	return slices.ContainsFunc(parenthesis.FindAllString(where, -1), func(token string) bool {
		depth += steps[token]
		return depth < 0
	})
}

// ScopeOf returns the scope of a keyspace, or of a table such as "box:seats". Unless partition is empty, it is limited to
// the partition with that value, which has the type that the definitions give it. For a whole keyspace it does no I/O.
// A partition of a colocated table is an error, which comes with the scope of the whole table.
func ScopeOf(ctx context.Context, db *client.DB, name, partition string) (Scope, error) {
	keyspace, member, isTable := strings.Cut(name, ":")
	s, r := Scope{Keyspace: keyspace, Table: member}, Reader(ctx, db)
	if !isTable && partition == "" {
		return s, nil
	}
	named, err := tables.Open(name)
	listed := []tables.Listed{{Table: named}}
	if !isTable {
		listed, err = tables.PartitionedTables(r, keyspace)
	}
	if err != nil {
		return s, err
	}
	for _, t := range listed {
		spec, err := t.Describe(r)
		if !isTable && errors.Is(err, tables.ErrNotCreated) { // it is being dropped
			continue
		} else if err != nil {
			return s, Explain(t.Table, err)
		}
		if isTable {
			s.Where, s.Colocated = t.Condition(), spec.Colocated
		}
		if partition != "" && s.Colocated {
			return s, t.Errorf(tables.ErrInvalid, "it is not partitioned: select its records by a condition instead")
		}
		if partition == "" || spec.Colocated {
			continue
		}
		value, err := spec.Key[0].Element(partition)
		if err != nil {
			return s, t.Errorf(tables.ErrInvalid, "the partition: %w", err)
		}
		if s.Prefix != nil && string(s.Prefix) != string(tuple.MustPack(value)) {
			return s, fmt.Errorf("%w: the tables in %s have partitions of different types; give the partition as a tuple", tables.ErrInvalid, keyspace)
		}
		s.Prefix = tuple.MustPack(value)
	}
	if partition != "" && s.Prefix == nil {
		return s, fmt.Errorf("%w: the keyspace %s has no partitioned table, so the type of the partition is unknown; "+
			"create the table first, or give the partition as a tuple", tables.ErrInvalid, keyspace)
	}
	return s, nil
}

// Reader returns a txn.Reader that makes each read with some options. Unlike DB.View, it asks only the ranges that it reads.
func Reader(ctx context.Context, db *client.DB, opts ...client.ReadOption) txn.Reader {
	return reader{ctx, db, opts[:len(opts):len(opts)]}
}

type reader struct {
	ctx  context.Context
	db   *client.DB
	opts []client.ReadOption
}

func (r reader) Get(keyspace string, key []byte) ([]byte, bool, error) {
	item, err := r.db.Keyspace(keyspace).Get(r.ctx, key, r.opts...)
	if errors.Is(err, client.ErrNotFound) {
		return nil, false, nil
	}
	return item.Value, err == nil, err
}

func (r reader) GetMany(keys ...txn.Key) (values [][]byte, err error) {
	values = make([][]byte, len(keys))
	return values, parallel.Limited(r.ctx, len(keys), batchRecords, func(_ context.Context, i int) (err error) {
		values[i], _, err = r.Get(keys[i].Keyspace, keys[i].Key)
		return err
	})
}

func (r reader) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	ks, opts := r.db.Keyspace(keyspace), append(r.opts, client.Limit(s.Limit))
	if s.Reverse {
		opts = append(opts, client.Reverse())
	}
	return func(yield func(txn.Record, error) bool) {
		for item, err := range ks.Scan(r.ctx, ks.Span(s.Start, s.End), opts...) {
			if !yield(txn.Record{Key: item.Key, Value: item.Value}, err) {
				return
			}
		}
	}
}
