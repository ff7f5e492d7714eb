package tableclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/internal/text/jsonlimit"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Write runs operations as one transaction, under the idempotency key of ctx if it has one. The first must write a record
// of a table. If that is partitioned, the leaseholder of the record runs them, so those within one partition need one
// round trip and one log entry. After a *txops.Refusal nothing is written.
func Write(ctx context.Context, db *client.DB, ops ...txops.Op) (results []json.RawMessage, _ error) {
	t, err := tables.Open(ops[0].Table)
	if err != nil {
		return nil, txops.Refuse(err)
	}
	describe := func(t *tables.Table) (tables.Spec, error) { return stored(ctx, db, t) }
	home, err := ops[0].Home(describe)
	if err != nil {
		return nil, err
	}
	home = near(ctx, t, home)
	if !t.Partitioned() {
		results, err = transact(ctx, db.Keyspace(home.Keyspace).Key(home.Key), func(tx txn.Tx) ([]json.RawMessage, error) {
			return txops.DoAll(tx, ops)
		})
	} else if results, err = do(ctx, db, home, ops); errors.As(err, new(*client.DeniedError)) {
		// The home may follow from an earlier definition, and only a read corrects that guess.
		if _, failed := describe(t); failed == nil {
			if actual, failed := ops[0].Home(describe); failed == nil && !bytes.Equal(near(ctx, t, actual).Key, home.Key) {
				results, err = do(ctx, db, near(ctx, t, actual), ops)
			}
		}
	}
	return results, txops.Refuse(Explain(t, err))
}

// near moves a home to the record of a table that is probably colocated, unless the write has an outcome to keep there.
func near(ctx context.Context, t *tables.Table, home txn.Key) txn.Key {
	if guess, _ := t.Guess(); guess.Colocated && idempotency.From(ctx) == nil {
		home.Key = t.Prefix(guess, tuple.MustPack(t.KeyAt(home.Key)...))
	}
	return home
}

// transact is do in the client, which works at any cluster version.
func transact(ctx context.Context, home client.Key, f func(txn.Tx) ([]json.RawMessage, error)) ([]json.RawMessage, error) {
	type outcome struct {
		Results []json.RawMessage
		Refusal *txops.Refusal
	}
	o, _, err := client.TransactOnce(ctx, home, func(tx *client.Tx) (o outcome, err error) {
		o.Results, err = f(tx.Portable())
		return o, err
	})
	if r, ok := errors.AsType[*txops.Refusal](txops.Refuse(err)); ok && r.Final() {
		// The run's writes are discarded, so it takes another commit to keep a delayed copy from succeeding (rule B8).
		o, _, err = client.TransactOnce(ctx, home, func(*client.Tx) (outcome, error) { return outcome{Refusal: r}, nil })
	}
	if o.Refusal != nil {
		return nil, o.Refusal
	}
	return o.Results, err
}

// WriteRecords is Write for an operation on each record of a text, which has JSON objects or arrays of them.
func WriteRecords(ctx context.Context, db *client.DB, op txops.Op, text []byte) error {
	var ops []txops.Op
	for decoder := json.NewDecoder(bytes.NewReader(text)); ; {
		records := make([]json.RawMessage, 1)
		err := decoder.Decode(&records[0])
		if err == io.EOF {
			break
		}
		tooMany := jsonlimit.Longer(records[0], txops.MaxOps)
		if err == nil && !tooMany && records[0][0] == '[' {
			array := records[0]
			records = nil
			err = json.Unmarshal(array, &records)
		}
		if err != nil {
			return invalid("record %d is not valid JSON: %v", len(ops)+1, err)
		}
		if tooMany || len(ops)+len(records) > txops.MaxOps {
			return invalid("one transaction can write up to %d records; use locus table import for more", txops.MaxOps)
		}
		for _, op.Record = range records {
			ops = append(ops, op)
		}
	}
	if len(ops) == 0 {
		return invalid("there is no record")
	}
	_, err := Write(ctx, db, ops...)
	if r, ok := err.(*txops.Refusal); ok && len(ops) > 1 {
		r.Message = fmt.Sprintf("record %d: %s", r.Position+1, r.Message)
	}
	return err
}

// WriteKey is Write for an operation on the record with a key, and returns its result.
func WriteKey(ctx context.Context, db *client.DB, op txops.Op, key []any) (json.RawMessage, error) {
	for _, value := range key {
		raw, err := exactjson.Marshal(value)
		if err != nil {
			return nil, invalid("the key: %v", err)
		}
		op.Key = append(op.Key, raw)
	}
	results, err := Write(ctx, db, op)
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// Insert adds rows in one transaction, and returns the errors of package tables. REQUIRES: t has a tables.Mapping.
func Insert(ctx context.Context, db *client.DB, t *tables.Table, rows []*tables.Row) error {
	if len(rows) == 0 {
		return nil
	}
	key, err := t.KeyOfRow(t.Declared(), rows[0])
	if err != nil {
		return err
	}
	home := txn.Key{Keyspace: t.Keyspaces()[0], Key: key}
	inClient := func() error {
		_, err := transact(ctx, db.Keyspace(home.Keyspace).Key(key), func(tx txn.Tx) (_ []json.RawMessage, err error) {
			for i := 0; err == nil && i < len(rows); i++ {
				err = t.Insert(tx, rows[i])
			}
			return nil, err
		})
		return asDuplicate(t, err)
	}
	if !t.Partitioned() || len(t.Declared().Opaque) > 0 || len(rows) > txops.MaxOps { // a node cannot read opaque fields
		return inClient()
	}
	ops := make([]txops.Op, len(rows))
	for i, row := range rows {
		ops[i] = (txops.Op{Op: "table.insert", Table: t.Name(), Record: row.JSON})
		if t.TTL() != 0 {
			ops[i].TTL = t.TTL().String()
		}
	}
	tried := near(ctx, t, home)
	_, err = do(ctx, db, tried, ops)
	if errors.As(err, new(*client.DeniedError)) && !bytes.Equal(tried.Key, home.Key) { // the table may have got partitions
		t.Forget()
		_, err = do(ctx, db, home, ops)
	}
	if r, ok := errors.AsType[*txops.Refusal](err); ok && r.Code == txops.CodeInvalid && idempotency.From(ctx) == nil {
		return inClient() // only the Go type knows that a key field which its JSON omits is zero
	}
	return asDuplicate(t, err)
}

// asDuplicate turns the refusal of a duplicate into a *tables.DuplicateError. It returns other errors unchanged.
func asDuplicate(t *tables.Table, err error) error {
	if r, ok := errors.AsType[*txops.Refusal](err); ok && r.Code == txops.CodeDuplicate {
		d := &tables.DuplicateError{Table: t.Name(), Index: r.Index}
		d.Values, _ = tuple.Parse(r.Values)
		d.Key, _ = tuple.Parse(r.Key)
		d.Existing, _ = tuple.Parse(r.Existing)
		return d
	}
	return err
}

func invalid(format string, args ...any) error {
	return &txops.Refusal{Code: txops.CodeInvalid, Message: fmt.Sprintf(format, args...)}
}
