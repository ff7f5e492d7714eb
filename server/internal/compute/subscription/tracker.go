package subscription

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/spanindex"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/observe/activity"
)

const (
	// narrowFeeds is how many feeds of a range cover only what one run has read. The next feed covers the whole range.
	// So a few subscriptions do not fetch all writes of a busy range, and many do not need a long poll each.
	narrowFeeds = 4
	// maxFeedRanges is the number of ranges into which the span of a feed may split before its watches need new feeds.
	maxFeedRanges = 4
	// pollWait is how long a poll waits for a change. pollTimeout bounds how long a silent leaseholder or a stuck lock
	// can hide changes.
	pollWait, pollTimeout = 2 * time.Second, 5 * time.Second
	// pollInterval lets the changes of a busy range collect into pages.
	pollInterval = 5 * time.Millisecond
)

// tracker tells runs when what they have read has changed.
//
// Rule W10: A subscription misses no change of what its last run has read.
// A watch enters the index and joins its feeds under the mutex that also covers the matching of pages. If a feed began
// above the run's timestamp, or has already matched a change above it, the watch reads the missed interval by itself.
// A page of changes ends at the lock of a transaction (rule T13), so a transaction that unlocks late is not missed
// either. If changes cannot be read, for whatever reason, the view runs again.
//
// Without it: a write commits while the view runs, and the shared feed passes it before the view has said what it
// reads.
//
// Tests: in internal/suites/compute, TestW10AWriteDuringTheRun, TestW10SubscriptionsConverge.
type tracker struct {
	ranges  *clustermap.Map
	client  procedure.Client
	polling sync.WaitGroup
	mu      struct {
		sync.Mutex
		index   spanindex.Index[spanID]
		watches map[spanID]*watch
		lastID  spanID
		feeds   map[string][]*feed // by the first key of their range
	}
}

// spanID identifies one span of a watch in the index.
type spanID uint64

// watch waits for the first change of what a run has read.
type watch struct {
	at    hlc.Timestamp
	spans []spanID
	feeds []*feed
	stale <-chan struct{} // closed by fire
	fire  context.CancelFunc
}

// feed reads the changes of a span for as long as it has watches.
type feed struct {
	span    keys.Span
	place   string        // its key in tracker.mu.feeds
	passed  hlc.Timestamp // all changes above this timestamp are still to be matched
	watches map[*watch]struct{}
	stop    context.CancelFunc
}

// watch begins to wait for a change above at. The caller must release the watch. REQUIRES: the spans come from widen.
func (t *tracker) watch(spans []keys.Span, at hlc.Timestamp) *watch {
	ctx, fire := context.WithCancel(context.Background())
	w := &watch{at: at, stale: ctx.Done(), fire: fire}
	hulls := t.hulls(spans)

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, span := range spans {
		t.mu.lastID++
		t.mu.index.Set(t.mu.lastID, span)
		t.mu.watches[t.mu.lastID] = w
		w.spans = append(w.spans, t.mu.lastID)
	}
	for _, h := range hulls {
		f := t.feedFor(h, at)
		f.watches[w] = struct{}{}
		w.feeds = append(w.feeds, f)
		if f.passed > at { // the feed is ahead of the run, so a temporary one reads the changes in between
			t.follow(ctx, &feed{span: h.read}, frontier.Frontier{{Span: h.read, Done: at}}, f.passed, fire)
		}
	}
	return w
}

// hull is the smallest span around what a run has read in one range, and the span of that range.
type hull struct{ read, whole keys.Span }

// hulls returns a hull for each range that the spans touch, according to the node's map. An outdated map costs only
// efficiency, because a feed follows its span into whatever ranges have it.
func (t *tracker) hulls(spans []keys.Span) (out []hull) {
	for _, span := range spans {
		id, _ := keys.KeyspaceOf(span.Start)
		for p := range t.ranges.Pieces(span) {
			h := hull{p.Span, p.Span}
			if !p.Hole() {
				h.whole = p.Route.Descriptor.Span.Intersect(keys.Layout{ID: id}.All())
			}
			if last := len(out) - 1; last >= 0 && out[last].whole.Equal(h.whole) {
				out[last].read.End = h.read.End
			} else {
				out = append(out, h)
			}
		}
	}
	return out
}

// feedFor returns a feed that covers a hull. If there is none, it starts one for the changes above the timestamp from.
// REQUIRES: mu.
func (t *tracker) feedFor(h hull, from hlc.Timestamp) *feed {
	place := string(h.whole.Start)
	others := t.mu.feeds[place]
	for _, f := range slices.Backward(others) { // the newest first, so that narrow feeds end once a wide one exists
		if f.span.ContainsSpan(h.read) {
			return f
		}
	}

	ctx, stop := context.WithCancel(context.Background())
	f := &feed{span: h.read, place: place, passed: from, watches: map[*watch]struct{}{}, stop: stop}
	if len(others) >= narrowFeeds {
		f.span = h.whole
	}
	t.mu.feeds[place] = append(others, f)
	t.follow(ctx, f, frontier.Frontier{{Span: f.span, Done: from}}, hlc.Max, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.end(f)
	})
	return f
}

// follow starts a goroutine that matches the changes after the frontier done and up to upTo, which may be hlc.Max. It
// calls giveUp if a poll fails, or if the span of the feed has split into too many ranges.
func (t *tracker) follow(ctx context.Context, f *feed, done frontier.Frontier, upTo hlc.Timestamp, giveUp func()) {
	t.polling.Go(func() {
		for range retry.Pace(ctx, pollInterval) {
			req := done.Request()
			req.Watch = activity.Unlisted
			if upTo == hlc.Max {
				req.WaitMs = pollWait.Milliseconds()
			} else if req.UpTo == 0 {
				req.UpTo = uint64(upTo)
			}

			answer := t.poll(ctx, req)
			page := answer.Response.GetChanges()
			covered := answer.Covered
			split := !covered.ContainsSpan(api.SpanFromProto(req.Span))
			tooManyRanges := split && len(t.ranges.Tile(f.span)) > maxFeedRanges
			if answer.Err != nil || tooManyRanges {
				giveUp()
				return
			}
			if split { // another goroutine follows the part of the span that lies beyond this range
				t.follow(ctx, f, done.Within(keys.Span{Start: covered.End}), upTo, giveUp)
				done = done.Within(keys.Span{End: covered.End})
			}

			t.match(f, page.Changes)
			if done = done.After(page, len(page.Changes)); done.Oldest() >= upTo {
				return
			}
		}
	})
}

func (t *tracker) poll(ctx context.Context, req *locuspb.ChangesRequest) clientcore.Done {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	db, err := t.client.DB(ctx)
	if err != nil {
		return clientcore.Done{Err: err}
	}
	return rawclient.Of(db).Do(ctx, clientcore.Op{
		Request: &locuspb.Request{Op: &locuspb.Request_Changes{Changes: req}},
	})
}

// match fires the watches that have read the key of a change before that change.
func (t *tracker) match(f *feed, changes []*locuspb.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range changes {
		at := hlc.Timestamp(c.Timestamp)
		f.passed = max(f.passed, at)
		var stale []*watch
		for id := range t.mu.index.Overlapping(keys.Span{Start: c.Key, End: keys.Next(c.Key)}) {
			if w := t.mu.watches[id]; w.at < at {
				stale = append(stale, w)
			}
		}
		for _, w := range stale {
			t.retire(w)
		}
	}
}

// retire fires a watch and takes it out of the index. The watch stays in its feeds until it is released, which keeps
// them alive for the next run. REQUIRES: mu.
func (t *tracker) retire(w *watch) {
	for _, id := range w.spans {
		t.mu.index.Delete(id)
		delete(t.mu.watches, id)
	}
	w.spans = nil
	w.fire()
}

// release ends a watch, and the feeds that no other one needs.
func (t *tracker) release(w *watch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retire(w)
	for _, f := range w.feeds {
		delete(f.watches, w)
		if len(f.watches) == 0 {
			t.end(f)
		}
	}
}

// end stops a feed, and fires its watches. It is idempotent. REQUIRES: mu.
func (t *tracker) end(f *feed) {
	f.stop()
	for w := range f.watches {
		w.fire()
	}
	rest := slices.DeleteFunc(t.mu.feeds[f.place], func(other *feed) bool { return other == f })
	t.mu.feeds[f.place] = rest
	if len(rest) == 0 {
		delete(t.mu.feeds, f.place)
	}
}
