package feed

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// Request is a request for changes, with what the node adds to it. raftstore.Feed explains Match, Check and Pacer, each
// of which may be nil.
type Request struct {
	Req *locuspb.Request
	// Wait is how long the request may be parked.
	Wait  time.Duration
	Match func(key, value []byte) (bool, error)
	Check func() error
	Pacer Pacer
	// NoRoom treats the request as if Options.WaitingBytes were used up.
	NoRoom bool
	// Done is called exactly once, unless the Pacer never has room.
	Done func(*locuspb.Response)
}

// Pacer calls f when there is room for a page. Leave is called after each f.
type Pacer interface {
	Enter(f func())
	Leave()
}

// noPacer has room for all pages.
type noPacer struct{}

func (noPacer) Enter(f func()) { f() }
func (noPacer) Leave()         {}

// request is a request for changes, from its arrival to its answer. One step at a time works on it.
type request struct {
	Request
	feeds *Feeds
	r     Range
	op    *locuspb.ChangesRequest
	span  keys.Span
	// from begins as that of the request, and rises while the span has no change.
	from hlc.Timestamp
	// until is when the request stops waiting, on the store's monotonic clock; 0: it does not wait, or not any more.
	until time.Duration
	// skipped is the size of the changes that the request has read and left out. It does not wait beyond a page of them, so
	// that its reader's position stays close to the range's newest entry.
	skipped  int
	answered bool
}

// Read answers a request for the changes of a range. It does not wait.
//
// Rule W2: Every write that begins after Watch returns is delivered.
// Unless the caller gives a timestamp, all ranges start at the highest of their applied timestamps, which are read
// linearizably. A range that has not reached the start timestamp first closes it (rule C1, see start) and waits for the
// locks below it. The client's Watch returns when all ranges have responded (internal/protocol/clientcore/feed.go: Begun, even).
//
// Without it: the watch starts at 1000, and a range with a slow clock commits a later write at 950. Or a transaction
// locks b at 990, the watch starts at 1000, a get sees the old value of a, and the transaction then commits at 995. Or
// two ranges start on different sides of a commit, and half of the transaction is delivered.
//
// Tests: TestW2ARangeClosesTheBeginning, TestW2ADeposedLeaderBeginsNothing, TestW2ABeginningWaitsForLocks,
// TestAllRangesBeginAtOneTimestamp.
func (fs *Feeds) Read(r Range, req Request) {
	op := req.Req.GetChanges()
	q := &request{Request: req, feeds: fs, r: r, op: op, span: api.SpanFromProto(op.GetSpan()), from: hlc.Timestamp(op.GetFrom())}
	if q.Pacer == nil {
		q.Pacer = noPacer{}
	}
	if err := checkChanges(op, q.span); err != nil {
		q.fail(err)
		return
	}
	if q.Wait > 0 {
		q.until = fs.o.Monotonic() + q.Wait
	}
	if op.Kind == locuspb.ChangesRequest_BEGIN && !op.AnyReplica {
		r.ConfirmLeadership(hlc.Timestamp(q.Req.Token), q.unlessFailed(q.start))
		return
	}
	q.start()
}

func checkChanges(op *locuspb.ChangesRequest, span keys.Span) error {
	switch {
	case span.Empty():
		return &api.InvalidArgumentError{Reason: "the span's start must be before its end"}
	case op.Kind < 0 || op.Kind > locuspb.ChangesRequest_RECORDS:
		return &api.InvalidArgumentError{Reason: "the request for changes is of an unknown kind"}
	case op.Kind == locuspb.ChangesRequest_RECORDS && op.UpTo == 0,
		op.Kind != locuspb.ChangesRequest_RECORDS && op.From == 0 && (op.Kind != locuspb.ChangesRequest_BEGIN || op.AnyReplica):
		return &api.InvalidArgumentError{Reason: "a request for changes needs a timestamp"}
	case op.UpTo != 0 && op.UpTo < op.From:
		return &api.InvalidArgumentError{Reason: "a request for changes ends before it begins"}
	}
	return nil
}

func (q *request) reply(resp *locuspb.Response) {
	invariant.Check(!q.answered, "a request for changes is answered twice")
	q.answered, resp.Id = true, q.Req.Id
	q.Done(resp)
}

func (q *request) fail(err error) { q.reply(&locuspb.Response{Error: api.ToProto(err)}) }

// unlessFailed returns a callback that goes on with next, or answers with its error.
func (q *request) unlessFailed(next func()) func(error) {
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
func (q *request) start() {
	leaseholder, applied := q.r.Role()
	switch need := max(q.from, hlc.Timestamp(q.op.UpTo), 1); {
	case !leaseholder && !q.op.AnyReplica:
		q.fail(q.r.NotLeaseholder())
	case !leaseholder && q.op.Kind == locuspb.ChangesRequest_CHANGES && applied <= q.from:
		// The follower may be cut off. After an empty page its client would ask it again at once, and never ask another
		// (rule W5).
		q.fail(q.r.NotLeaseholder())
	case applied < need:
		q.r.WhenClosed(need, q.unlessFailed(q.schedule))
	default:
		q.schedule()
	}
}

func (q *request) schedule() {
	q.Pacer.Enter(func() {
		q.feeds.o.Store.Go(func() {
			defer q.Pacer.Leave()
			q.serve()
		})
	})
}

// serve answers with the next page, or waits if that is empty.
func (q *request) serve() {
	o := &q.feeds.o
	if err := q.check(); err != nil {
		q.fail(err)
		return
	}
	q.awaitExpiries()
	watched := q.r.Watch()
	if watched != nil {
		watched.used.Store(int64(o.Monotonic()))
	}
	p := newPage(q)
	err := p.read(watched)
	if err == nil && len(p.changes) > 0 {
		err = q.check() // the page may have the deletes of a keyspace that was dropped since the first check
	}
	if err != nil {
		q.fail(err)
		return
	}
	stands := q.op.Kind != locuspb.ChangesRequest_CHANGES || p.to == hlc.Timestamp(q.op.From)
	if len(p.changes) == 0 && len(p.held) > 0 && (stands || p.span.Equal(q.span) && o.Monotonic() < q.until) {
		q.from = p.to
		q.awaitLocks(p)
		return
	}
	q.skipped += p.bytes
	hasProgress := len(p.changes) > 0 || q.skipped >= maxPageBytes
	if hasProgress || len(p.held) > 0 || q.until == 0 || !p.span.Equal(q.span) || watched == nil {
		q.answer(p)
		return
	}
	q.from = p.to
	if o.Monotonic() < q.until {
		q.wait(watched, p)
		return
	}
	q.until = 0
	if age := q.op.MaxAgeMs; age <= 0 || p.to >= o.Clock.Now().AddMillis(-age) {
		q.answer(p)
		return
	}
	q.r.CloseNow(q.unlessFailed(q.start))
}

// awaitLocks waits for the locks that keep a request from getting any further. An empty page would make its client ask again at once.
func (q *request) awaitLocks(p *page) {
	q.r.AwaitLocks(p.held, p.span.Start, func(err error) {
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

func (q *request) check() error {
	if err := q.feeds.o.Store.Stopped(); err != nil || q.Check == nil {
		return err
	}
	return q.Check()
}

func (q *request) answer(p *page) {
	if invariant.Enabled {
		p.verify()
	}
	q.feeds.o.Changes.Add(uint64(len(p.changes)))
	q.reply(&locuspb.Response{Timestamp: uint64(p.to), Result: &locuspb.Response_Changes{Changes: &locuspb.ChangesResponse{
		Span: api.SpanToProto(p.span), To: uint64(p.to), Changes: p.changes, Existing: q.op.Kind == locuspb.ChangesRequest_EXISTING,
		Expiries: q.op.Expiries, Next: p.cursor, ClusterVersion: q.feeds.o.Store.ClusterVersion(),
	}}})
}
