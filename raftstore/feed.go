package raftstore

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
)

// The engine keeps every version for the retention window, so "all changes of this span above T" is an ordinary read. A
// watcher repeats it with a newer T, and no store remembers a watcher between two requests. Splits, moves and new leaders
// therefore need no handover.
//
//	request --> the range has reached T? --> read a page --> empty, and there is time left? --> answer
//	                 ^                       (feed_page.go)              |
//	                 +----- a change, the time, a lost lead ---- parked (feed_wait.go)

// Feed has what a node adds to a request for changes. The zero value adds nothing.
type Feed struct {
	// Match selects records, by their global keys and their values (rule W8). It is not called concurrently.
	Match func(key, value []byte) (bool, error)
	// Check is called before and after a page is read, and now and then while the request is parked. Its error is the answer.
	// It must be quick, and must not call the store.
	Check func() error
	// Pacer says when a page may be made.
	Pacer Pacer
}

// Pacer bounds the memory of pages that are made for one client and not yet sent. One entry may wake thousands of its requests.
type Pacer interface {
	// Enter calls f, at once or later, when there is room for a page. It does not wait.
	Enter(f func())
	// Leave is called once for each f, after the page was answered or found empty.
	Leave()
}

// noPacer has room for all pages.
type noPacer struct{}

func (noPacer) Enter(f func()) { f() }
func (noPacer) Leave()         {}

// feedRequest is a request for changes, from its arrival to its answer. One step at a time works on it.
type feedRequest struct {
	Feed
	r     *Replica
	req   *locuspb.Request
	op    *locuspb.ChangesRequest
	span  keys.Span
	reply func(*locuspb.Response)
	// from begins as that of the request, and rises while the span has no change.
	from hlc.Timestamp
	// until is when the request stops waiting, on the store's monotonic clock; 0: it does not wait, or not any more.
	until time.Duration
}

// ReadChanges answers a request for changes. It calls done exactly once, on an arbitrary worker, unless the Pacer never has room.
func (s *Store) ReadChanges(req *locuspb.Request, f Feed, done func(*locuspb.Response)) {
	op := req.GetChanges()
	q := &feedRequest{Feed: f, req: req, op: op, span: api.SpanFromProto(op.GetSpan()), from: hlc.Timestamp(op.GetFrom())}
	q.reply = func(resp *locuspb.Response) {
		resp.Id = req.Id
		done(resp)
	}
	if q.Pacer == nil {
		q.Pacer = noPacer{}
	}
	var err error
	if q.r, err = s.replicaFor(req); err == nil {
		err = checkChanges(op, q.span)
	}
	if err != nil {
		q.fail(err)
		return
	}
	if wait := waitOf(req); wait > 0 {
		q.until = s.opts.Monotonic() + wait
	}
	if op.Kind == locuspb.ChangesRequest_BEGIN && !op.AnyReplica {
		q.r.confirmLeadership(hlc.Timestamp(req.Token), q.unlessFailed(q.start)) // rule W2
		return
	}
	q.start()
}

func checkChanges(op *locuspb.ChangesRequest, span keys.Span) error {
	switch {
	case span.Empty():
		return &api.InvalidArgumentError{Reason: "the span's start must be before its end"}
	case op.Kind < 0 || op.Kind > locuspb.ChangesRequest_BEGIN:
		return &api.InvalidArgumentError{Reason: "the request for changes is of an unknown kind"}
	case op.From == 0 && (op.Kind != locuspb.ChangesRequest_BEGIN || op.AnyReplica):
		return &api.InvalidArgumentError{Reason: "a request for changes needs a timestamp"}
	case op.UpTo != 0 && op.UpTo < op.From:
		return &api.InvalidArgumentError{Reason: "a request for changes ends before it begins"}
	}
	return nil
}

// waitOf returns how long a request may be parked. Its answer has to arrive before the client gives up.
func waitOf(req *locuspb.Request) time.Duration {
	ms := message.Wait(req).Milliseconds()
	if req.TimeoutMs > 0 {
		ms = min(ms, req.TimeoutMs-req.TimeoutMs/10)
	}
	return time.Duration(ms) * time.Millisecond
}

func (q *feedRequest) fail(err error) { q.reply(&locuspb.Response{Error: api.ToProto(err)}) }

// unlessFailed returns a callback that goes on with next, or answers with its error.
func (q *feedRequest) unlessFailed(next func()) func(error) {
	return func(err error) {
		if err != nil {
			q.fail(err)
			return
		}
		next()
	}
}

// start reads a page, once the range's log has reached the timestamps of the request. They may come from another range,
// whose clock is ahead: this one could still commit a write below them (rule W2).
func (q *feedRequest) start() {
	st := q.r.snapshot()
	switch need := max(q.from, hlc.Timestamp(q.op.UpTo), 1); {
	case !st.leaseholder && !q.op.AnyReplica:
		q.fail(q.r.notLeaseholder())
	case !st.leaseholder && q.op.Kind == locuspb.ChangesRequest_CHANGES && st.applied.TS <= q.from:
		// The follower may be cut off. After an empty page its client would ask it again at once, and never ask another.
		q.fail(q.r.notLeaseholder())
	case st.applied.TS < need:
		q.r.whenClosed(need, q.unlessFailed(q.schedule))
	default:
		q.schedule()
	}
}

func (q *feedRequest) schedule() {
	q.Pacer.Enter(func() {
		q.r.store.exec.Go(QueueRead, func() {
			defer q.Pacer.Leave()
			q.serve()
		})
	})
}

// serve answers with the next page, or waits if that is empty.
func (q *feedRequest) serve() {
	s := q.r.store
	if err := q.check(); err != nil {
		q.fail(err)
		return
	}
	q.awaitExpiries()
	feed := q.r.openFeed()
	p := newPage(q)
	err := p.read(feed)
	if err == nil && len(p.changes) > 0 {
		err = q.check() // the page may have the deletes of a keyspace that was dropped since the first check
	}
	if err != nil {
		q.fail(err)
		return
	}
	stands := q.op.Kind != locuspb.ChangesRequest_CHANGES || p.to == hlc.Timestamp(q.op.From)
	if len(p.changes) == 0 && len(p.held) > 0 && (stands || p.span.Equal(q.span) && s.opts.Monotonic() < q.until) {
		q.from = p.to
		q.awaitLocks(p)
		return
	}
	if len(p.changes) > 0 || len(p.held) > 0 || q.until == 0 || !p.span.Equal(q.span) || feed == nil {
		q.answer(p)
		return
	}
	q.from = p.to
	if s.opts.Monotonic() < q.until {
		q.wait(feed, p)
		return
	}
	q.until = 0
	if age := q.op.MaxAgeMs; age <= 0 || p.to >= s.clock.Now().AddMillis(-age) {
		q.answer(p)
		return
	}
	q.r.seq.submit(&command{closeNow: true, done: func(resp *locuspb.Response) { q.unlessFailed(q.start)(api.FromProto(resp.Error)) }})
}

// awaitLocks waits for the locks that keep a request from getting any further. An empty page would make its client ask again at once.
func (q *feedRequest) awaitLocks(p *page) {
	q.r.awaitLocks(p.held, p.span.Start, ended, func(err error) {
		switch {
		case err == nil:
			q.start()
		case api.CodeOf(err) == api.CodeOverloaded && q.op.Kind == locuspb.ChangesRequest_CHANGES && q.from > hlc.Timestamp(q.op.From):
			q.answer(p) // it has got somewhere since it came
		default:
			q.fail(err)
		}
	})
}

func (q *feedRequest) check() error {
	if q.r.store.stopped() {
		return errStopping
	}
	if q.Check == nil {
		return nil
	}
	return q.Check()
}

func (q *feedRequest) answer(p *page) {
	q.r.store.metrics.changesRead.Add(uint64(len(p.changes)))
	q.reply(&locuspb.Response{Timestamp: uint64(p.to), Result: &locuspb.Response_Changes{Changes: &locuspb.ChangesResponse{
		Span: api.SpanToProto(p.span), To: uint64(p.to), Changes: p.changes, Existing: q.op.Kind == locuspb.ChangesRequest_EXISTING,
		Expiries: q.op.Expiries,
	}}})
}
