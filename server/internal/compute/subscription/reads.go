package subscription

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// maxSpans is enough for a page of 100 rows with four related rows each.
const maxSpans = 512

// reads collects what one run reads. Each span lies in one keyspace, and so has an end.
type reads struct {
	mu      sync.Mutex
	spans   []keys.Span
	expires hlc.Timestamp // the earliest expiry of a record; hlc.Max: none expires
}

// add records that the run has read a span. expires is the earliest expiry of its records, or 0 if none expires.
func (r *reads) add(span keys.Span, expires hlc.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expires = min(r.expires, cmp.Or(expires, hlc.Max))
	r.spans = append(r.spans, span.Clone())
	if len(r.spans)%(4*maxSpans) == 0 { // bounds the memory of a run with many reads
		r.spans = widen(r.spans, maxSpans)
	}
}

// widen returns disjoint spans in key order that cover the given ones. It reuses the slice. While there are more than
// limit, it joins neighbors with ever shorter common prefixes. It never joins two keyspaces.
func widen(spans []keys.Span, limit int) []keys.Span {
	spans = slices.DeleteFunc(spans, keys.Span.Empty)
	slices.SortFunc(spans, func(a, b keys.Span) int { return bytes.Compare(a.Start, b.Start) })

	// Each pass joins the spans that overlap, and the neighbors whose keys share a prefix of at least common bytes.
	for common := math.MaxInt16; len(spans) > 0; common -= 1 + common/8 {
		joined := spans[:1]
		for _, s := range spans[1:] {
			last := &joined[len(joined)-1]
			prefix := keys.Span{Start: last.Start, End: s.End}.Prefix()
			_, sameKeyspace := keys.KeyspaceOf(prefix)
			near := sameKeyspace && len(prefix) >= common
			if !last.Overlaps(s) && !near {
				joined = append(joined, s)
			} else if !last.ContainsSpan(s) {
				last.End = s.End
			}
		}

		spans = joined
		if len(spans) <= limit || common == 0 {
			break
		}
	}
	return spans
}
