package httpdoor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

// typedOp is an operation of a transaction on a table, a queue or a lock.
type typedOp struct {
	txops.Op
	path string // in the body, such as then[2]
}

// refusedOp is the refusal of a step, which fails the whole transaction.
type refusedOp struct {
	Refusal *txops.Refusal `json:"refusal"`
	Path    string         `json:"path"`
}

func (e *refusedOp) Error() string { return e.Path + ": " + e.Refusal.Message }
func (e *refusedOp) Unwrap() error { return e.Refusal }

// typedOpOf takes the remaining fields of an object, as the arguments of op.
func typedOpOf(o *object, op txops.Op) *typedOp {
	refuseAbsentValues(o)
	t := &typedOp{op, o.path}
	text, _ := txops.Marshal(o.fields) // they are valid JSON
	clear(o.fields)
	err := txops.Parse(text, &t.Op)
	if err == nil && t.Op.Op != op.Op {
		o.fail("the field op is not allowed here")
	} else if err == nil {
		err = t.Check()
	}
	o.refuse(t.locate(err))
	return t
}

// refuseAbsentValues refuses the values that txops takes for a missing field, with which an operation would select
// other records than were meant. txops itself must accept them, because the modules of Go apps send every field.
func refuseAbsentValues(o *object) {
	for _, name := range strings.Fields("index equal from after through before limit") {
		if string(o.fields[name]) == "null" {
			o.must(name, "left out, or a value other than null")
		}
	}
	if string(o.fields["limit"]) == "0" {
		o.must("limit", "at least 1")
	}
}

// locate adds the operation's path to a refusal.
func (t *typedOp) locate(err error) error {
	if r, ok := errors.AsType[*txops.Refusal](err); ok {
		return &refusedOp{r, t.path}
	}
	return err
}

func (t *typedOp) run(tx txn.Tx, read *reads) ([]byte, error) {
	layouts, _ := tx.(queuefmt.Layouts) // a view has none, and no operations on queues
	// The wrapper hides the undo log. A client's dry runs leave out its earlier reads, so no result may depend on them.
	result, err := t.Run(struct {
		fulltx.Tx
		queuefmt.Layouts
	}{tx.(fulltx.Tx), layouts})
	if err != nil {
		return nil, t.locate(err)
	}
	return result, read.count(client.Item{Value: result})
}

// loneGet returns the result of a transaction that is a single table.get, for which a linearizable read is enough. It
// returns nil if the transaction has to run, if only to report an error.
func (t transaction) loneGet(ctx context.Context, db *client.DB) []byte {
	if len(t.conditions) > 0 || len(t.then) != 1 || t.then[0].op != "table.get" || t.then[0].expect != "" {
		return nil
	}
	op := t.then[0].typed
	table, err := tables.Open(op.Table)
	if err != nil {
		return nil
	}

	key := lists.Map(op.Key, func(value json.RawMessage) any { return value })
	row, err := tableclient.Get(ctx, db, 0, table, op.Index, key)
	switch {
	case err == nil:
		return row.JSON
	case errors.Is(err, tables.ErrNotFound):
		return []byte("null")
	}
	return nil
}

// home returns the key with which the outcome of an Idempotency-Key is kept.
func (t *typedOp) home(ctx context.Context, db *client.DB) (client.Key, error) {
	key, err := t.Home(func(table *tables.Table) (tables.Spec, error) { return tableclient.Describe(ctx, db, table) })
	if err == nil && t.Queue != "" { // the queue may be an app's
		keys, failed := inventory.QueueKeys(ctx, db.Keyspace(key.Keyspace), t.Queue)
		key.Key, err = keys.Opened(), failed
	}
	return db.Keyspace(key.Keyspace).Key(key.Key), t.locate(err)
}

// recordTestOf takes what a condition asks of a table's record. No comparison holds for a missing field, or one of
// another type.
func recordTestOf(o *object) check {
	exists, byExistence := o.flag("exists")
	field, byField := o.text("field")
	want := o.take("equals")
	holds, compares := comparisonOf(o)
	if byExistence == byField || compares && !byField || byField != (want != nil) {
		o.fail("a condition on a table must have either exists, or field and equals")
	} else if byField && strings.ContainsAny(string(want[:1]), "[{n") {
		o.must("equals", "a string, a number, true or false")
	}
	get := typedOpOf(o, txops.Op{Op: "table.get"})
	return func(_ context.Context, tx *client.Tx, read *reads) (bool, error) {
		record, err := get.run(tx.Portable(), read)
		if found := string(record) != "null"; err != nil || byExistence || !found {
			return byExistence && exists == found, err
		}
		row, err := get.Row(tx.Portable())
		if err != nil {
			return false, err
		}
		if order, declared := row.Compare(field, want); declared {
			return holds[1+order], nil
		}
		for name := range strings.SplitSeq(field, ".") {
			var fields map[string]json.RawMessage
			_ = json.Unmarshal(record, &fields) // only an object has any
			record = fields[name]
		}
		order, comparable := compareScalars(record, want)
		return comparable && holds[1+order], nil
	}
}

// compareScalars compares two JSON values, if both are strings, numbers or booleans. Integers are compared exactly.
func compareScalars(a, b json.RawMessage) (order int, comparable bool) {
	var x, y any
	if json.Unmarshal(a, &x) != nil || json.Unmarshal(b, &y) != nil || reflect.TypeOf(x) != reflect.TypeOf(y) {
		return 0, false
	}
	switch x := x.(type) {
	case string:
		return strings.Compare(x, y.(string)), true
	case float64:
		m, whole := new(big.Int).SetString(string(a), 10)
		if n, both := new(big.Int).SetString(string(b), 10); whole && both {
			return m.Cmp(n), true
		}
		return cmp.Compare(x, y.(float64)), true
	}
	return bytes.Compare(a, b), true // false sorts before true
}
