package tableclient

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/nullparam"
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
	if strings.TrimSpace(d.Where) == "" {
		return span, "", d.Table.Errorf(tables.ErrInvalid, "the condition is empty; write true to delete all records")
	}
	where, err = d.Params.Bind(d.Where)
	spec, absent := Describe(ctx, d.DB, d.Table)
	if err := cmp.Or(err, nullparam.Check(where), absent); err != nil {
		return span, "", err
	}
	if spec.Colocated && d.Prefix != nil {
		return span, "", d.Table.Errorf(tables.ErrInvalid, "it has no partitions; select the records by the condition alone")
	}
	const refused = "nothing was deleted, because the condition may be wrong: "
	span = d.keyspace().Prefix(d.Prefix)
	where = Scope{Where: d.Table.Condition()}.And(where)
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
		declared := slices.ContainsFunc(spec.Fields(), func(f tables.Field) bool { return f.Name == field })
		if declared || regexp.MustCompile(`\bvalue\.`+regexp.QuoteMeta(field)+`($|[^\w\pL])`).MatchString(d.Where) {
			continue // the user means a field that may be absent
		}
		if !strings.ContainsAny(field, ".[") { // only a nested field is reported as an expression
			field = fmt.Sprintf("value[%q]", field)
		}
		if found, err := d.find(ctx, span, Scope{Where: d.Table.Condition()}.And(field+" != null"), 1); found == nil {
			const unknown = refused + "no record has a field %s; if it is optional, write value.%[1]s"
			return span, "", cmp.Or(err, d.Table.Errorf(tables.ErrInvalid, unknown, r.Missing[i].Field))
		}
	}
	return span, where, err
}

// Run calls Check, deletes the records in many transactions, and calls deleted with the number in each. It ends at the last
// key that matches when it begins, so that it does not follow a writer forever.
func (d Deletion) Run(ctx context.Context, deleted func(int64)) error {
	span, where, err := d.Check(ctx)
	if err != nil {
		return err
	}
	last, err := d.DB.Query(ctx, span, client.Query{Where: where, Aggregates: []string{"max(key)"}})
	if err != nil || last.Matched == 0 {
		return err
	}
	var pace tables.Pace
	for start, end := d.Prefix, keys.Next(fmt.Appendf(nil, "%s", last.Rows[0][0])); !bytes.Equal(start, end); {
		round, err := d.find(ctx, d.keyspace().Span(start, end), where, roundBytes)
		if round == nil {
			return err
		}
		for start = keys.Next(round[len(round)-1].Key); len(round) > 0; {
			var n int64
			passed, err := pace.Run(ctx, Runner(d.DB), func(b tables.Batch) (int, error) { return d.remove(ctx, b, round, where, &n) })
			if err != nil {
				return err
			}
			round = round[passed:]
			deleted(n)
		}
	}
	return nil
}

// remove deletes those of some selected records that still match, until the batch is full. It returns how many records it has
// passed, and sets n to how many of them it has deleted.
func (d Deletion) remove(ctx context.Context, b tables.Batch, records []txn.Record, where string, n *int64) (passed int, _ error) {
	records = records[:min(b.Limit, len(records))]
	*n = 0
	wanted := make([]txn.Key, len(records))
	for i, r := range records {
		wanted[i] = txn.Key{Keyspace: d.keyspace().Name(), Key: r.Key}
	}
	values, err := b.Tx.GetMany(wanted...)
	for err = cmp.Or(err, d.Table.PrefetchCopies(b.Tx, wanted)); err == nil && passed < len(records) && !b.Full(); passed++ {
		selected := records[passed : passed+1]
		value := values[passed]
		if value != nil && !bytes.Equal(value, selected[0].Value) { // if it changes once more, the commit fails
			selected, err = d.find(ctx, d.only(selected[0].Key), where, 1)
		}
		if selected != nil && value != nil && bytes.Equal(value, selected[0].Value) {
			*n = *n + 1
			err = d.Table.Delete(prefetched{b.Tx, b.Tx.(txn.Writer)}, d.Table.KeyAt(selected[0].Key))
		}
	}
	return passed, err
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
