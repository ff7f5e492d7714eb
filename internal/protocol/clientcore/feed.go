package clientcore

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/message"
)

const (
	// feedBytes bounds the pages that a Feed has asked for, unless each part would get less than leastPage.
	feedBytes = 16 << 20
	leastPage = 16 << 10
)

// FeedOptions are the options of a Feed.
type FeedOptions struct {
	ID       uint64 // random; it lets nodes list and end the watch
	Where    string
	Types    map[string]string // of the fields of Where
	Previous bool
	Expiries bool
	Causes   bool
	// Progress is about how often the position of a range without changes advances. 0: only when others write to the range.
	Progress time.Duration
	// PageBytes bounds a page. 0: as the nodes do.
	PageBytes uint64
	// Bytes bounds the pages that the Feed has asked for. 0: feedBytes.
	Bytes int
	// PositionBytes is about how much a position may grow with the number of ranges (see rounds). 0: there is no limit.
	PositionBytes int
}

// Feed reads the changes of a span, in all of its ranges at the same time. It decides what to ask for, hands out the changes
// one by one, and knows the position behind each. Its owner submits what Asks returns to a Core, and brings the results to
// Answered or Failed. A Feed does no I/O, and is not safe for concurrent use.
//
// It asks for a part's next page when it begins to hand out the last one. So an owner that is slow costs the nodes nothing.
type Feed struct {
	o     FeedOptions
	parts []*FeedPart // in key order
	asks  []*FeedPart // whose requests are to be submitted
	// unbegun counts the parts that have not begun. pages has those whose pages have arrived, oldest first.
	unbegun int
	pages   []*FeedPart
	// uneven: the parts begin at the newest entries of their ranges, and have not been brought to one timestamp yet.
	uneven bool
	// page is being handed out, and belongs to part. Of its changes, taken were handed out.
	part  *FeedPart
	page  *locuspb.ChangesResponse
	taken int
	// resolved is the result of Resolved; 0: it has to be computed.
	resolved hlc.Timestamp
	// existing is the timestamp of the existing records; hlc.Max: there are none. The owner holds it until Resolved is above it,
	// so an idle range is asked once to move past it.
	existing hlc.Timestamp
	rounds   rounds
}

// FeedPart is the part of a Feed's span that lies in one range, as far as the Feed knows.
type FeedPart struct {
	done    frontier.Frontier // before the page that is being handed out
	begun   bool
	request *locuspb.ChangesRequest
	arrived *locuspb.ChangesResponse
	// rangeEnd is where the range that has answered ends, if that is inside the part.
	rangeEnd []byte
	// rangeID is the range that has answered last; 0: none has.
	rangeID ids.RangeID
	// absorbed says that a neighbour has taken over its keys, so the answer to its last request is ignored.
	absorbed bool
	// origin is set if this is not a part of its own, but the request of a round for that part.
	origin *FeedPart
	// unavailable says that the request of a round has failed. Rounds leave the part out until its range answers.
	unavailable bool
}

// Request returns the request that is to be submitted for the part.
func (p *FeedPart) Request() *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Changes{Changes: p.request}}
}

// NewFeed returns a Feed that goes on from a position. If that is done up to 0, it begins at the newest entry of all ranges.
// tiles cut the position's span where ranges are believed to end.
func NewFeed(position frontier.Frontier, tiles []keys.Span, o FeedOptions) *Feed {
	f := &Feed{o: o, unbegun: len(tiles), uneven: position.Oldest() == 0, existing: hlc.Max, rounds: rounds{short: position}}
	if position.Resolved() < position.Oldest() {
		f.existing = position.Oldest()
	}
	for _, tile := range tiles {
		f.parts = append(f.parts, &FeedPart{done: position.Within(tile)})
	}
	for _, p := range f.parts {
		f.ask(p, p.done)
	}
	return f
}

// Begun reports whether every write that begins from now on will be handed out (rule W2). Until then there is no position.
func (f *Feed) Begun() bool { return f.unbegun == 0 }

// Asks returns the parts whose requests are to be submitted, each once.
func (f *Feed) Asks() []*FeedPart {
	asks := f.asks
	f.asks = nil
	return asks
}

// ask makes the request for what comes after done.
func (f *Feed) ask(p *FeedPart, done frontier.Frontier) {
	r := done.Request()
	if !p.begun {
		// The range of the first piece answers. Later pieces may lie in idle ranges, and be older than all that it keeps.
		r = &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(done.Span()), From: uint64(done[0].Done)}
	}
	f.send(p, r, len(f.parts))
}

// send adds the options to a request, whose page gets one of several equal shares of FeedOptions.Bytes.
func (f *Feed) send(p *FeedPart, r *locuspb.ChangesRequest, shares int) {
	r.Where = f.o.Where
	r.Previous = f.o.Previous
	r.MaxBytes = uint64(max(leastPage, cmp.Or(f.o.Bytes, feedBytes)/shares))
	r.Expiries = f.o.Expiries
	r.Watch = f.o.ID
	r.Types = f.o.Types
	r.Causes = f.o.Causes
	if f.o.PageBytes > 0 {
		r.MaxBytes = f.o.PageBytes
	}
	r.WaitMs = message.MaxWait.Milliseconds()
	if every := f.o.Progress.Milliseconds(); every > 0 {
		r.WaitMs, r.MaxAgeMs = min(r.WaitMs, every), max(1, every/2)
	}
	if hlc.Timestamp(r.From) == f.existing {
		r.MaxAgeMs = 1
	}
	p.request, f.asks = r, append(f.asks, p)
}

// Failed tells that a part's request has failed. It is to be submitted again, unless it belongs to a round.
func (f *Feed) Failed(p *FeedPart) {
	if p.InRound() {
		p.unavailable = true
	} else if !p.absorbed {
		f.asks = append(f.asks, p)
	}
}

// Answered brings the result of a part's request. After an error the Feed can't go on.
func (f *Feed) Answered(p *FeedPart, d Done) error {
	if p.absorbed {
		return nil
	}
	p.rangeID, p.unavailable = d.Range, false
	page, asked := d.Response.GetChanges(), api.SpanFromProto(p.request.Span)
	if err := checkPage(p.request, page); err != nil {
		return err
	}
	if p.InRound() {
		p.arrived = page
		return nil
	}
	if !d.Covered.ContainsSpan(asked) {
		p.rangeEnd = d.Covered.End
	}
	if p.begun {
		p.arrived, f.pages = page, append(f.pages, p)
		return nil
	}
	f.divide(p)
	if p.request.From == 0 {
		p.done = p.done.After(page, 0)
	}
	p.begun = true
	f.unbegun--
	if !f.uneven {
		f.ask(p, p.done)
	} else if f.unbegun == 0 {
		f.even()
	}
	return nil
}

// even lets all parts begin at the timestamp of the newest. Otherwise a part of a transaction could be handed out (rule W2).
func (f *Feed) even() {
	var newest hlc.Timestamp
	for _, p := range f.parts {
		newest = max(newest, p.done.Resolved())
	}
	f.uneven = false
	for _, p := range f.parts {
		if p.done.Resolved() < newest {
			p.done, p.begun = p.done.Raise(p.done.Span(), newest), false
			f.unbegun++
		}
		f.ask(p, p.done)
	}
}

// checkPage returns an error for a page that is not about what was asked for.
func checkPage(r *locuspb.ChangesRequest, page *locuspb.ChangesResponse) error {
	asked, span := api.SpanFromProto(r.Span), api.SpanFromProto(page.GetSpan())
	ok := bytes.Equal(span.Start, asked.Start) && asked.ContainsSpan(span) && !span.Empty() && page.GetTo() >= max(r.From, 1) &&
		!slices.ContainsFunc(page.Changes, func(c *locuspb.Change) bool { return !span.Contains(c.GetKey()) })
	if !ok {
		return &api.InternalError{Reason: "a node answered with changes that were not requested"}
	}
	if r.Expiries && !page.Expiries {
		return &api.InvalidArgumentError{Reason: "a node of an earlier release can't report expired records: upgrade all nodes first"}
	}
	return nil
}

// divide makes a part of its own of the keys that another range has, if there are any. REQUIRES: no page of p is being handed
// out.
func (f *Feed) divide(p *FeedPart) {
	if p.rangeEnd == nil {
		return
	}
	rest := &FeedPart{done: p.done.Within(keys.Span{Start: p.rangeEnd}), begun: p.begun}
	p.done, p.rangeEnd = p.done.Within(keys.Span{End: p.rangeEnd}), nil
	f.parts = slices.Insert(f.parts, slices.Index(f.parts, p)+1, rest)
	if !rest.begun {
		f.unbegun++
	}
	f.ask(rest, rest.done)
}

// join extends p by the neighbours whose ranges were merged with its own. Otherwise the watcher of a queue, whose ranges
// keep splitting and merging, would have ever more requests under way. REQUIRES: no page is being handed out.
func (f *Feed) join(p *FeedPart) {
	joins := func(q *FeedPart) bool { return q.rangeID != 0 && q.rangeID == p.rangeID && q.arrived == nil }
	from := slices.Index(f.parts, p)
	to := from + 1
	for from > 0 && joins(f.parts[from-1]) {
		from--
	}
	for to < len(f.parts) && joins(f.parts[to]) {
		to++
	}
	if to-from == 1 {
		return
	}
	var done frontier.Frontier
	for _, q := range f.parts[from:to] {
		for _, piece := range q.done {
			done = done.Append(piece)
		}
		q.absorbed = q != p
	}
	p.done, f.parts = done, slices.Replace(f.parts, from, to, p)
}

// Next hands out the next change; nil if none has arrived. Afterwards there may be Asks.
func (f *Feed) Next() *locuspb.Change {
	for f.Begun() {
		if f.page != nil && f.taken < len(f.page.Changes) {
			f.taken++
			return f.page.Changes[f.taken-1]
		}
		if f.page != nil {
			if f.o.PositionBytes > 0 && (f.taken > 0 || len(f.rounds.left) > 0) {
				f.rounds.short = f.shortPosition()
			}
			f.part.done = f.part.done.After(f.page, f.taken)
			f.part = nil
			f.page = nil
			f.resolved = 0
		}
		if len(f.rounds.left) > 0 {
			if !f.advanceRound() {
				break
			}
			continue
		}
		if len(f.pages) == 0 || f.o.PositionBytes > 0 && !f.admit(f.pages[0]) {
			break
		}
		p := f.pages[0]
		f.pages[0], f.pages = nil, f.pages[1:]
		f.divide(p)
		f.join(p)
		f.part = p
		f.page = p.arrived
		f.taken = 0
		p.arrived = nil
		f.ask(p, p.done.After(f.page, len(f.page.Changes)))
	}
	return nil
}

// Buffered reports whether Next would hand out a change. With PositionBytes, it looks no further than the current page.
func (f *Feed) Buffered() bool {
	return f.page != nil && f.taken < len(f.page.Changes) || f.o.PositionBytes == 0 &&
		slices.ContainsFunc(f.pages, func(p *FeedPart) bool { return len(p.arrived.Changes) > 0 })
}

// Position returns the position behind the last change that was handed out. REQUIRES: Begun.
func (f *Feed) Position() (out frontier.Frontier) {
	for _, p := range f.parts {
		done := p.done
		if p == f.part {
			done = done.After(f.page, f.taken)
		}
		for _, piece := range done {
			out = out.Append(piece)
		}
	}
	if f.o.PositionBytes > 0 && out.ExtraBytes() > f.o.PositionBytes {
		return f.shortPosition()
	}
	return out
}

// Resolved returns a timestamp up to which all changes were handed out; 0 if there is none yet. It rises when Next goes past
// the end of a page. REQUIRES: Begun.
func (f *Feed) Resolved() hlc.Timestamp {
	if f.resolved == 0 {
		f.resolved = hlc.Max
		for _, p := range f.parts {
			f.resolved = min(f.resolved, p.done.Resolved())
		}
	}
	return f.resolved
}
