// Command app is an app in Go. The test replaces its table with that of each seed.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"strings"

	"github.com/locuskv/locus/internal/suites/tablemodel/testdata/interpreter"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/app"
	"github.com/locuskv/locus/udf/guest/bare"
)

type record = json.RawMessage

var (
	// Put takes the names of the key's fields from this definition. Nothing depends on their types.
	rows = app.NewTable[record]("rows", app.Definition{Key: []string{"k:string", "id:integer"}})
	far  = app.NewCounter("far")
)

func init() {
	declare("", app.Options{}, func(r txn.Reader) error {
		_, _, err := r.Get("", tuple.MustPack("far"))
		return err
	})
	for kind := range strings.FieldsSeq("string integer float64 float32 bool time uuid bytes") {
		confined := app.Options{Partition: "partition:" + kind, Shared: []string{"far"}}
		declare("_"+kind, confined, func(r txn.Reader) error {
			_, err := far.Get(r)
			return err
		})
	}
}

// declare declares a procedure and a view.
func declare(suffix string, o app.Options, detour func(txn.Reader) error) {
	read := func(_ context.Context, r txn.Reader, s interpreter.Step) (interpreter.Outcome, error) {
		if s.Detour {
			if err := detour(r); err != nil {
				return interpreter.Outcome{}, err
			}
		}
		return pathOf(r).Run(s)
	}
	write := func(ctx context.Context, tx txn.Tx, s interpreter.Step) (interpreter.Outcome, error) {
		return read(ctx, tx, s)
	}
	app.View("read"+suffix, o, read)
	app.Procedure("write"+suffix, o, write)
}

// The SDK of a release may lack these methods.
type (
	scanner interface {
		Scan(txn.Reader, app.Query) iter.Seq2[record, error]
	}
	replacer interface {
		ReplaceFields(txn.Tx, map[string]any, ...any) (record, error)
	}
)

func pathOf(r txn.Reader) interpreter.Path {
	path := interpreter.Path{Do: func(o interpreter.Op) (any, error) {
		result, err := do(r, o)
		return result, refused(err)
	}}
	if table, ok := any(rows).(scanner); ok {
		path.Scan = func(o interpreter.Op) iter.Seq2[record, error] {
			return func(yield func(record, error) bool) {
				for row, err := range table.Scan(r, queryOf(o)) {
					if !yield(row, refused(err)) {
						return
					}
				}
			}
		}
	}
	return path
}

func do(r txn.Reader, o interpreter.Op) (any, error) {
	tx, _ := r.(txn.Tx)
	key := interpreter.Values(o.Key)
	table, replaces := any(rows).(replacer)
	switch {
	case o.Op == "insert":
		return nil, rows.Insert(tx, o.Record)
	case o.Op == "put":
		return nil, rows.Put(tx, o.Record)
	case o.Op == "update":
		return rows.Update(tx, membersOf(o.Set), key...)
	case o.Op == "replace_fields" && replaces:
		return table.ReplaceFields(tx, membersOf(o.Set), key...)
	case o.Op == "delete":
		return rows.Delete(tx, key...)
	case o.Op == "list":
		return rows.List(r, queryOf(o))
	case o.Op == "count":
		return rows.Count(r, queryOf(o))
	case o.Op == "get" && o.Index == "":
		return rows.Get(r, key...)
	case o.Op == "get_many" && o.Index == "":
		var keys [][]any
		for _, key := range o.Keys {
			keys = append(keys, interpreter.Values(key))
		}
		return rows.GetMany(r, keys...)
	}

	// The SDK has no method for this operation.
	answer, isRefusal, err := bare.Do(o.JSON())
	if err != nil || !isRefusal {
		return record(answer), err
	}
	refusal := new(app.Refusal)
	return nil, errors.Join(json.Unmarshal(answer, refusal), refusal)
}

func queryOf(o interpreter.Op) app.Query {
	value := interpreter.Value
	return app.Query{
		Index: o.Index, Equal: interpreter.Values(o.Equal),
		From: value(o.From), After: value(o.After), Through: value(o.Through), Before: value(o.Before),
		Reverse: o.Reverse, Limit: o.Limit, Offset: o.Offset, Cursor: o.Cursor,
	}
}

func membersOf(object record) map[string]any {
	var members map[string]record
	_ = json.Unmarshal(object, &members) // the test has encoded an object
	converted := make(map[string]any)
	for name, value := range members {
		converted[name] = value
	}
	return converted
}

func refused(err error) error {
	if r, ok := errors.AsType[*app.Refusal](err); ok {
		return &interpreter.Refusal{Code: r.Code, Message: r.Message, Index: r.Index}
	}
	return err
}

func main() {}
