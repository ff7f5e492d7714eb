// Package readahead reads a span of keys page by page and in order, while it requests the pages of many ranges at once.
// The round trips of a read then grow with its bytes, and not with its ranges.
//
//	          head      requested ahead, within the budget    not requested
//	parts:  [ page ]  [ page ][ asked ][ failed ][ asked ]  [ the rest of the span ]
//
// The head is the part that the reader needs next. It is always requested, and may take a whole page. The parts behind
// it share a budget of bytes, the nearest first. Nobody knows how large a range is, so the first request to it is
// small, and each further one is four times as large as the one before.
//
// A page may exceed its request by a record of any size. So a request takes as much of the budget as similar ones have
// returned lately. What still exceeds that has a second budget of the same size, and a page that does not fit into it is
// discarded on arrival and requested again later.
//
// The package does no I/O of its own. Start reading at Window.
package readahead

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/locuskv/locus/internal/keys"
)

const (
	// budgetPages is the budget of the parts behind the head, in pages.
	budgetPages = 4
	// firstShare is the fraction of a page that the first request to a range ahead asks for.
	firstShare = 64
	// growth is the factor by which requests and the width of a window grow in a round trip.
	growth = 4
	// Narrow is the Options.Width of a reader that may need few ranges, and Wide that of one that expects to read its
	// whole span. The first requests to that many ranges add up to one page.
	Narrow, Wide = growth, firstShare
	// widest bounds the width. The first requests to so many ranges take the whole budget.
	widest = budgetPages * firstShare
)

// ErrNoProgress is the error for a page that ends outside of its request, or where that begins.
var ErrNoProgress = errors.New("a continuation outside what was asked for")

// Request asks for the first page of a span.
type Request[T any] struct {
	Span  keys.Span
	Bytes int    // the size of the page; it may be exceeded by one record
	Limit uint64 // of records; 0: none
	// Before is the page that has ended where Span begins. It is the zero value for the first page of a range.
	Before T
}

// Page is the answer to a request.
type Page[T any] struct {
	Data    T
	Bytes   int
	Records uint64
	// Next is where the following page begins: its start or, in reverse, its end. It is empty if the page reaches the
	// end of the request's span, or its limit.
	Next []byte
	// SameKey says that the page has ended among the entries of one key, so that Next may be where it began.
	SameKey bool
}

// Options configure a Window.
type Options[T any] struct {
	Reverse   bool
	Limit     uint64 // of records; 0: none
	PageBytes int
	// Width is how many parts are requested at first, including the head. It grows with each range that has been read.
	Width int
	// Pool is shared with the other windows of a client.
	Pool *Pool
	// Range returns the span of the range in which a read of a span begins, or false if that is not known. It is only a
	// hint, because each page says where it ends.
	Range func(span keys.Span, reverse bool) (keys.Span, bool)
	// Fetch runs on a goroutine of its own, and must return soon after its context has ended.
	Fetch func(context.Context, Request[T]) (Page[T], error)
}

// Window returns the pages of a span in order. It is not safe for concurrent use.
//
// Rule L26: Reading ahead changes no result.
// The parts of a window tile what is left of the span at all times. A page replaces only the beginning of its part, up
// to where the node says that it ends. The failure of a request that was sent ahead is not reported: the part is
// requested again when it is the head.
//
// Without it: a range splits, and the scan skips its right half. Or a scan with a limit fails because of a range that
// it never reaches, or that was unavailable only while the caller was busy with earlier records.
//
// Tests: TestL26PagesTileTheSpan, TestL26FailuresAhead, TestL26LateFailure; in client,
// TestScanWhileRangesChange, TestScanNeedsOnlyTheRangesThatItReaches.
type Window[T any] struct {
	o        Options[T] // Limit and Width are kept up to date
	parts    []*part[T] // in the order of the read
	ahead    int        // the sum of the parts' costs
	inFlight int
	answers  chan *part[T]
	// firstPage is the size that is expected of the first page of a range: the largest recent one that was asked ahead.
	firstPage int
	excess    atomic.Int64 // the sum of the parts' excesses
}

// part is a piece of the span. While it is asked, page, err, excess and discarded belong to its goroutine.
type part[T any] struct {
	Request[T] // Bytes is that of the next request ahead, until the part is asked
	state      state
	cancel     context.CancelFunc
	early      bool // it was asked before it was the head
	cost       int  // what it takes of the budget and the pool: the expected size of the page, or its size if less
	excess     int  // by how much the page exceeds the cost
	discarded  int  // the size of a page that was too large to keep; 0: none
	follows    bool // it continues a page in the same range
	expected   int  // the size of an earlier page that the next one is likely to have too
	page       Page[T]
	err        error
}

type state uint8

const (
	open state = iota
	asked
	arrived
	failed
)

// Open returns a window that has sent its first requests. All its methods take the same context. The caller must call
// Close.
func Open[T any](ctx context.Context, span keys.Span, o Options[T]) *Window[T] {
	w := &Window[T]{o: o, answers: make(chan *part[T], widest)}
	if !span.Empty() {
		w.parts = append(w.parts, w.newPart(span))
	}
	w.fill(ctx)
	return w
}

func (w *Window[T]) newPart(span keys.Span) *part[T] {
	return &part[T]{Request: Request[T]{Span: span, Bytes: max(1, w.o.PageBytes/firstShare)}}
}

// More reports whether there is another page.
func (w *Window[T]) More() bool { return len(w.parts) > 0 }

// Next returns the next page, and requests further ones before it does. The last page may exceed the limit.
// REQUIRES: More, and no call has failed.
func (w *Window[T]) Next(ctx context.Context) (T, error) {
	head := w.parts[0]
	for len(w.answers) > 0 {
		w.receive()
	}
	for head.state != arrived {
		if head.state == failed && !head.early {
			return head.page.Data, head.err
		}
		w.fill(ctx)
		w.receive()
	}
	w.release(head)
	w.parts = slices.Delete(w.parts, 0, 1)
	if w.o.Limit > 0 && head.page.Records >= w.o.Limit {
		w.Close()
	} else if w.o.Limit > 0 {
		w.o.Limit -= head.page.Records
	}
	if len(head.page.Next) == 0 {
		w.o.Width = min(w.o.Width+growth-1, widest)
	}
	w.fill(ctx)
	return head.page.Data, nil
}

// Close cancels the requests in flight, and waits for their goroutines. Further calls do nothing.
func (w *Window[T]) Close() {
	for _, p := range w.parts {
		if p.state == asked {
			p.cancel()
		}
	}
	for w.inFlight > 0 {
		w.receive()
	}
	for _, p := range w.parts {
		w.release(p)
	}
	w.parts = nil
}

// fill asks for the head, and for as many of the following parts as the width, the limit and the budget allow.
func (w *Window[T]) fill(ctx context.Context) {
	left := w.o.Limit
	for i := 0; i < len(w.parts) && i < w.o.Width; i++ {
		switch p := w.parts[i]; {
		case p.state == arrived && left > 0:
			if p.page.Records >= left {
				return
			}
			left -= p.page.Records
		case i == 0 && (p.state == open || p.state == failed && p.early):
			p.Bytes = w.o.PageBytes
			w.ask(ctx, i, left)
		case p.state == open:
			cost := max(p.Bytes, p.expected)
			if !p.follows {
				cost = max(cost, w.firstPage)
			}
			if w.ahead+cost > budgetPages*w.o.PageBytes || w.inFlight >= widest-1 || !w.o.Pool.begin() {
				return
			}
			w.charge(p, cost)
			w.ask(ctx, i, left)
		}
	}
}

// ask cuts part i at the end of its first range, and requests it.
func (w *Window[T]) ask(ctx context.Context, i int, limit uint64) {
	p := w.parts[i]
	if r, ok := w.o.Range(p.Span, w.o.Reverse); ok {
		edge := r.End
		if w.o.Reverse {
			edge = r.Start
		}
		if first, rest, ok := Cut(p.Span, edge, w.o.Reverse); ok {
			p.Span, w.parts = first, slices.Insert(w.parts, i+1, w.newPart(rest))
		}
	}
	p.state = asked
	p.early = i > 0
	p.Limit = limit
	ctx, p.cancel = context.WithCancel(ctx)
	w.inFlight++
	go func() {
		p.page, p.err = w.o.Fetch(ctx, p.Request)
		if p.early {
			w.o.Pool.end()
			w.keepOrDiscard(p)
		}
		w.answers <- p
	}()
}

// keepOrDiscard accounts for the excess of a page. It runs on the part's goroutine, because the reader may be busy.
func (w *Window[T]) keepOrDiscard(p *part[T]) {
	over := max(0, p.page.Bytes-p.cost)
	if w.excess.Add(int64(over)) > int64(budgetPages*w.o.PageBytes) && over > 0 {
		w.excess.Add(-int64(over))
		p.discarded, p.page = p.page.Bytes, Page[T]{}
		return
	}
	p.excess = over
	w.o.Pool.bytes.Add(int64(over))
}

// receive waits for an answer, and adds a part for what its page leaves of the request.
func (w *Window[T]) receive() {
	p := <-w.answers
	p.cancel()
	w.inFlight--
	if !p.follows {
		w.firstPage -= (w.firstPage + 7) / 8 // so that one large record does not narrow the window for long
		if p.early {
			w.firstPage = max(w.firstPage, p.page.Bytes, p.discarded)
		}
	}
	if p.discarded > 0 {
		p.state = open
		p.expected = p.discarded
		p.discarded = 0
		w.release(p)
		return
	}
	if next := p.page.Next; p.err == nil && len(next) > 0 {
		_, rest, ok := Cut(p.Span, next, w.o.Reverse)
		if ok || p.page.SameKey && bytes.Equal(next, p.Span.Start) {
			after := &part[T]{Request: Request[T]{Span: rest, Bytes: min(growth*p.Bytes, w.o.PageBytes), Before: p.page.Data}}
			after.follows = true
			if p.follows {
				after.expected = p.page.Bytes
			}
			w.parts = slices.Insert(w.parts, slices.Index(w.parts, p)+1, after)
		} else {
			p.err = ErrNoProgress
		}
	}
	p.state = arrived
	if p.err != nil {
		p.state, p.page = failed, Page[T]{}
	}
	if p.early {
		w.charge(p, min(p.cost, p.page.Bytes))
	}
}

// Cut divides a span at a key into the piece that is read first and the rest. It returns false if either is empty.
func Cut(span keys.Span, at []byte, reverse bool) (first, rest keys.Span, ok bool) {
	at = bytes.Clone(at) // it may be a part of a page
	first, rest = keys.Span{Start: span.Start, End: at}, keys.Span{Start: at, End: span.End}
	if reverse {
		first, rest = rest, first
	}
	return first, rest, bytes.Compare(at, span.Start) > 0 && span.Contains(at)
}

// charge sets the cost of a part.
func (w *Window[T]) charge(p *part[T], cost int) {
	w.ahead += cost - p.cost
	w.o.Pool.bytes.Add(int64(cost - p.cost))
	p.cost = cost
}

// release returns all that a part takes of the budgets and the pool.
func (w *Window[T]) release(p *part[T]) {
	w.charge(p, 0)
	w.excess.Add(-int64(p.excess))
	w.o.Pool.bytes.Add(-int64(p.excess))
	p.excess = 0
}
