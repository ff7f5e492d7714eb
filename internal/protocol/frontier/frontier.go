// Package frontier says how far the changes of a span have been read: for each piece of the span, up to which timestamp.
// The position of a watch is a frontier, and so is the progress of a trigger.
//
// A reader asks for the page that Request names, and goes on from what After returns:
//
//	[a, z) done to 4                       the page has a at 5, c at 7, b at 9
//	[a, c] done to 7, the rest done to 6   after the first two changes
//	[a, z) done to 9                       after the page
//
// So a reader can stop after any change, and another can go on there. The package knows nothing of ranges.
package frontier

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Piece is a span whose changes are read up to one timestamp.
type Piece struct {
	Span keys.Span
	Done hlc.Timestamp
	// Existing: the records that the span had at Done are still to be read, before its later changes.
	Existing bool
	// Backlog, together with Existing: the backlog of a restored job takes the place of these records. Positions never have it.
	Backlog bool
}

// Frontier is a list of pieces in key order, without gaps. Its methods never modify it.
type Frontier []Piece

// Append adds a piece at the end, as the built-in append does. It joins the piece with the last one if they differ only in
// their spans, and leaves out an empty one.
func (f Frontier) Append(p Piece) Frontier {
	if p.Span.Empty() {
		return f
	}
	if n := len(f) - 1; n >= 0 && f[n].Done == p.Done && f[n].Existing == p.Existing && f[n].Backlog == p.Backlog {
		f[n].Span.End = p.Span.End
		return f
	}
	return append(f, p)
}

// Span returns the span of all pieces. REQUIRES: there is one.
func (f Frontier) Span() keys.Span {
	return keys.Span{Start: f[0].Span.Start, End: f[len(f)-1].Span.End}
}

// Within returns the part of the frontier that lies in a span.
func (f Frontier) Within(span keys.Span) (out Frontier) {
	for _, p := range f {
		p.Span = p.Span.Intersect(span)
		out = out.Append(p)
	}
	return out
}

// Oldest returns the lowest timestamp of the pieces: history from there on is needed.
func (f Frontier) Oldest() hlc.Timestamp {
	oldest := hlc.Max
	for _, p := range f {
		oldest = min(oldest, p.Done)
	}
	return oldest
}

// Resolved returns the timestamp up to which everything is read; 0 while existing records are left.
func (f Frontier) Resolved() hlc.Timestamp {
	if slices.ContainsFunc(f, func(p Piece) bool { return p.Existing }) {
		return 0
	}
	return f.Oldest()
}

// Backlog returns the first piece whose backlog is still to be read.
func (f Frontier) Backlog() (Piece, bool) {
	if i := slices.IndexFunc(f, func(p Piece) bool { return p.Backlog }); i >= 0 {
		return f[i], true
	}
	return Piece{}, false
}

// Raise returns the frontier in which a span is done at least up to a timestamp, with its existing records.
func (f Frontier) Raise(span keys.Span, to hlc.Timestamp) Frontier {
	out := make(Frontier, 0, len(f)+1)
	for _, p := range f {
		inside := p.Span.Intersect(span)
		if inside.Empty() {
			out = out.Append(p)
			continue
		}
		if bytes.Compare(p.Span.Start, inside.Start) < 0 {
			out = out.Append(Piece{keys.Span{Start: p.Span.Start, End: inside.Start}, p.Done, p.Existing, p.Backlog})
		}
		out = out.Append(Piece{Span: inside, Done: max(p.Done, to)})
		if inside.End != nil {
			out = out.Append(Piece{keys.Span{Start: inside.End, End: p.Span.End}, p.Done, p.Existing, p.Backlog})
		}
	}
	return out
}

// Request returns the request for the next page, without options. Existing records come first. Then the pieces that are
// behind are read up to the one that is ahead, so that they join: otherwise a busy span would fall into ever more pieces.
// Only a frontier of one piece asks for the newest changes.
func (f Frontier) Request() *locuspb.ChangesRequest {
	newest := hlc.Timestamp(0)
	for _, p := range f {
		if p.Existing {
			return &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_EXISTING, Span: api.SpanToProto(p.Span), From: uint64(p.Done)}
		}
		newest = max(newest, p.Done)
	}
	for _, p := range f {
		if p.Done < newest {
			return &locuspb.ChangesRequest{Span: api.SpanToProto(p.Span), From: uint64(p.Done), UpTo: uint64(newest)}
		}
	}
	return &locuspb.ChangesRequest{Span: api.SpanToProto(f.Span()), From: uint64(newest)}
}

// After returns the frontier behind the first n changes of a page that Request has asked for.
func (f Frontier) After(page *locuspb.ChangesResponse, n int) Frontier {
	span, to := api.SpanFromProto(page.Span), hlc.Timestamp(page.To)
	switch n {
	case len(page.Changes):
		return f.Raise(span, to)
	case 0:
		return f
	}
	last := page.Changes[n-1]
	before := keys.Span{Start: span.Start, End: keys.Next(last.Key)}
	if page.Existing {
		if bytes.Equal(page.Changes[n].Key, last.Key) { // a backlog can have several changes of a key
			before.End = last.Key
		}
		return f.Raise(before, to)
	}
	at := hlc.Timestamp(last.Timestamp)
	return f.Raise(span, at-1).Raise(before, at)
}
