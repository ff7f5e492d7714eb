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

// maxOrdered bounds the rows that an ordered path looks for, and the other records that it reads before it gives up.
const maxOrdered = 2000

// inOrder returns p as an ordered path if it gives a part of the query's order that is not constant, or else the zero path.
func (s *source) inOrder(p path, key []tables.Field) (w path) {
	if s.top == nil || s.top.Rows > maxOrdered {
		return w
	}
	all := slices.Concat(p.Fields, key)
	settled := slices.Clone(p.Fields[:p.fixed]) // equal in all records that the columns so far leave tied
	for i, column := range s.top.Order {
		fields := key
		if column != columns.WholeKey() {
			at := slices.IndexFunc(all, func(f tables.Field) bool { return columnOf(f) == column && s.types[f.Name] == f.Type })
			if at < 0 || all[at].Type == "float32" { // a query rounds that twice, and an index once
				return w
			}
			fields = all[at : at+1]
		}
		for _, f := range fields {
			if slices.Contains(settled, f) {
				continue
			}
			next := slices.IndexFunc(all, func(f tables.Field) bool { return !slices.Contains(settled, f) })
			if f != all[next] || len(settled) > p.fixed && p.reverse == s.top.Ascending[i] {
				return w
			}
			settled = append(settled, f)
			p.reverse = !s.top.Ascending[i]
		}
		p.ordered = i + 1
		if len(settled) > p.fixed {
			w = p
		}
	}
	return w
}

// keysOf yields the keys of one match of a path. If that is ordered, it stops once they include the query's rows.
//
// A null sorts last in a query, but first or as zero in an index. So only records without nulls count, which all later
// entries sort after. Those that tie with the last one are read too, because the query orders them by more columns.
func (s *source) keysOf(ctx context.Context, p path, q tables.Query) iter.Seq2[[]byte, error] {
	q.Reverse = p.reverse
	if p.ordered == 0 {
		return s.table.Keys(tableclient.Reader(ctx, s.db, s.at, client.KeysOnly()), q)
	}
	return func(yield func([]byte, error) bool) {
		spare := p.spare
		wanted := int(s.top.Rows)
		last := []byte(nil)
		for q.Limit = wanted + 1; ; q.Limit = min(2*q.Limit, maxOrdered) {
			rows, next, err := s.table.Step(tableclient.Reader(ctx, s.db, s.at), q)
			for _, row := range rows {
				key := s.table.Prefix(s.spec, tuple.MustPack(row.Key()...))
				rank, selected := s.top.Rank(key, row.JSON, p.ordered)
				if wanted == 0 && rank != nil && !bytes.Equal(rank, last) || !yield(key, nil) {
					return
				}
				if selected && wanted > 0 && s.span.Contains(s.layout.Encode(key)) {
					wanted = wanted - 1
					last = rank
				} else {
					spare--
				}
			}
			if next != "" && spare < 0 {
				err = errors.New("it gives the order, but its first records do not decide the result")
			}
			q.Cursor = next
			if err != nil && !yield(nil, err) || next == "" {
				return
			}
		}
	}
}
