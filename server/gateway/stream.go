package gateway

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/udf"
)

// A stream is a run of a map function. Each answer of a range is a page of outputs. A page is used only if the whole
// answer arrived. It is emitted in one message with the part of the span that it covers, and with a continuation that
// lists this part as done. So its outputs reach the client exactly once or not at all, whatever happens to the range
// or to this gateway in between.
//
// The leaseholder keeps nothing between two pages. A client that reads slowly blocks emit. No further pages are
// requested then, and at most Parallel+1 pages of full size are buffered, those in flight included. All but
// one of them count against Options.PrefetchBytes, so many paused streams keep one page each.

// ahead returns how many pages of an open segment may be buffered while another one is requested. Without key order
// it is one for every segment. In key order it is one for the frontier, so that its next page is made while this one
// is sent, and none for the others.
func (r *run) ahead(s, frontier *segment) int {
	if s == frontier || r.req.Stream && !r.req.KeyOrder {
		return 1
	}
	return 0
}

// prefetchBytes returns what a number of pages count against Options.PrefetchBytes. Until the first page has arrived,
// it assumes the worst. Pages beyond Parallel are small (see widening).
func (r *run) prefetchBytes(pages int) int64 {
	if !r.req.Stream || pages <= 1 {
		return 0
	}
	full := min(pages, r.g.o.Parallel)
	size := cmp.Or(r.largestPage, udf.MaxOutputBytes)
	return int64(full-1)*size + int64(pages-full)*size/smallPage
}

// mayPrefetch takes the memory for one more page, if the gateway has it.
func (r *run) mayPrefetch() bool {
	bytes := r.prefetchBytes(r.inFlight + len(r.pages) + 1)
	if bytes > 0 && r.g.prefetched.Load()-r.prefetched+bytes > r.g.o.PrefetchBytes {
		return false
	}
	r.setPrefetched(bytes)
	return true
}

func (r *run) setPrefetched(bytes int64) {
	r.g.prefetched.Add(bytes - r.prefetched)
	r.prefetched = bytes
}

func outputBytes(outputs [][]byte) (size int) {
	for _, output := range outputs {
		size += len(output)
	}
	return size
}

// buffer keeps a page until it is emitted.
func (r *run) buffer(page *segment) {
	page.status = buffered
	page.of.pages++
	r.largestPage = max(r.largestPage, int64(r.g.o.PageBytes), int64(outputBytes(page.outputs)))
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
