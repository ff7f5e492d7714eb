package tableclient

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/nullparam"
	"github.com/locuskv/locus/internal/protocol/wherecheck"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// roundBytes bounds the records that a deletion takes from one query, so that no query needs its snapshot for long.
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

// Check returns the span and the condition of the query that selects the records to delete. It refuses a condition that
// the query warns about, because a mistake such as a misspelled field can make the condition true of every record.
func (d Deletion) Check(ctx context.Context) (span client.Span, where string, err error) {
	if d.Params == nil { // so that a forgotten parameter is refused
		d.Params = client.Params{}
	}
	if strings.TrimSpace(d.Where) == "" {
		return span, "", d.Table.Errorf(tables.ErrInvalid, "the condition is empty; write true to delete all records")
	}

	// A mistake in the condition takes precedence over an error about the table.
	where, bindErr := d.Params.Bind(d.Where)
	spec, describeErr := Describe(ctx, d.DB, d.Table)
	if err := cmp.Or(bindErr, nullparam.Check(where), describeErr); err != nil {
		return span, "", err
	}
	if spec.Colocated && d.Prefix != nil {
		return span, "", d.Table.Errorf(tables.ErrInvalid,
			"it has no partitions; select the records by the condition alone")
	}

	// Run the query once, and refuse the condition if it cannot be evaluated for some record.
	span = d.keyspace().Prefix(d.Prefix)
	inTable := Scope{Where: d.Table.Condition()}
	condition := wherecheck.Condition{Where: where, Types: map[string]string{}, Exists: Exists(ctx, d.DB, span, inTable)}
	where = inTable.And(where)
	all, err := d.DB.Query(ctx, span, client.Query{Where: where})
	if err != nil {
		return span, "", err
	}
	if len(all.Skipped) > 0 {
		return span, "", d.Table.Errorf(tables.ErrInvalid, wherecheck.Refused+"%s", all.Skipped[0].Reason)
	}

	// The hints of that query about fields depend on the index that it has used, and on other tables in the keyspace.
	// So repeat the query on one matching record, which shows the fields of the condition that this record lacks.
	sameSnapshot := client.AtTimestamp(all.Timestamp)
	first, err := d.find(ctx, span, where, 1, sameSnapshot)
	if first == nil && err == nil { // a misspelled field may be why nothing matches
		first, err = d.find(ctx, span, inTable.Where, 1, sameSnapshot)
	}
	if first == nil { // find has failed, or the table is empty
		return span, where, err
	}
	sample, err := d.DB.Query(ctx, d.only(first[0].Key), client.Query{Where: where}, sameSnapshot)
	if err != nil {
		return span, where, err
	}

	for _, f := range spec.TypedFields() {
		condition.Types[f.Name] = f.Type
	}
	for _, c := range spec.Schema {
		condition.Types[c.Name] = c.Type
	}
	refusal, err := condition.Check(MissingOf(sample), slices.Concat(all.Notes, sample.Notes))
	if refusal != "" {
		err = d.Table.Errorf(tables.ErrInvalid, "%s", refusal)
	}
	return span, where, err
}

// Exists returns a wherecheck.Condition.Exists for the records of a span that a scope selects.
func Exists(ctx context.Context, db *client.DB, span client.Span, s Scope) func(where string) (bool, error) {
	return func(where string) (bool, error) {
		for _, err := range db.Select(ctx, span, client.Query{Where: s.And(where), Select: []string{"key"}}) {
			return err == nil, err
		}
		return false, nil
	}
}

// MissingOf returns the fields that a query has not found, for wherecheck.Condition.Check.
func MissingOf(r *client.QueryResult) []api.QueryMissing {
	return lists.Map(r.Missing, func(m client.MissingField) api.QueryMissing { return api.QueryMissing(m) })
}

// Run calls Check, and deletes the records in many transactions. After each, it calls deleted with the number of
// records deleted. It stops at the last key that matches when it begins, so that it does not follow a writer forever.
func (d Deletion) Run(ctx context.Context, deleted func(int64)) error {
	span, where, err := d.Check(ctx)
	if err != nil {
		return err
	}
	last, err := d.DB.Query(ctx, span, client.Query{Where: where, Aggregates: []string{"max(key)"}})
	if err != nil || last.Matched == 0 {
		return err
	}
	start, end := d.Prefix, keys.Next(fmt.Appendf(nil, "%s", last.Rows[0][0]))

	// Each round selects some records with one query, and deletes them in batches.
	var pace tables.Pace
	for !bytes.Equal(start, end) {
		round, err := d.find(ctx, d.keyspace().Span(start, end), where, roundBytes)
		if round == nil { // find has failed, or nothing more matches
			return err
		}
		start = keys.Next(round[len(round)-1].Key)

		for len(round) > 0 {
			var removed int64
			passed, err := pace.Run(ctx, Runner(d.DB), func(b tables.Batch) (int, error) {
				return d.remove(ctx, b, round, where, &removed)
			})
			if err != nil {
				return err
			}
			round = round[passed:]
			deleted(removed)
		}
	}
	return nil
}

// remove goes through records that a query has selected until the batch is full, and deletes those that still match. It
// returns how many records it has passed, and sets removed to how many of them it has deleted.
func (d Deletion) remove(
	ctx context.Context, b tables.Batch, records []txn.Record, where string, removed *int64,
) (passed int, _ error) {
	records = records[:min(b.Limit, len(records))]
	*removed = 0

	wanted := make([]txn.Key, len(records))
	for i, r := range records {
		wanted[i] = txn.Key{Keyspace: d.keyspace().Name(), Key: r.Key}
	}
	values, getErr := b.Tx.GetMany(wanted...)
	prefetchErr := d.Table.PrefetchCopies(b.Tx, wanted)
	err := cmp.Or(getErr, prefetchErr)

	for ; err == nil && passed < len(records) && !b.Full(); passed++ {
		current := values[passed]
		if current == nil { // the record is gone already
			continue
		}

		// If the record has changed since the query, evaluate the condition again. If it changes once more, the commit
		// fails.
		selected := records[passed : passed+1]
		if !bytes.Equal(current, selected[0].Value) {
			selected, err = d.find(ctx, d.only(selected[0].Key), where, 1)
		}
		if selected != nil && bytes.Equal(current, selected[0].Value) {
			*removed++
			err = d.Table.Delete(prefetched{b.Tx, b.Tx.(txn.Writer)}, d.Table.KeyAt(selected[0].Key))
		}
	}
	return passed, err
}

// find returns the first records in a span that a condition selects, in key order. It stops once they have size bytes,
// so a size of 1 asks for one record. The result is nil after an error.
func (d Deletion) find(
	ctx context.Context, span client.Span, where string, size int, opts ...client.RunOption,
) (found []txn.Record, _ error) {
	for row, err := range d.DB.Select(ctx, span, client.Query{Where: where}, append(opts, client.KeyOrder())...) {
		if err != nil {
			return nil, err
		}
		// The key and the value in a row are each a string or a []byte.
		r := txn.Record{Key: fmt.Appendf(nil, "%s", row[0]), Value: fmt.Appendf(nil, "%s", row[1])}
		found = append(found, r)
		size -= len(r.Key) + len(r.Value)
		if size <= 0 {
			break
		}
	}
	return found, nil
}

func (d Deletion) keyspace() *client.Keyspace  { return d.DB.Keyspace(d.Table.Keyspaces()[0]) }
func (d Deletion) only(key []byte) client.Span { return d.keyspace().Span(key, keys.Next(key)) }
