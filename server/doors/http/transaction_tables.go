package httpdoor

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/tableclient"
	"github.com/locuskv/locus/internal/tables"
	"github.com/locuskv/locus/internal/txops"
)

// typedOp is an operation of a transaction on a table, a queue or a lock.
type typedOp struct {
	txops.Op
	path string // in the body, such as then[2]
}

// refusedOp is the refusal of a typedOp, which fails the whole transaction.
type refusedOp struct {
	Refusal *txops.Refusal `json:"refusal"`
	Path    string         `json:"path"`
}

func (e *refusedOp) Error() string { return e.Path + ": " + e.Refusal.Message }
func (e *refusedOp) Unwrap() error { return e.Refusal }

// typedOpOf takes the remaining fields of an object, as the arguments of op.
func typedOpOf(o *object, op txops.Op) *typedOp {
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

// locate adds the operation's path to a refusal.
func (t *typedOp) locate(err error) error {
	if r, ok := errors.AsType[*txops.Refusal](err); ok {
		return &refusedOp{r, t.path}
	}
	return err
}

func (t *typedOp) run(tx *client.Tx, read *reads) ([]byte, error) {
	result, err := t.Run(tx.Portable())
	if err != nil {
		return nil, t.locate(err)
	}
	return result, read.count(client.Item{Value: result})
}

// home returns the key with which the outcome of an Idempotency-Key is kept.
func (t *typedOp) home(ctx context.Context, db *client.DB) (client.Key, error) {
	key, err := t.Home(func(table *tables.Table) (tables.Spec, error) { return tableclient.Describe(ctx, db, table) })
	return db.Keyspace(key.Keyspace).Key(key.Key), t.locate(err)
}

// recordTestOf takes what a condition asks of a table's record. No field of a missing record equals anything.
func recordTestOf(o *object) check {
	exists, byExistence := o.flag("exists")
	field, byField := o.text("field")
	want := o.take("equals")
	if byExistence == byField || byField != (want != nil) {
		o.fail("a condition on a table must have either exists, or field and equals")
	} else if byField && strings.ContainsAny(string(want[:1]), "[{n") {
		o.must("equals", "a string, a number, true or false")
	}
	get := typedOpOf(o, txops.Op{Op: "table.get"})
	return func(_ context.Context, tx *client.Tx, read *reads) (bool, error) {
		record, err := get.run(tx, read)
		var fields map[string]json.RawMessage
		if err == nil {
			err = json.Unmarshal(record, &fields)
		}
		return byExistence && exists == (fields != nil) || byField && sameScalar(fields[field], want), err
	}
}

// sameScalar compares two JSON values that are not arrays or objects. Two integers are compared exactly.
func sameScalar(a, b json.RawMessage) bool {
	var x, y any
	if json.Unmarshal(a, &x) != nil || json.Unmarshal(b, &y) != nil {
		return false
	}
	if _, number := y.(float64); number && !strings.ContainsAny(string(a)+string(b), ".eE") {
		return string(a) == string(b)
	}
	return x == y // it cannot panic, because y is a scalar
}
