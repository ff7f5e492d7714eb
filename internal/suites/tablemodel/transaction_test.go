//go:build integration

package tablemodel

import (
	"errors"
	"iter"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

// transaction is the interpreter for the transactions of Go.
type transaction struct {
	tx     txn.Tx
	table  string
	failed error
}

func transact(tx txn.Tx, s step) ([]any, error) {
	t := &transaction{tx: tx, table: s.Table}
	results := convert(s.Ops, t.run)
	return results, t.failed
}

func (t *transaction) run(o op) any {
	result, err := t.try(o)
	if refusal, ok := txops.Refuse(err).(*txops.Refusal); ok {
		return refused(refusal.Code)
	}
	t.failed = errors.Join(t.failed, err)
	return result
}

func (t *transaction) try(o op) (any, error) {
	switch o.Op {
	case "scan":
		return t.scan(o)
	case "rewrite":
		return rewrite(o, t.run), nil
	}
	var parsed txops.Op
	if err := txops.Parse(o.onTable(t.table), &parsed); err != nil {
		return nil, err
	}
	return parsed.Run(t.tx)
}

func rewrite(o op, run func(op) any) any {
	r := row{"rewritten": true}
	for name, value := range decode[map[string]raw](encode(run(op{Op: "get", Key: o.Key}))) {
		r[name] = value
	}
	return len(r) > 1 && string(encode(run(op{Op: "put", Record: r}))) == "null"
}

func (t *transaction) scan(o op) (any, error) {
	table, err := tables.Open(t.table)
	check(err)
	s, given := o.Selection, func(value raw) any {
		if value == nil {
			return nil
		}
		return value
	}
	q := tables.Query{
		Index: s.Index, Equal: convert(s.Equal, given), Reverse: s.Reverse, Limit: o.Page, Offset: s.Offset,
		From: given(s.From), After: given(s.After), Through: given(s.Through), Before: given(s.Before),
	}
	rows, results := table.Scan(t.tx, q), []any{}
	if o.Page > 0 {
		rows = t.pages(table, q)
	}
	for r, err := range rows {
		if err != nil {
			return nil, err
		}
		results = append(results, raw(r.JSON))
		if len(o.Loop) > 0 {
			results, o.Loop = append(results, t.run(o.Loop[0])), o.Loop[1:]
		}
	}
	return results, nil
}

// pages follows cursors, as the guests in TypeScript, Rust and C do.
func (t *transaction) pages(table *tables.Table, q tables.Query) iter.Seq2[*tables.Row, error] {
	return func(yield func(*tables.Row, error) bool) {
		for more := true; more; {
			rows, next, err := table.List(t.tx, q)
			if err != nil {
				yield(nil, err)
			}
			for _, r := range rows {
				if !yield(r, nil) {
					return
				}
			}
			q.Cursor, more = next, next != ""
		}
	}
}
