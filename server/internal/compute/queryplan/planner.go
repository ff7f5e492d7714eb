// Package queryplan narrows a query on a protected table to the records that its condition can select. The primary key
// narrows it to a span, and an index to a list of keys. The node that coordinates the query does this once it has the
// timestamp. If the query has a limit and needs no total, and an index or the primary key has the query's order, the
// list has only the first records (order.go).
//
// The package also gives a query on any table the declared types of its fields (types.go), and finds the span of a
// table in an app (locate.go).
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

// A query scans instead of using an index if the index selects more keys than these limits allow, or takes longer to
// read. In the time of one lookup, a range scans several hundred records from its cache.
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

// Selector returns the selector for a query on a span of global keys. It returns nil if there is nothing to select or
// to explain, as in every keyspace without a table. It does no I/O. joins is as for operators.RequirementsOf. q and top
// may be nil.
func (p *Planner) Selector(
	span keys.Span, q *api.Query, top *operators.Top, explain bool, joins ...string,
) gateway.Selector {
	id, _ := keys.KeyspaceOf(span.Start)
	name, layout, _ := p.Map.Named(id)
	records, _ := p.Map.Keyspace(name)
	_, paired := p.Map.Keyspace(name + tables.IndexSuffix) // the keyspace of a table has a second one for its indexes
	worthPlanning := explain || records.GetProtected()
	if q == nil || !paired || !worthPlanning {
		return nil
	}

	s := &source{
		span: span, layout: layout, top: top, types: q.Types,
		Requirements: operators.RequirementsOf(q, joins...),
	}
	partitioned := layout.Group.Elements > 0
	why := "" // the reason why no index is used
	switch {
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
		if why == "" {
			selection, err := p.plan(ctx, name, s, at)
			if err == nil {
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

// plan selects the records that a query has to read from the table with the given name. After an error, the caller
// scans the whole span.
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

	// A span within one partition fixes the first field of the primary key, as an equality in the condition would.
	shared, _ := s.layout.Decode(s.span.Prefix()) // nil if the prefix is shorter than the header of a global key
	if partition, _, ok := tuple.Cut(shared, 1); ok && s.table.Partitioned() && !spec.Colocated {
		known.require(spec.Key[0], only(partition))
	}

	// The span that the primary key allows is scanned unless one of the paths yields a list of keys.
	primary := known.path(tables.Index{Fields: spec.Key})
	selection := s.within(primary)
	paths, why := s.choose(spec, known, primary)
	for _, candidate := range paths[:min(len(paths), 3)] { // try several, because their ranking is only a guess
		found, err := s.lookUp(ctx, candidate, selection.Span)
		if err != nil {
			why = fmt.Sprintf("%s: %s", candidate, strings.TrimPrefix(err.Error(), "locus: "))
			continue
		}
		format := "%s selects %d records"
		if candidate.ordered > 0 {
			format = "%s gives the order, and the query stops after %d records"
		}
		return s.listed(found, fmt.Sprintf(format, candidate, len(found))), nil
	}

	selection.Access += "; no index is used: " + why
	return selection, nil
}

// choose returns the paths that narrow a query more than a span of the primary key does, with the best first. The
// narrowest ordered path, if there is one, comes before all of them. If there are no paths, why has the reason.
func (s *source) choose(spec tables.Spec, known intervals, primary path) (paths []path, why string) {
	// Unless the primary key has exactly one match, its matches can be narrower than the span around them.
	if len(primary.matches) != 1 {
		paths = []path{primary}
	}
	if primary.fixed == len(spec.Key) || len(primary.matches) == 0 {
		return paths, "the condition gives the whole primary key"
	}

	// If the query is limited to one partition, every index gets the score of that equality. A local index has it
	// already, because it begins with the partition's field.
	partitionScore := 0
	if s.table.Partitioned() && !spec.Colocated && primary.fixed > 0 && len(known[spec.Key[0].Name]) == 1 {
		partitionScore = 4
	}

	best := s.inOrder(primary, spec.Key) // the best ordered path so far
	why = "the condition bounds the first field of no index"
	for _, index := range spec.Indexes {
		// An index on an array has no entry for an empty array, so it is usable only if the condition fixes an element.
		p := known.path(index)
		if index.ArrayField() >= p.fixed {
			continue
		}
		gaps := index.Sparse && slices.ContainsFunc(index.Fields, known.mayBeEmpty)

		// Ordered paths are compared by their scores, and then by how much of the order they give.
		candidate := s.inOrder(p, spec.Key)
		better := candidate.ordered > 0 && cmp.Or(candidate.score-best.score, candidate.ordered-best.ordered) > 0
		if index.State == tables.Ready && !gaps && better {
			best = candidate
		}

		if !index.Local {
			p.score += partitionScore
		}
		if index.Unique && p.fixed == len(index.Fields) { // each match has at most one record
			p.score = math.MaxInt
		}
		switch {
		case index.Local && p.fixed == 0 && len(index.Fields) > 1 && known[index.Fields[1].Name] != nil:
			why = fmt.Sprintf("%s is local, and the query is not limited to one partition", p)
		case p.score <= partitionScore:
			// The condition does not narrow this index.
		case index.State != tables.Ready:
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
	if best.ordered == 0 {
		return paths, why
	}

	// The ordered path gives up sooner if a narrower path is there to fall back on.
	best.spare = maxOrdered
	hasNarrowerPath := len(paths) > 0 && paths[0].score > best.score
	if primary.score > best.score || hasNarrowerPath {
		best.spare = int(s.top.Rows)
	}
	return slices.Insert(paths, 0, best), why
}

// within selects the smallest part of the query's span that covers all matches of p, the path of the primary key.
func (s *source) within(p path) *gateway.Selection {
	if p.score == 0 || len(p.matches) == 0 {
		return &gateway.Selection{Span: s.span, Access: "a scan"}
	}

	var bounds [][]byte
	for _, m := range p.matches {
		for _, bound := range [][]byte{m.next.Start, m.next.End} {
			element, suffix := cutBound(bound)
			prefix := s.table.Prefix(s.spec, slices.Concat(m.equal, element))
			bounds = append(bounds, s.layout.Encode(slices.Concat(prefix, suffix)))
		}
	}
	span := s.span.Intersect(keys.Span{
		Start: slices.MinFunc(bounds, bytes.Compare),
		End:   slices.MaxFunc(bounds, bytes.Compare),
	})

	const access = "a scan of the span that the primary key allows"
	if span.Empty() {
		return s.listed(nil, access)
	}
	return &gateway.Selection{Span: span, Access: access}
}

// lookUp reads the matches of a path, several at once, and returns those of their global keys that lie in span,
// sorted and without duplicates.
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

	sorted := slices.SortedFunc(slices.Values(slices.Concat(found...)), bytes.Compare)
	return slices.CompactFunc(sorted, bytes.Equal), err
}

// listed returns the selection of some sorted keys. If there are none, it selects the first key of the query's span,
// because the span of a selection must not be empty.
func (s *source) listed(found [][]byte, access string) *gateway.Selection {
	if len(found) == 0 {
		found = [][]byte{s.span.Start}
	}
	return &gateway.Selection{
		Span:   keys.Span{Start: found[0], End: keys.Next(found[len(found)-1])},
		Keys:   found,
		Access: access,
	}
}
