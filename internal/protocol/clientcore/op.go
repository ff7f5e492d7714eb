package clientcore

import (
	"cmp"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Instant is a time on the driver's monotonic clock, counted from an origin that the driver chooses.
type Instant = time.Duration

// OpID identifies an operation of one Core and is never reused. 0 is no operation.
type OpID uint64

// Op is an operation that a caller submits. Exactly one of Request, Fresh, FreshKeys and Locate is
// set.
type Op struct {
	// Request holds the operation (get, scan, write, call or changes) and, for reads, the consistency. The Core
	// fills in all other fields, and owns the request from Submit on. A span may cover many ranges: the answer
	// is about one of them, and Done.Covered says about which part of the span.
	Request *locuspb.Request
	// Fresh asks for a timestamp at or above every write that was acknowledged before Submit, on all ranges of the
	// span (rule C2). Done.Timestamp returns it.
	Fresh *keys.Span
	// FreshKeys asks for the same on the ranges that contain these keys. They are sorted.
	FreshKeys [][]byte
	// WillRead tells the ranges of a fresh timestamp that all of them are about to be read at it.
	WillRead bool
	// Locate asks for the parts into which range boundaries cut the span, by the cached routes. Done.Tiles returns
	// them.
	Locate *keys.Span
	// Deadline is when the operation ends at the latest. Required.
	Deadline Instant
	// Identity gives a command a permanent name, which other processes can use too. nil: the command gets a number of
	// one of the Core's sessions.
	Identity *Identity
	// Token is a timestamp that the operation has to come after, in addition to everything that this Core has seen.
	// 0: none.
	Token hlc.Timestamp
	// Traceparent is sent with each request. If it is set, Done reports the retries.
	Traceparent string
	// Tag is returned in Done.
	Tag any
}

// Done is the result of an operation.
type Done struct {
	ID  OpID
	Tag any
	// Response is the answer of the range; set if and only if Err is nil and the operation had a Request.
	Response *locuspb.Response
	// Covered is the part of a request's span that the answer is about.
	Covered keys.Span
	// Tiles answers Locate.
	Tiles []keys.Span
	// Timestamp answers Fresh and FreshKeys.
	Timestamp hlc.Timestamp
	Err       error
	// Range and Store got the last attempt. They are set with Response.
	Range ids.RangeID
	Store ids.StoreID
	// Retries has the first maxRetries attempts after the first one, if the operation had a Traceparent.
	Retries []Retry
}

// Retry is an attempt other than the first.
type Retry struct {
	At     Instant
	Reason api.Code // of the last error before it
}

const maxRetries = 32

// trace is the state of a traced operation. The children of a fresh timestamp share that of their parent.
type trace struct {
	parent  string
	retries []Retry
}

func (t *trace) retried(at Instant, cause error) {
	if t != nil && len(t.retries) < maxRetries {
		t.retries = append(t.retries, Retry{at, cmp.Or(api.CodeOf(cause), api.CodeRetry)})
	}
}

// kind says how an operation is routed and retried.
type kind uint8

const (
	kindRead    kind = iota // get, scan, clock_at
	kindCommand             // write, or call on a key: numbered in a session
	kindPure                // call that touches no key: goes to any store, and is retried like a read
	kindFresh
	kindLocate
	kindRelease // see release.go
	kindPing    // see ping.go
)

// phase is the state of an operation; see the diagram at op.
type phase uint8

const (
	phaseNew       phase = iota
	phaseRouting         // parked until routes arrive, or a reply with Locus's clock
	phaseNumbering       // a command that waits for a number, because all session windows are full
	phaseBackoff         // waits before its next attempt
	phaseSent            // a request was sent and not answered
	phaseGather          // a fresh timestamp that waits for the clocks of the ranges
	phaseQueued          // a fresh timestamp that waits for others to finish (maxChildren)
	phaseDone
)

// op is an operation from Submit to Done.
//
//	new --> routing --> sent --> done
//	          |  ^      |  ^
//	          v  |      v  |
//	      numbering    backoff
type op struct {
	id       OpID
	kind     kind
	phase    phase
	tmpl     *locuspb.Request
	key      []byte
	span     keys.Span // of scan, fresh and locate; for a child of fresh, the part of the span that it covers
	reverse  bool
	willRead bool // Op.WillRead
	stale    bool // a read that any replica may answer: it allows staleness, or is of an old snapshot
	deadline Instant
	token    hlc.Timestamp // Op.Token
	tag      any
	trace    *trace // nil: it is not traced
	size     int    // bytes that count against Options.MaxBytes

	// Only for commands: how the command is numbered. Exactly one of session and identity is set once the command was
	// sent.
	identity     *Identity
	session      *session
	number       uint64
	sentFloor    uint64 // the session's floor in the last attempt
	firstAttempt hlc.Timestamp
	repeated     bool // a request with this number was sent before
	brief        bool // a range had no room for it as a long command, so it gets less time (briefCommand)

	// The current attempt, or the last one.
	attempt        uint16
	sentAt         Instant
	store          *store
	link           uint64
	route          *route // the route that the attempt used; it may have been evicted from the cache since
	rangeID        ids.RangeID
	bounds         uint64
	term           ids.Term // term of the leaseholder that the attempt was sent to; 0: the leaseholder was not known
	covered        keys.Span
	pinned         bool // a stale read that a replica refused, so that it has to go to the leaseholder
	refused        bool // the last attempt certainly did nothing
	answered       bool // the last attempt was answered with the command's outcome
	mayHaveApplied bool // some attempt before the last may have taken effect, or may still do so
	redirect       uint8
	backoffs       uint8
	timeouts       uint8        // number of attempts that got no answer in time
	fixedDelay     bool         // the server said how long to wait, so a better route does not end the wait
	misses         uint8        // consecutive routing errors that brought no better route
	refusals       api.Refusals // of replicas whose history does not reach back to the timestamp; the others are asked
	lastErr        error

	// Only for fresh timestamps: the parent waits for its pending children, each of which asks one range for its
	// clock.
	parent  *op
	pending int
	clock   hlc.Timestamp
	keys    [][]byte // Op.FreshKeys; nil: all of the span

	when       Instant // the time at which timers returns the operation
	slot       int     // index in timers; -1: not there
	prev, next *op     // all live operations, by age
}

// classify reads the kind and the routing key of an operation; false if the operation is not valid.
func classify(o *op, in *Op) bool {
	o.willRead = in.WillRead
	switch {
	case in.Fresh != nil:
		o.kind = kindFresh
		o.span = *in.Fresh
		o.key = in.Fresh.Start
		return in.Request == nil && in.Locate == nil && in.FreshKeys == nil && !o.span.Empty()
	case len(in.FreshKeys) > 0:
		o.kind = kindFresh
		o.keys = in.FreshKeys
		o.key = in.FreshKeys[0]
		o.span = keys.Span{Start: o.key, End: keys.Next(o.keys[len(o.keys)-1])}
		return in.Request == nil && in.Locate == nil && !o.span.Empty()
	case in.Locate != nil:
		o.kind = kindLocate
		o.span = *in.Locate
		o.key = in.Locate.Start
		return in.Request == nil && !o.span.Empty()
	case in.Request == nil:
		return false
	}
	level := in.Request.Consistency.GetLevel()
	o.stale = level == locuspb.ConsistencyLevel_BOUNDED_STALENESS || level == locuspb.ConsistencyLevel_EVENTUAL
	switch x := in.Request.Op.(type) {
	case *locuspb.Request_Get:
		o.kind, o.key = kindRead, x.Get.GetKey()
	case *locuspb.Request_Scan:
		o.kind, o.reverse = kindRead, x.Scan.GetReverse()
		o.span = keys.Span{Start: x.Scan.GetSpan().GetStart(), End: x.Scan.GetSpan().GetEnd()}
		if len(o.span.End) == 0 {
			o.span.End = nil
		}
		o.key = o.span.Start
		return !o.span.Empty()
	case *locuspb.Request_Changes:
		o.kind, o.span = kindRead, api.SpanFromProto(x.Changes.GetSpan())
		o.key = o.span.Start
		return !o.span.Empty()
	case *locuspb.Request_Write:
		o.kind, o.key = kindCommand, message.WriteKey(x.Write)
		o.size = writeSize(x.Write)
		return o.key != nil
	case *locuspb.Request_Call:
		o.kind, o.key = kindCommand, x.Call.GetKey()
		o.size = len(x.Call.GetArgument())
		if len(o.key) == 0 {
			o.kind = kindPure
		}
	case *locuspb.Request_Reservation:
		o.kind, o.key = kindRead, message.RoutingKey(in.Request)
		return len(o.key) > 0
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends, *locuspb.Request_Procedure:
		o.kind = kindCommand
		o.key = message.RoutingKey(in.Request)
		o.size = in.Request.SizeVT()
		return len(o.key) > 0
	case *locuspb.Request_Task:
		o.kind, o.key = kindCommand, x.Task.GetKey()
		o.size = len(x.Task.GetTask().GetArgument())
		if len(x.Task.GetRecords()) > 0 {
			o.size = x.Task.SizeVT()
		}
		if a := x.Task.GetAction(); a == locuspb.TaskRequest_GET || a == locuspb.TaskRequest_LIST {
			o.kind = kindRead
		}
		return len(o.key) > 0
	default:
		return false
	}
	return true
}

func writeSize(w *locuspb.WriteRequest) int {
	n := 0
	for _, m := range w.Mutations {
		n += len(m.GetKey()) + len(m.GetValue())
	}
	for _, m := range w.Extra {
		n += len(m.GetKey()) + len(m.GetValue())
	}
	for _, c := range w.Conditions {
		n += len(c.GetKey()) + len(c.GetValue())
	}
	return n
}

// requestID identifies one attempt, so that a late answer is matched to the attempt that it belongs to.
func (o *op) requestID() uint64 { return uint64(o.id)<<16 | uint64(o.attempt) }

func splitRequestID(id uint64) (OpID, uint16) { return OpID(id >> 16), uint16(id) }

// message builds the request of the current attempt. The first attempt sends the caller's own message. That message
// may still be queued when the next attempt is built, so later attempts are new messages that share only what the
// caller set.
func (o *op) message(token hlc.Timestamp, timeout time.Duration) *locuspb.Request {
	m := o.tmpl
	s, scan := m.Op.(*locuspb.Request_Scan)
	if o.attempt > 1 || o.clipped() || m.Idempotency != nil {
		m = &locuspb.Request{Consistency: o.tmpl.Consistency, Bulk: o.tmpl.Bulk, Op: o.tmpl.Op}
	}
	m.Id = o.requestID()
	if o.trace != nil {
		m.Traceparent = o.trace.parent
	}
	m.RangeId, m.BoundsEpoch = uint64(o.rangeID), o.bounds
	m.Token = uint64(token)
	m.TimeoutMs = max(timeout.Milliseconds(), 1)
	if o.kind == kindCommand {
		m.Session = o.sessionHeader()
	}
	if m.Idempotency = o.tmpl.Idempotency; m.Idempotency != nil {
		m.Op = &locuspb.Request_Keyed{Keyed: &locuspb.Request{Op: m.Op}}
	}
	if scan {
		m.Op = &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{
			Span:     &locuspb.Span{Start: o.covered.Start, End: o.covered.End},
			Reverse:  s.Scan.Reverse,
			Limit:    s.Scan.Limit,
			MaxBytes: s.Scan.MaxBytes,
			KeysOnly: s.Scan.KeysOnly,
		}}
	}
	if c := m.GetChanges(); c != nil {
		m.Op = &locuspb.Request_Changes{Changes: o.changes(c)}
	}
	return m
}

// clipped reports whether each attempt asks only for the part of the operation's span that lies in its range.
func (o *op) clipped() bool { return o.tmpl.GetScan() != nil || o.feeds() }

// feeds reports whether the operation is a request for changes.
func (o *op) feeds() bool { return o.tmpl.GetChanges() != nil }

// background reports whether the client sends the operation by itself, in addition to those of its callers.
func (o *op) background() bool { return o.feeds() || o.tmpl.GetReservation() != nil }

// changes returns the request for changes of the current attempt. If the range has only a part of the span, the request does
// not wait: meanwhile nobody would watch the rest.
func (o *op) changes(c *locuspb.ChangesRequest) *locuspb.ChangesRequest {
	out := &locuspb.ChangesRequest{
		Kind: c.Kind, Span: api.SpanToProto(o.covered), From: c.From, UpTo: c.UpTo, MaxBytes: c.MaxBytes, MaxAgeMs: c.MaxAgeMs,
		Where: c.Where, Previous: c.Previous, Causes: c.Causes, Expiries: c.Expiries, AnyReplica: o.refusals.Any(), Watch: c.Watch,
		Cursor: c.Cursor, ExpiringBy: c.ExpiringBy, Dropped: c.Dropped, Types: c.Types, ReadTypes: c.ReadTypes,
	}
	if o.covered.Equal(o.span) {
		out.WaitMs = c.WaitMs
	}
	return out
}

// opList is the list of live operations, oldest first. Going over all operations needs a fixed order to be
// reproducible, which a map does not have.
type opList struct{ first, last *op }

func (l *opList) add(o *op) {
	o.prev = l.last
	if l.last != nil {
		l.last.next = o
	} else {
		l.first = o
	}
	l.last = o
}

func (l *opList) remove(o *op) {
	if o.prev != nil {
		o.prev.next = o.next
	} else {
		l.first = o.next
	}
	if o.next != nil {
		o.next.prev = o.prev
	} else {
		l.last = o.prev
	}
	o.prev, o.next = nil, nil
}
