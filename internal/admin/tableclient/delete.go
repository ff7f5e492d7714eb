package tableclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// roundBytes is the size of the records that a deletion takes from one query, so that none needs a snapshot for long.
const roundBytes = 2 << 20

// Deletion deletes the records of a table for which a condition is true.
//
// Rule H9: A deleting transaction removes only values that a query has selected.
//
// Without it: a record is lost although a writer has just made the condition false.
//
// Tests: in internal/suites/compute, TestH9ADeletionSparesChangedRecords.
type Deletion struct {
	DB     *client.DB
	Table  *tables.Table
	Prefix []byte // of a partition; may be nil
	Where  string
	Params client.Params
}

// Check returns the span and the condition of a query for the records. It refuses a condition that the query warns of,
// because such a mistake can make it true of every record.
func (d Deletion) Check(ctx context.Context) (span client.Span, where string, err error) {
	if d.Params == nil { // so that a forgotten parameter is refused
		d.Params = client.Params{}
	}
	if where, err = d.Params.Bind(d.Where); strings.TrimSpace(d.Where) == "" {
		err = d.Table.Errorf(tables.ErrInvalid, "the condition is empty; write true to delete all records")
	}
	if _, absent := Describe(ctx, d.DB, d.Table); err != nil || absent != nil {
		return span, "", cmp.Or(err, absent)
	}
	const refused = "nothing was deleted, because the condition may be wrong: "
	span, where = d.keyspace().Prefix(d.Prefix), Scope{Where: d.Table.Condition()}.And(where)
	all, err := d.DB.Query(ctx, span, client.Query{Where: where})
	if err != nil {
		return span, "", err
	} else if len(all.Skipped) > 0 {
		return span, "", d.Table.Errorf(tables.ErrInvalid, refused+"%s", all.Skipped[0].Reason)
	}
	// Hints about fields depend on the index, and on other tables in the keyspace. So examine one match, and search for what it lacks.
	first, err := d.find(ctx, span, where, 1, client.AtTimestamp(all.Timestamp))
	if first == nil {
		return span, where, err
	}
	r, err := d.DB.Query(ctx, d.only(first[0].Key), client.Query{Where: where}, client.AtTimestamp(all.Timestamp))
	if err == nil && len(all.Notes)+len(r.Notes) > 0 {
		err = d.Table.Errorf(tables.ErrInvalid, refused+"%s", slices.Concat(all.Notes, r.Notes)[0])
	}
	for i := 0; err == nil && i < len(r.Missing); i++ {
		field := r.Missing[i].Field
		if !strings.ContainsAny(field, ".[") { // only a nested field is reported as an expression
			field = fmt.Sprintf("value[%q]", field)
		}
		if found, err := d.find(ctx, span, Scope{Where: d.Table.Condition()}.And(field+" != null"), 1); found == nil {
			return span, "", cmp.Or(err, d.Table.Errorf(tables.ErrInvalid, refused+"no record has a field %s", r.Missing[i].Field))
		}
	}
	return span, where, err
}

// Run calls Check, deletes the records in many transactions, and calls deleted with the number in each.
func (d Deletion) Run(ctx context.Context, deleted func(int64)) error {
	span, where, err := d.Check(ctx)
	for size := batchRecords; err == nil; {
		var round []txn.Record
		if round, err = d.find(ctx, span, where, roundBytes); round == nil {
			break
		}
		span = d.keyspace().Span(keys.Next(round[len(round)-1].Key), slices.Concat(d.Prefix, []byte{0xff}))
		for err == nil && len(round) > 0 {
			batch, n := round[:min(size, len(round))], int64(0)
			if n, err = d.remove(ctx, batch, where); err == nil {
				round = round[len(batch):]
				deleted(n)
			} else if errors.As(err, new(*client.LimitError)) && size > 1 {
				size, err = size/2, nil
			}
		}
	}
	return err
}

// remove deletes those of some selected records that still match, in one transaction.
func (d Deletion) remove(ctx context.Context, batch []txn.Record, where string) (n int64, _ error) {
	wanted := make([]txn.Key, len(batch))
	for i, r := range batch {
		wanted[i] = txn.Key{Keyspace: d.keyspace().Name(), Key: r.Key}
	}
	err := Runner(d.DB).Transact(ctx, func(tx txn.Tx) error {
		values, err := tx.GetMany(wanted...)
		n = 0
		for i := 0; err == nil && i < len(batch); i++ {
			selected := batch[i : i+1]
			if values[i] != nil && !bytes.Equal(values[i], batch[i].Value) { // if it changes once more, the commit fails
				selected, err = d.find(ctx, d.only(batch[i].Key), where, 1)
			}
			if selected != nil && values[i] != nil && bytes.Equal(values[i], selected[0].Value) {
				n, err = n+1, d.Table.Delete(prefetched{tx, tx.(txn.Writer)}, d.Table.KeyAt(batch[i].Key))
			}
		}
		return err
	})
	return n, err
}

// find returns the first records that a condition selects, until they have some bytes.
func (d Deletion) find(ctx context.Context, span client.Span, where string, size int, opts ...client.RunOption) (found []txn.Record, _ error) {
	for row, err := range d.DB.Select(ctx, span, client.Query{Where: where}, append(opts, client.KeyOrder())...) {
		if err != nil {
			return nil, err
		}
		r := txn.Record{Key: fmt.Appendf(nil, "%s", row[0]), Value: fmt.Appendf(nil, "%s", row[1])} // strings or bytes
		if found, size = append(found, r), size-len(r.Key)-len(r.Value); size <= 0 {
			break
		}
	}
	return found, nil
}

func (d Deletion) keyspace() *client.Keyspace  { return d.DB.Keyspace(d.Table.Keyspaces()[0]) }
func (d Deletion) only(key []byte) client.Span { return d.keyspace().Span(key, keys.Next(key)) }
