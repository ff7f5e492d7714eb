package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
)

// A stream is a run of a map function. Each answer of a range is a page of outputs. A page is used only if the whole
// answer arrived. It is emitted in one message with the part of the span that it covers, and with a continuation that
// lists this part as done. So its outputs reach the client exactly once or not at all, whatever happens to the range
// or to this gateway in between.
//
// The leaseholder keeps nothing between two pages. A client that reads slowly blocks emit. No further pages are
// requested then, and at most Parallel+1 pages of full size are buffered, those in flight included.

// ahead returns how many pages of an open segment may be buffered while another one is requested. Without key order
// it is one for every segment. In key order it is one for the frontier, so that its next page is made while this one
// is sent, and none for the others.
func (r *run) ahead(s, frontier *segment) int {
	if s == frontier || r.req.Stream && !r.req.KeyOrder {
		return 1
	}
	return 0
}

// buffer keeps a page until it is emitted.
func (r *run) buffer(page *segment) {
	page.status = buffered
	page.of.pages++
	r.pages = append(r.pages, page)
}

// next returns the page to emit; nil if there is none. In key order that is the first part that is not done.
func (r *run) next() *segment {
	if len(r.pages) == 0 {
		return nil
	}
	if !r.req.KeyOrder {
		return r.pages[0]
	}
	for _, s := range r.segments {
		if s.status == buffered {
			return s
		}
		if s.status == open {
			return nil
		}
	}
	return nil
}

// emitPage emits a page, with a continuation that lists it as done.
func (r *run) emitPage(ctx context.Context, page *segment) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	i := slices.Index(r.pages, page)
	r.pages = slices.Delete(r.pages, i, i+1)
	outputs, covered := page.outputs, page.span
	page.of.pages--
	page.outputs = nil
	page.of = nil
	page.status = done
	r.undone--
	r.count(page)
	if err := r.merge(ctx, 2); err != nil {
		return err
	}
	m := r.message()
	m.Outputs, m.Covered = outputs, api.SpanToProto(covered)
	var err error
	if m.Continuation, err = r.checkpoint(ctx); err != nil {
		return err
	}
	began := time.Now()
	r.dirty, r.reported = false, began
	if err := r.emit(m); err != nil {
		return err
	}
	r.extendDeadlines(time.Since(began))
	return nil
}

// extendDeadlines moves the retry deadlines of failed segments by the time that the client took to read a page,
// because no attempt was made meanwhile.
func (r *run) extendDeadlines(d time.Duration) {
	if d < leaseholder.NewBackoff().First {
		return
	}
	for _, s := range r.segments {
		if s.search.Attempt > 0 {
			s.search.Deadline = s.search.Deadline.Add(d)
		}
	}
}
