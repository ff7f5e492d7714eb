package gateway

import (
	"bytes"
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Selector returns the records that a run has to read at a timestamp.
type Selector func(ctx context.Context, at hlc.Timestamp) *Selection

// Selection is a part of a query's span that has all records for which its condition is true.
type Selection struct {
	Span keys.Span // not empty
	// Keys are sorted global keys in Span. If there are any, only they have to be read.
	Keys [][]byte
	// Access says in a sentence how the selection was made.
	Access string
	Err    error // if set, the run fails with it
}

// KeysIn returns the keys in a span.
func (s *Selection) KeysIn(span keys.Span) [][]byte {
	from, _ := slices.BinarySearchFunc(s.Keys, span.Start, bytes.Compare)
	to, _ := slices.BinarySearchFunc(s.Keys[from:], span.End, bytes.Compare)
	return s.Keys[from : from+to]
}

// skips reports whether nothing of a span has to be read. A nil Selection has all records.
func (s *Selection) skips(span keys.Span) bool {
	return s != nil && (!s.Span.Overlaps(span) || len(s.Keys) > 0 && len(s.KeysIn(span)) == 0)
}

// narrow makes a request read only what is selected. Its answer still covers the span up to the key at which to resume.
func (s *Selection) narrow(req *locuspb.RunRangeRequest) {
	if s != nil {
		span := s.Span.Intersect(api.SpanFromProto(req.Span))
		req.Span, req.Keys = api.SpanToProto(span), s.KeysIn(span)
	}
}

// estimate corrects the plan for the span of one range.
func (s *Selection) estimate(span keys.Span, p *locuspb.PlannedRange) {
	if s == nil {
		return
	}
	p.Part = p.Part || !s.Span.ContainsSpan(span)
	if len(s.Keys) > 0 {
		n := uint64(len(s.KeysIn(span)))
		p.Bytes = p.Bytes / max(1, p.Records) * n
		p.Records = n
		p.Part = true
	}
}
