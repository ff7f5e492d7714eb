package raftstore

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Procedure is the call of a procedure that the sequencer of its home range tries to run as one command.
//
// Rule T28: A run at home is a command like a function call.
// It reads the overlay, and waits for locks, reservations and taken keys as a call does (rules T5, T18 and A5). Its
// result or error is always stored under the caller's session, where the commits of the transaction loop look too (rule
// T24). If the session has an outcome, the procedure does not run, and the response waits for the delivery of that
// outcome's writes (rule T9). A run that leaves the range stores nothing.
//
// Without it: a call fails at home, and its delayed copy commits through the loop. Or a run reads a key whose
// transaction has committed elsewhere, and overwrites the value that the lock is about to deliver.
//
// Tests: TestT28…; the simulation (procedures.go).
type Procedure interface {
	// Run runs the procedure once, and must bound its time. It is called again after an access has returned ErrLocked.
	// Any error but that and ErrLeftHome is the outcome of the call.
	Run(*Home) (*locuspb.CallResponse, error)
}

// ErrLeftHome drops a run that needs more than the sequencer of its home range can give it.
var ErrLeftHome error = &api.RetryError{Reason: "the procedure has to run outside its home range"}

var leftHome = api.ToProto(ErrLeftHome)

// LeftHome reports whether a response says that the request for a Procedure has had no effect, and needs the
// transaction loop.
func LeftHome(resp *locuspb.Response) bool { return resp.Error == leftHome }

// maxHomeWait bounds the wait of a run at home for locks and reservations. The transaction loop then takes over, which
// queues for keys by age and reports contention as a conflict. It is below the second after which a writer ends a
// reservation (rule T18).
const maxHomeWait = 500 * time.Millisecond

// callsPerProcedure is the factor by which the threshold of a slow call is higher for a procedure. A whole
// transaction with a few hundred reads takes about a millisecond, and each slow run needs an entry of its own.
const callsPerProcedure = 4

// usualWrites is room for a row, its index entries and a job.
const usualWrites = 6

// homeCall is the state of a command that runs a Procedure.
type homeCall struct {
	Procedure
	// decided: a run of this command has ended with an outcome, so its response is not one from the session table.
	decided bool
}

// admitAtHome passes the call of a procedure to admission control. The sequencer checks its route.
func (r *Replica) admitAtHome(req *locuspb.Request, p Procedure, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	size := keys.CallBytes(req.GetProcedure().GetKey(), req.GetProcedure().GetArgument())
	if p == nil || size > r.store.opts.MaxCommandBytes {
		reply(&locuspb.Response{Error: leftHome})
		return
	}
	r.admit(r.snapshot().desc, req, attached{procedure: p}, size, tl, reply)
}

// submitAtHome queues the call of a procedure.
func (r *Replica) submitAtHome(req *locuspb.Request, p Procedure, size int, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	call := &homeCall{Procedure: p}
	r.seq.submit(&command{req: req, witness: req.Witness, home: call, bytes: size, arrived: r.store.arrival(), timeline: tl, done: func(resp *locuspb.Response) {
		if call.decided {
			reply(resp)
			return
		}
		earlier := &try{transaction: &transaction{r: r, req: req, reply: reply, timeline: tl}}
		earlier.concluded(resp)
	}})
}

// leave answers the command of a procedure that has to run in the transaction loop. The response does not wait for the
// batch, because the caller learns nothing of what the run has read.
func (c *command) leave() { c.done(&locuspb.Response{Error: leftHome}) }

// runAtHome runs a procedure on the sequencer, and leaves the batch as it was.
func (b *batch) runAtHome(call *homeCall) (*locuspb.Response, []entry.DataWrite, error) {
	h := &Home{batch: b}
	result, err := call.Run(h)
	if stopped := h.stop(errClosedTx); stopped != errClosedTx {
		err = stopped // whatever the procedure has made of it
	}
	call.decided = err != ErrLocked && err != ErrLeftHome
	if err != nil {
		return nil, nil, err
	}
	b.sent = h.sent
	b.q.r.store.metrics.transactions.Add(1)
	return &locuspb.Response{Result: &locuspb.Response_Call{Call: result}}, h.writes, nil
}

// Home is the range as one run of a Procedure sees it. Keys are global. Reads do not see the run's own writes. The
// first error ends the run: all later accesses return it. It is not safe for concurrent use.
type Home struct {
	batch   *batch
	writes  []entry.DataWrite
	sent    []*locuspb.Message
	bytes   int
	stopped error
}

// stop ends the run with err, unless that is nil or the run has ended, and returns the error that has ended it.
func (h *Home) stop(err error) error {
	if h.stopped == nil {
		h.stopped = err
	}
	return h.stopped
}

// enter stops the run unless an access is within its bounds.
func (h *Home) enter(within bool) error {
	if !within {
		return h.stop(ErrLeftHome)
	}
	return h.stopped
}

// Span returns the bounds of the range.
func (h *Home) Span() keys.Span { return h.batch.desc.Span }

// Timestamp returns the timestamp of the run's writes.
func (h *Home) Timestamp() hlc.Timestamp { return h.batch.entry.TS }

// ClusterVersion returns the highest version that this node knows to be active.
func (h *Home) ClusterVersion() version.Number { return h.batch.q.r.store.opts.Gate.Version() }

// Get reads a key, which it does not retain. The caller owns the value, which is nil if there is no record. expires is 0
// if the record never expires.
func (h *Home) Get(key []byte) (value []byte, expires hlc.Timestamp, err error) {
	if h.enter(h.Span().Contains(key)) != nil || h.stop(h.batch.mayGet(key)) != nil {
		return nil, 0, h.stopped
	}
	r, found, err := h.batch.reader.get(key)
	if !found {
		r = record{}
	} else if r.Value == nil {
		r.Value = []byte{}
	}
	return r.Value, r.Expires, h.stop(h.batch.fail(err))
}

// Scan calls f with the records of a span until it returns false. The slices are valid during the call only.
func (h *Home) Scan(span keys.Span, reverse bool, f func(key, value []byte) bool) error {
	if h.enter(h.Span().ContainsSpan(span)) != nil || h.stop(h.batch.mayScan(span)) != nil {
		return h.stopped
	}
	return h.stop(h.batch.fail(h.batch.reader.scanOrdered(span, reverse, func(r record) bool {
		return f(r.Key, r.Value)
	})))
}

// Claim stops the run if it would have to wait before it writes a key.
func (h *Home) Claim(key []byte) error {
	if h.enter(h.Span().Contains(key)) != nil {
		return h.stopped
	}
	return h.stop(h.batch.mayWrite(key))
}

// Write makes a mutation. It retains the key and the value, which nobody may modify afterwards, but not m.
func (h *Home) Write(m *locuspb.Mutation) error {
	h.bytes += len(m.Key) + len(m.Value) + keys.WriteOverhead
	fits := checkRecord(m.Key, m.Value) == nil && h.bytes+keys.WriteOverhead <= h.batch.q.r.store.opts.MaxCommandBytes
	if h.enter(fits && h.batch.checkProtection(m) == nil) != nil || h.Claim(m.Key) != nil {
		return h.stopped
	}
	if h.writes == nil {
		h.writes = make([]entry.DataWrite, 0, usualWrites)
	}
	h.writes = append(h.writes, h.batch.writeOf(m))
	return nil
}

// Send sends a message, to a key of any range, if the run succeeds. Nobody may modify it afterwards.
func (h *Home) Send(m *locuspb.Message) error {
	s := h.batch.q.r.store
	size, err := addMessageSize(h.bytes, m, len(h.sent))
	if h.enter(err == nil && size+keys.WriteOverhead <= s.opts.MaxCommandBytes && s.opts.Gate.Version() >= version.Applications) == nil {
		h.bytes, h.sent = size, append(h.sent, m)
	}
	return h.stopped
}
