package queryplan

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// A query with an order and a limit need not read all the records that its condition selects. If an index or the
// primary key already has that order, the planner reads it from one end and stops once it has found enough rows. Such a
// path is called ordered. The ranges still filter and sort the records that it selects.

// maxOrdered bounds both the number of rows that an ordered path looks for, and the number of other records that it
// may read before it gives up.
const maxOrdered = 2000

// inOrder returns p as an ordered path if its entries are sorted by the leading columns of the query's order. It
// returns the zero path if they are not, or if the condition fixes the values of all those columns, so that their order
// says nothing. key has the fields of the table's primary key.
//
// For example, the condition a == 1 makes an index on (a, b) an ordered path for an order by b, or by a and b.
func (s *source) inOrder(p path, key []tables.Field) (result path) {
	if s.top == nil || s.top.Rows > maxOrdered {
		return result
	}

	// The entries of an index are sorted by its fields, and then by the primary key.
	sortedBy := slices.Concat(p.Fields, key)
	// A field is settled if it has the same value in all records that tie on the columns so far. At first, those are
	// the fields that the condition fixes.
	settled := slices.Clone(p.Fields[:p.fixed])

	// Extend the result by one column at a time, until the entries are not sorted by the next one.
	for i, column := range s.top.Order {
		// A column stands for one field, or for all fields of the primary key.
		fields := key
		if column != columns.WholeKey() {
			at := slices.IndexFunc(sortedBy, func(f tables.Field) bool {
				return columnOf(f) == column && s.types[f.Name] == f.Type
			})
			// A query rounds a float32 twice and an index only once, so their orders can differ.
			if at < 0 || sortedBy[at].Type == "float32" {
				return result
			}
			fields = sortedBy[at : at+1]
		}

		// Each of these fields must be settled already, or be the next one by which the entries are sorted. The first
		// field that is not settled chooses the direction of the read, and the later ones must agree with it.
		descending := !s.top.Ascending[i]
		for _, f := range fields {
			if slices.Contains(settled, f) {
				continue
			}
			next := slices.IndexFunc(sortedBy, func(f tables.Field) bool { return !slices.Contains(settled, f) })
			changesDirection := len(settled) > p.fixed && p.reverse != descending
			if f != sortedBy[next] || changesDirection {
				return result
			}
			settled = append(settled, f)
			p.reverse = descending
		}

		p.ordered = i + 1
		if len(settled) > p.fixed { // at least one of the columns is not fixed
			result = p
		}
	}
	return result
}

// keysOf yields the keys of the records that q selects, where q is the query for one match of p. If p is ordered, it
// stops as soon as no later record can be among the query's rows, and fails if that takes too many records. An error
// ends the sequence.
//
// A null sorts last in a query, but first or as zero in an index. So a record with a null in one of the ordered columns
// is yielded, but does not count as a row: only after a record without nulls is it certain that no later entry sorts
// before it. The records that tie with the last row are yielded too, because the query orders them by further columns.
func (s *source) keysOf(ctx context.Context, p path, q tables.Query) iter.Seq2[[]byte, error] {
	q.Reverse = p.reverse
	if p.ordered == 0 {
		return s.table.Keys(tableclient.Reader(ctx, s.db, s.at, client.KeysOnly()), q)
	}

	return func(yield func([]byte, error) bool) {
		missing := int(s.top.Rows) // how many rows are still to be found
		spare := p.spare           // how many more records may be read that do not count as rows
		var lastRank []byte        // the sort key of the last row that was found

		// If all records count, one page is enough: it has the rows, and one more record to rule out a tie.
		q.Limit = missing + 1
		for {
			records, next, err := s.table.Step(tableclient.Reader(ctx, s.db, s.at), q)
			if err != nil {
				yield(nil, err)
				return
			}

			for _, record := range records {
				key := s.table.Prefix(s.spec, tuple.MustPack(record.Key()...))
				// If one of the ordered columns is null, rank is nil and selected is false.
				rank, selected := s.top.Rank(key, record.JSON, p.ordered)
				pastLastRow := missing == 0 && rank != nil && !bytes.Equal(rank, lastRank)
				if pastLastRow || !yield(key, nil) {
					return
				}

				if selected && missing > 0 && s.span.Contains(s.layout.Encode(key)) {
					missing--
					lastRank = rank
				} else {
					spare--
				}
			}

			if next == "" {
				return
			}
			if spare < 0 {
				yield(nil, errors.New("it gives the order, but its first records do not decide the result"))
				return
			}
			q.Cursor = next
			q.Limit = min(2*q.Limit, maxOrdered)
		}
	}
}
