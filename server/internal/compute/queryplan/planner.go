// Package queryplan narrows a query on a protected table to the records that its condition can select: to a span, by the
// primary key, or to a list of keys, by an index. The node that coordinates the query does this once it has the timestamp.
// It also gives a query on any table the declared types of its fields (types.go).
//
// Rule H7: An index only narrows what a query reads.
// The index is read at the query's timestamp, and the ranges evaluate the whole condition on each selected record. So a
// selection may have too many records, but never too few (intervals.go), and whatever keeps an index from being read
// leads to a scan. Only protection guarantees that an index has an entry for each record.
//
// Without it: a query returns other rows once an index has been added.
//
// Tests: in internal/suites/compute, TestH7IndexesGiveTheResultsOfScans.
package queryplan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/operators"
)

// A query scans instead if an index selects more than this, or takes longer to read. Ranges scan several hundred times as
// many records from their caches as they can look up.
const (
	maxKeys     = 10_000
	maxKeyBytes = 1 << 20
	maxReadTime = 5 * time.Second
)

// Planner plans the queries that one node coordinates.
type Planner struct {
	Map  *clustermap.Map
	Gate *version.Gate
	// Do sends a request to the range of a key, with the permissions of the node.
	Do func(ctx context.Context, key []byte, req *locuspb.Request) (*locuspb.Response, error)
	// Client returns a client with the permissions of whoever has made the call with the context ctx.
	Client func(ctx context.Context) (db *client.DB, release func(), _ error)
}

// Selector returns the selector for a query on a span of global keys. It returns nil if there is nothing to select or to
// explain, as in every keyspace without a table. It does no I/O. joins is as for operators.RequirementsOf.
func (p *Planner) Selector(span keys.Span, q *api.Query, explain bool, joins ...string) gateway.Selector {
	id, _ := keys.KeyspaceOf(span.Start)
	name, layout, _ := p.Map.Named(id)
	records, _ := p.Map.Keyspace(name)
	if _, paired := p.Map.Keyspace(name + tables.IndexSuffix); !paired || !explain && !records.GetProtected() {
		return nil
	}
	s := &source{span: span, layout: layout, Requirements: operators.RequirementsOf(q, joins...)}
	why := ""
	switch partitioned := layout.Group.Elements > 0; {
	case !records.GetProtected():
		why = "the keyspace is not protected"
	case partitioned && s.Table == "":
		why = "the query names no table"
	case len(s.Comparisons) == 0:
		why = "the condition requires no comparison of a field with a constant"
	case partitioned:
		name += ":" + s.Table
	}
	if why != "" && !explain {
		return nil
	}
	return func(ctx context.Context, at hlc.Timestamp) *gateway.Selection {
		var selection *gateway.Selection
		if why == "" {
			var err error
			if selection, err = p.plan(ctx, name, s, at); err == nil {
				selection.Access = name + ": " + selection.Access
				return selection
			}
			why = strings.TrimPrefix(err.Error(), "locus: ")
		}
		return &gateway.Selection{Span: span, Access: name + ": a scan; no index is used: " + why}
	}
}

// source is what is known about the records that a query reads.
type source struct {
	operators.Requirements
	span   keys.Span
	layout keys.Layout
	table  *tables.Table
}

func (p *Planner) plan(ctx context.Context, name string, s *source, at hlc.Timestamp) (*gateway.Selection, error) {
	ctx, cancel := context.WithTimeout(ctx, maxReadTime)
	defer cancel()
	db, release, err := p.Client(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	if s.table, err = tables.Open(name); err != nil {
		return nil, err
	}
	r := tableclient.Reader(ctx, db, client.AtTimestamp(client.Timestamp(at)))
	spec, err := s.table.Describe(r)
	if err != nil {
		return nil, err
	}
	if !spec.Protected {
		return nil, errors.New("the indexes have not been checked; protect the table again")
	}
	known, err := intervalsOf(spec, s.Comparisons)
	if err != nil {
		return nil, err
	}
	shared, _ := s.layout.Decode(s.span.Prefix()) // nil if that is shorter than the header
	if partition, _, ok := tuple.Cut(shared, 1); ok && s.table.Partitioned() {
		known.require(spec.Key[0].Name, only(partition))
	}
	primary := known.match(spec.Key)
	selection := s.within(primary)
	index, why := choose(spec, known, primary, s.table.Partitioned())
	if index != nil {
		found, err := s.lookUp(r, known.match(index.Fields).query(index.Name), selection.Span)
		if err == nil {
			return s.listed(found, fmt.Sprintf("the index %q selects %d records", index.Name, len(found))), nil
		}
		why = fmt.Sprintf("the index %q: %s", index.Name, strings.TrimPrefix(err.Error(), "locus: "))
	}
	selection.Access += "; no index is used: " + why
	return selection, nil
}

// choose returns the index that narrows a query most, if it does so more than the primary key, or the reason why none does.
func choose(spec tables.Spec, known intervals, primary match, partitioned bool) (best *tables.Index, why string) {
	if len(primary.equal) == len(spec.Key) {
		return nil, "the condition gives the whole primary key"
	}
	const partitionScore = 2 // the span has only that partition, whichever index is used
	top, why := primary.score(), "the condition bounds the first field of no index"
	if partitioned && len(primary.equal) > 0 {
		top -= partitionScore
	}
	for _, x := range spec.Indexes {
		m := known.match(x.Fields)
		score := m.score()
		if x.Local {
			score -= partitionScore
		}
		if x.Unique && len(m.equal) == len(x.Fields) {
			score = math.MaxInt
		}
		switch {
		case x.Local && len(m.equal) == 0 && known.match(x.Fields[1:]).score() > 0:
			why = fmt.Sprintf("the index %q is local, and the query is not limited to one partition", x.Name)
		case score <= 0:
		case x.State != tables.Ready:
			why = fmt.Sprintf("the index %q is not ready", x.Name)
		case x.Sparse && slices.ContainsFunc(x.Fields, known.mayBeEmpty):
			why = fmt.Sprintf("the index %q is sparse, and may lack records that the condition selects", x.Name)
		case score <= top:
			why = "the primary key narrows the query as much"
		default:
			best, top = &x, score
		}
	}
	return best, why
}

// within returns the part of the span that the primary key allows.
func (s *source) within(m match) *gateway.Selection {
	if m.score() == 0 {
		return &gateway.Selection{Span: s.span, Access: "a scan"}
	}
	bound := func(b []byte) []byte {
		element, suffix := cutBound(b)
		return s.layout.Encode(slices.Concat(s.table.Prefix(slices.Concat(slices.Concat(m.equal...), element)), suffix))
	}
	span := s.span.Intersect(keys.Span{Start: bound(m.next.Start), End: bound(m.next.End)})
	const access = "a scan of the span that the primary key allows"
	if span.Empty() {
		return s.listed(nil, access)
	}
	return &gateway.Selection{Span: span, Access: access}
}

// lookUp returns the global keys in a span that an index selects.
func (s *source) lookUp(r txn.Reader, q tables.Query, span keys.Span) (found [][]byte, _ error) {
	count, size := 0, 0
	for key, err := range s.table.Keys(r, q) {
		if err != nil {
			return nil, err
		}
		if count, size = count+1, size+len(key); count > maxKeys || size > maxKeyBytes {
			return nil, fmt.Errorf("it selects more than %d records, or %d bytes of keys", maxKeys, maxKeyBytes)
		}
		if key = s.layout.Encode(key); span.Contains(key) {
			found = append(found, key)
		}
	}
	slices.SortFunc(found, bytes.Compare)
	return slices.CompactFunc(found, bytes.Equal), nil
}

// listed returns the selection of some sorted keys. For none it has the first key of the span, because a span is never empty.
func (s *source) listed(found [][]byte, access string) *gateway.Selection {
	if len(found) == 0 {
		found = [][]byte{s.span.Start}
	}
	return &gateway.Selection{Span: keys.Span{Start: found[0], End: keys.Next(found[len(found)-1])}, Keys: found, Access: access}
}
