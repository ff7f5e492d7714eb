// Package queryplan narrows a query on a protected table to the records that its condition can select: to a span, by the
// primary key, or to a list of keys, by an index. The node that coordinates the query does this once it has the timestamp.
// If either has the order of a query with a limit and without a total, the list has only the first records (order.go).
// It also gives a query on any table the declared types of its fields (types.go), and finds a table in an app (locate.go).
//
// Rule H7: An index only narrows what a query reads.
// The index is read at the query's timestamp, and the ranges evaluate the whole condition on each selected record. So a
// selection may have too many records, but never too few (intervals.go), and whatever keeps an index from being read
// leads to a scan. Only protection guarantees that an index has an entry for each record.
//
// Without it: a query returns other rows once an index has been added.
//
// Tests: in internal/suites/compute, TestH7IndexesGiveTheResultsOfScans, TestH7OrdersGiveTheResultsOfSorts.
package queryplan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/tuple"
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
// explain, as in every keyspace without a table. It does no I/O. joins is as for operators.RequirementsOf. q and top may be nil.
func (p *Planner) Selector(span keys.Span, q *api.Query, top *operators.Top, explain bool, joins ...string) gateway.Selector {
	id, _ := keys.KeyspaceOf(span.Start)
	name, layout, _ := p.Map.Named(id)
	records, _ := p.Map.Keyspace(name)
	if _, paired := p.Map.Keyspace(name + tables.IndexSuffix); q == nil || !paired || !explain && !records.GetProtected() {
		return nil
	}
	s := &source{span: span, layout: layout, top: top, types: q.Types, Requirements: operators.RequirementsOf(q, joins...)}
	why := ""
	switch partitioned := layout.Group.Elements > 0; {
	case !records.GetProtected():
		why = "the keyspace is not protected"
	case partitioned && s.Table == "":
		why = "the query names no table"
	case len(s.Comparisons)+len(s.Memberships) == 0 && top == nil:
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
	spec   tables.Spec
	db     *client.DB
	at     client.ReadOption
	top    *operators.Top
	types  map[string]string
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
	s.db = db
	s.at = client.AtTimestamp(client.Timestamp(at))
	spec, err := s.table.Describe(tableclient.Reader(ctx, db, s.at))
	if err != nil {
		return nil, err
	}
	s.spec = spec
	if spec.Moving {
		return nil, errors.New("the table is being partitioned")
	}
	if !spec.Protected {
		return nil, errors.New("the indexes have not been checked; protect the table again")
	}
	known, err := intervalsOf(spec, s.Requirements)
	if err != nil {
		return nil, err
	}
	shared, _ := s.layout.Decode(s.span.Prefix()) // nil if that is shorter than the header
	if partition, _, ok := tuple.Cut(shared, 1); ok && s.table.Partitioned() && !spec.Colocated {
		known.require(spec.Key[0], only(partition))
	}
	primary := known.path(tables.Index{Fields: spec.Key})
	selection := s.within(primary)
	paths, why := s.choose(spec, known, primary)
	for _, x := range paths[:min(len(paths), 3)] { // their ranking is only a guess
		found, err := s.lookUp(ctx, x, selection.Span)
		if err == nil && x.ordered > 0 {
			return s.listed(found, fmt.Sprintf("%s gives the order, and the query stops after %d records", x, len(found))), nil
		} else if err == nil {
			return s.listed(found, fmt.Sprintf("%s selects %d records", x, len(found))), nil
		}
		why = fmt.Sprintf("%s: %s", x, strings.TrimPrefix(err.Error(), "locus: "))
	}
	selection.Access += "; no index is used: " + why
	return selection, nil
}

// choose returns the paths that narrow a query more than a span of the primary key does, the best first, or the reason why
// none does. The narrowest path that has the query's order comes before them.
func (s *source) choose(spec tables.Spec, known intervals, primary path) (paths []path, why string) {
	if len(primary.matches) != 1 {
		paths = []path{primary}
	}
	if primary.fixed == len(spec.Key) || len(primary.matches) == 0 {
		return paths, "the condition gives the whole primary key"
	}
	best := s.inOrder(primary, spec.Key)
	why = "the condition bounds the first field of no index"
	partition := 0 // its score, if the span has only one, whichever index is used
	if s.table.Partitioned() && !spec.Colocated && primary.fixed > 0 && len(known[spec.Key[0].Name]) == 1 {
		partition = 4
	}
	for _, x := range spec.Indexes {
		p := known.path(x)
		gaps := x.Sparse && slices.ContainsFunc(x.Fields, known.mayBeEmpty)
		if x.ArrayField() >= p.fixed { // it has no entry for an empty array
			continue
		}
		if w := s.inOrder(p, spec.Key); x.State == tables.Ready && !gaps && w.ordered > 0 && cmp.Or(w.score-best.score, w.ordered-best.ordered) > 0 {
			best = w
		}
		if !x.Local {
			p.score += partition
		}
		if x.Unique && p.fixed == len(x.Fields) {
			p.score = math.MaxInt
		}
		switch {
		case x.Local && p.fixed == 0 && len(x.Fields) > 1 && known[x.Fields[1].Name] != nil:
			why = fmt.Sprintf("%s is local, and the query is not limited to one partition", p)
		case p.score <= partition:
		case x.State != tables.Ready:
			why = fmt.Sprintf("%s is not ready", p)
		case gaps:
			why = fmt.Sprintf("%s is sparse, and may lack records that the condition selects", p)
		case p.score <= primary.score && len(primary.matches) == 1:
			why = "the primary key narrows the query as much"
		default:
			paths = append(paths, p)
		}
	}
	slices.SortStableFunc(paths, func(a, b path) int { return b.score - a.score })
	best.spare = maxOrdered
	if best.ordered == 0 {
		return paths, why
	} else if primary.score > best.score || len(paths) > 0 && paths[0].score > best.score { // there is a good alternative
		best.spare = int(s.top.Rows)
	}
	return slices.Insert(paths, 0, best), why
}

// within returns the part of the span that the primary key allows.
func (s *source) within(p path) *gateway.Selection {
	if p.score == 0 || len(p.matches) == 0 {
		return &gateway.Selection{Span: s.span, Access: "a scan"}
	}
	var bounds [][]byte
	for _, m := range p.matches {
		for _, b := range [][]byte{m.next.Start, m.next.End} {
			element, suffix := cutBound(b)
			bounds = append(bounds, s.layout.Encode(slices.Concat(s.table.Prefix(s.spec, slices.Concat(m.equal, element)), suffix)))
		}
	}
	span := s.span.Intersect(keys.Span{Start: slices.MinFunc(bounds, bytes.Compare), End: slices.MaxFunc(bounds, bytes.Compare)})
	const access = "a scan of the span that the primary key allows"
	if span.Empty() {
		return s.listed(nil, access)
	}
	return &gateway.Selection{Span: span, Access: access}
}

// lookUp reads the matches of a path, several at once, and returns their global keys in a span.
func (s *source) lookUp(ctx context.Context, p path, span keys.Span) ([][]byte, error) {
	var count, size atomic.Int64
	found := make([][][]byte, len(p.matches))
	err := parallel.Limited(ctx, len(p.matches), 8, func(ctx context.Context, i int) error {
		for key, err := range s.keysOf(ctx, p, p.matches[i].query(p.Name)) {
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			if count.Add(1) > maxKeys || size.Add(int64(len(key))) > maxKeyBytes {
				return fmt.Errorf("it selects more than %d records, or %d bytes of keys", maxKeys, maxKeyBytes)
			}
			if key = s.layout.Encode(key); span.Contains(key) {
				found[i] = append(found[i], key)
			}
		}
		return nil
	})
	return slices.CompactFunc(slices.SortedFunc(slices.Values(slices.Concat(found...)), bytes.Compare), bytes.Equal), err
}

// listed returns the selection of some sorted keys. For none it has the first key of the span, because a span is never empty.
func (s *source) listed(found [][]byte, access string) *gateway.Selection {
	if len(found) == 0 {
		found = [][]byte{s.span.Start}
	}
	return &gateway.Selection{Span: keys.Span{Start: found[0], End: keys.Next(found[len(found)-1])}, Keys: found, Access: access}
}
