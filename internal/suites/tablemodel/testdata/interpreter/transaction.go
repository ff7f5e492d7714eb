package interpreter

import (
	"encoding/json"
	"iter"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

// In returns the path of a program that links package tables, and so reads and writes the keys of a table itself.
// The steps may write only if r is a txn.Tx.
func In(r txn.Reader) Path {
	tx, ok := r.(txn.Tx)
	if !ok {
		tx = readOnly{Reader: r}
	}

	do := func(o Op) (any, error) {
		var parsed txops.Op
		if err := txops.Parse(o.JSON(), &parsed); err != nil {
			return nil, err
		}
		result, err := parsed.Run(tx)
		return result, Refused(err)
	}
	scan := func(o Op) iter.Seq2[json.RawMessage, error] {
		return func(yield func(json.RawMessage, error) bool) {
			table, _ := tables.Open(o.Table)
			for row, err := range table.Scan(r, o.Query()) {
				if err != nil {
					yield(nil, Refused(err))
					return
				}
				if !yield(row.JSON, nil) {
					return
				}
			}
		}
	}
	return Path{Do: do, Scan: scan}
}

// readOnly panics at a write.
type readOnly struct {
	txn.Reader
	writer
}

type writer interface {
	GetForUpdate(keyspace string, key []byte) ([]byte, bool, error)
	Put(keyspace string, key, value []byte) error
	Add(keyspace string, key []byte, n int64) error
	Delete(keyspace string, key []byte) error
}

// Query converts the selection.
func (s Selection) Query() tables.Query {
	return tables.Query{
		Index: s.Index, Equal: Values(s.Equal),
		From: Value(s.From), After: Value(s.After), Through: Value(s.Through), Before: Value(s.Before),
		Reverse: s.Reverse, Limit: s.Limit, Offset: s.Offset, Cursor: s.Cursor,
	}
}

// Refused turns an error of a table into a *Refusal, and returns other errors unchanged.
func Refused(err error) error {
	if r, ok := txops.Refuse(err).(*txops.Refusal); ok {
		return &Refusal{Code: r.Code, Message: r.Message, Index: r.Index}
	}
	return err
}
