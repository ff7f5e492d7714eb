package coverage

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Index has the latest reports of some stores. It is never changed, and is safe for concurrent use. The zero value has
// no reports.
type Index struct {
	reports map[ids.StoreID]*Report

	once    sync.Once // for the fields below
	quorums []*quorum
	covered []keys.Span // the union of their spans
}

// quorum has the spans that are covered once enough of some stores have answered.
type quorum struct {
	stores []ids.StoreID
	enough int
	spans  []keys.Span
}

// Known returns the digest of a store's report; nil if the index has none.
func (x *Index) Known(store ids.StoreID) []byte {
	if r := x.reports[store]; r != nil {
		return r.Digest
	}
	return nil
}

// with returns an index in which a store has another report, or none if r is nil.
func (x *Index) with(store ids.StoreID, r *Report) *Index {
	reports := make(map[ids.StoreID]*Report, len(x.reports)+1)
	maps.Copy(reports, x.reports)
	reports[store] = r
	if r == nil {
		delete(reports, store)
	}
	return &Index{reports: reports}
}

// edge is a key at which a store begins or ceases to report a set of voters.
type edge struct {
	key    []byte
	store  ids.StoreID
	begins bool
}

// build groups the spans by the stores that report them, so that a round's work does not grow with the ranges.
func (x *Index) build() {
	edges, enough := make(map[string][]edge), make(map[string]int) // by set of voters
	for _, store := range slices.Sorted(maps.Keys(x.reports)) {
		for _, c := range x.reports[store].Coverage {
			if !slices.Contains(c.Voters, uint64(store)) {
				continue
			}
			voters := fmt.Sprint(c.Voters)
			enough[voters] = len(c.Voters)/2 + 1
			for _, m := range c.Spans {
				span := api.SpanFromProto(m)
				edges[voters] = append(edges[voters], edge{span.Start, store, true})
				if span.End != nil {
					edges[voters] = append(edges[voters], edge{span.End, store, false})
				}
			}
		}
	}
	for voters, list := range edges {
		x.quorums = append(x.quorums, quorumsOf(list, enough[voters])...)
	}
	x.covered = union(x.quorums)
}

// quorumsOf returns the quorums of one set of voters.
func quorumsOf(edges []edge, enough int) []*quorum {
	slices.SortStableFunc(edges, func(a, b edge) int { return bytes.Compare(a.key, b.key) })
	byStores, reporting := make(map[string]*quorum), make(map[ids.StoreID]bool)
	for i, e := range edges {
		reporting[e.store] = true
		if !e.begins {
			delete(reporting, e.store)
		}
		span := keys.Span{Start: e.key}
		if i+1 < len(edges) {
			if span.End = edges[i+1].key; bytes.Equal(span.Start, span.End) {
				continue
			}
		}
		if len(reporting) < enough {
			continue
		}
		stores := slices.Sorted(maps.Keys(reporting))
		name := fmt.Sprint(stores)
		if byStores[name] == nil {
			byStores[name] = &quorum{stores: stores, enough: enough}
		}
		byStores[name].spans = append(byStores[name].spans, span)
	}
	return slices.Collect(maps.Values(byStores))
}

// union returns the spans of some quorums in key order, and joins those that touch.
func union(quorums []*quorum) (joined []keys.Span) {
	var all []keys.Span
	for _, q := range quorums {
		all = append(all, q.spans...)
	}
	slices.SortFunc(all, func(a, b keys.Span) int { return bytes.Compare(a.Start, b.Start) })
	for _, span := range all {
		n := len(joined)
		switch {
		case n == 0 || joined[n-1].End != nil && bytes.Compare(joined[n-1].End, span.Start) < 0:
			joined = append(joined, span)
		case !joined[n-1].ContainsSpan(span):
			joined[n-1].End = span.End
		}
	}
	return joined
}

// subtract returns the parts of wanted that are outside covered, which is a result of union.
func subtract(wanted, covered []keys.Span) (gaps []keys.Span) {
next:
	for _, rest := range wanted {
		for _, c := range covered {
			if !c.Overlaps(rest) {
				continue
			}
			if bytes.Compare(rest.Start, c.Start) < 0 {
				gaps = append(gaps, keys.Span{Start: rest.Start, End: c.Start})
			}
			rest.Start = c.End
			if c.End == nil || rest.Empty() {
				continue next
			}
		}
		gaps = append(gaps, rest)
	}
	return gaps
}
