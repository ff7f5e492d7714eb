package raftstore

import (
	"errors"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Do executes one data request. It calls done exactly once, on an arbitrary worker.
func (s *Store) Do(req *locuspb.Request, done func(*locuspb.Response)) {
	s.DoWith(req, RequestOptions{}, done)
}

// RequestOptions are what the caller knows about a request besides its message. All are optional.
type RequestOptions struct {
	// Gone is closed when the client has disconnected. That ends a reservation that the request has made.
	Gone <-chan struct{}
	// Timeline records the stages of the request until it is answered. It must be in the stage Queue. Its clock must be
	// both Options.Stopwatch and the Executor's Timer, whose readings the commands of an entry share.
	Timeline *timeline.Timeline
	// Receiver makes a get, a scan or a read-only call wait while its client takes no responses (rule U36).
	Receiver Receiver
	// Procedure runs the procedure that the request calls. Such a request needs it.
	Procedure Procedure
	// Rider commits with the request, which must be the transaction of a procedure, and has no session.
	Rider *Rider
}

// attached is the part of RequestOptions that a command takes through admission control.
type attached struct {
	procedure Procedure
	rider     *Rider
}

// DoWith is Do with options.
func (s *Store) DoWith(req *locuspb.Request, o RequestOptions, done func(*locuspb.Response)) {
	tl := o.Timeline
	r, err := s.replicaFor(req)
	if err == nil {
		err = r.dropped.check(req)
	}
	if err != nil {
		done(&locuspb.Response{Id: req.Id, Error: api.ToProto(err)})
		return
	}
	reply := func(resp *locuspb.Response) {
		resp = r.dropped.filter(req, resp)
		resp.Id = req.Id
		if req.GetGet().GetNoValue() && resp.GetGet() != nil {
			resp.GetGet().Value = nil
		}
		done(resp)
	}
	fail := func(err error) { reply(&locuspb.Response{Error: api.ToProto(err)}) }
	if o.Rider != nil {
		r.admitWithRider(req, o.Rider, tl, reply)
		return
	}
	switch op := req.Op.(type) {
	case *locuspb.Request_Get, *locuspb.Request_Scan:
		switch get := req.GetGet(); {
		case get.GetReserve() != nil:
			r.readInTurn(req, o, reply)
		case get.GetValidity() && req.Consistency.GetLevel() == locuspb.ConsistencyLevel_LINEARIZABLE:
			r.readWithValidity(req, o, reply)
		default:
			r.read(req, o, reply)
		}
	case *locuspb.Request_Reservation:
		r.changeReservations(req, reply)
	case *locuspb.Request_Call:
		// Optimistic calls may take seconds, so they don't run as read-only calls. A retry goes to the sequencer, which
		// knows the result of an earlier attempt: that may have run a version of the function that writes (rule B1).
		if op.Call.ReadOnly && !op.Call.Optimistic && !req.Session.GetRetry() && req.Idempotency == nil {
			r.readCall(req, o, reply)
		} else {
			s.command(r, req, tl, reply)
		}
	case *locuspb.Request_Write:
		s.command(r, req, tl, reply)
	case *locuspb.Request_Procedure:
		r.admitAtHome(req, o.Procedure, tl, reply)
	case *locuspb.Request_Task:
		if message.Wait(req) > 0 {
			r.awaitTask(req, reply)
		} else if readsTasks(op.Task) {
			tl.Rename(timeline.Read)
			r.showTasks(req, reply)
		} else if err := checkTask(op.Task, req.Session); err != nil {
			fail(err)
		} else {
			s.command(r, req, tl, reply)
		}
	case *locuspb.Request_Deliver, *locuspb.Request_Settle, *locuspb.Request_Transact, *locuspb.Request_Lock:
		s.command(r, req, tl, reply)
	case *locuspb.Request_Unlock:
		s.clock.Advance(hlc.Timestamp(op.Unlock.Commit)) // the entry is above the writes that it makes (rule T8)
		s.command(r, req, tl, reply)
	case *locuspb.Request_Advance:
		reply(s.advanceClock(op.Advance))
	case *locuspb.Request_ClockAt:
		r.clockAt(req, tl, reply)
	default:
		fail(&api.InvalidArgumentError{Reason: "the request has no operation"})
	}
}

// replicaFor returns the replica that a request is for, after the clock has followed the request's token.
func (s *Store) replicaFor(req *locuspb.Request) (*Replica, error) {
	if s.stopped() {
		return nil, errStopping
	}
	if err := s.observeToken(hlc.Timestamp(req.Token)); err != nil {
		return nil, err
	}
	r := s.replica(ids.RangeID(req.RangeId))
	if r == nil || r.snapshot().desc == nil {
		return nil, &api.RangeNotFoundError{Range: ids.RangeID(req.RangeId), Routes: s.routesFor(req)}
	}
	return r, nil
}

// observeToken advances the clock to the timestamp that a client has seen. A timestamp too far ahead is refused (rule
// C4).
func (s *Store) observeToken(token hlc.Timestamp) error {
	err := s.clock.Update(token)
	if err == nil {
		return nil // before off, which is an allocation
	}
	if off, ok := errors.AsType[*hlc.OffsetError](err); ok {
		return &api.ClockOffsetError{Remote: off.Remote, Local: off.Wall, Max: off.Max}
	}
	return err
}

// command validates a write or a call and passes it to admission control.
func (s *Store) command(r *Replica, req *locuspb.Request, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	fail := func(err error) { reply(&locuspb.Response{Error: api.ToProto(err)}) }
	st := r.snapshot()
	if err := r.checkCommand(&st, req.BoundsEpoch); err != nil {
		fail(err)
		return
	}
	size, err := commandSize(req, s.opts.MaxCommandBytes)
	if err != nil {
		fail(err)
		return
	}
	r.admit(st.desc, req, attached{}, size+req.Idempotency.SizeVT(), tl, reply)
}

// startCommand starts a command that was admitted.
func (r *Replica) startCommand(req *locuspb.Request, with attached, size int, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	s := r.store
	tl.Enter(timeline.Queue)
	if req.GetTransact() != nil {
		r.transact(req, with.rider, size, tl, reply)
		return
	}
	if with.procedure != nil {
		r.submitAtHome(req, with.procedure, size, tl, reply)
		return
	}
	if req.GetCall().GetOptimistic() {
		s.callOptimistically(r, req, nil, 0, tl, reply)
		return
	}
	r.seq.submit(&command{req: req, witness: req.Witness, bytes: size, arrived: s.arrival(), timeline: tl, done: reply})
}

// checkCommand returns an error if this replica can't take a command for a range with these bounds.
func (r *Replica) checkCommand(s *replicaState, bounds uint64) error {
	switch {
	case s.gone || s.desc == nil:
		return &api.RangeNotFoundError{Range: r.id}
	case bounds != s.desc.Epoch.Bounds:
		return &api.EpochMismatchError{Range: r.id, Routes: r.store.routesOf(s.desc)}
	}
	return nil
}

// commandSize estimates the size of a command's writes. It refuses commands and records over their limits before
// anything is proposed (rule A6).
func commandSize(req *locuspb.Request, limit int) (size int, err error) {
	switch op := req.Op.(type) {
	case *locuspb.Request_Write:
		if op.Write.DeleteSpan {
			size = (1 + int(min(op.Write.Limit, maxDeleteSpan))) * keys.WriteOverhead
		} else if size, err = writeSize(op.Write.Mutations); err != nil {
			return 0, err
		}
		extra, err := extraSize(op.Write)
		if err != nil {
			return 0, err
		}
		size += extra
	case *locuspb.Request_Call:
		size = keys.CallBytes(op.Call.Key, op.Call.Argument)
	case *locuspb.Request_Task:
		size = keys.CallBytes(op.Task.Key, op.Task.GetTask().GetArgument())
		for _, r := range op.Task.GetRecords() {
			size += len(r.Key) + len(r.Value) + keys.WriteOverhead
		}
	case *locuspb.Request_Deliver:
		size = op.Deliver.SizeVT()
	case *locuspb.Request_Transact:
		return transactionSize(op.Transact, limit)
	case *locuspb.Request_Lock:
		return lockSize(op.Lock), nil // the coordinator has bounded it
	case *locuspb.Request_Unlock:
		return op.Unlock.SizeVT() + len(op.Unlock.Writes)*3*keys.WriteOverhead, nil // within the limit, because its commit was
	default:
		size = keys.WriteOverhead
	}
	return checkSize(size, limit)
}

// writeSize checks mutations, and estimates the size of their writes.
func writeSize(mutations []*locuspb.Mutation) (int, error) {
	if len(mutations) == 0 {
		return 0, &api.InvalidArgumentError{Reason: "a write needs at least one mutation"}
	}
	size := keys.WriteOverhead
	for _, m := range mutations {
		if err := checkRecord(m.Key, m.Value); err != nil {
			return 0, err
		}
		if m.TtlMs < 0 {
			return 0, &api.InvalidArgumentError{Reason: "the time to live must not be negative"}
		}
		size += len(m.Key) + len(m.Value) + keys.WriteOverhead
	}
	return size, nil
}

func checkSize(size, limit int) (int, error) {
	if size > limit {
		return 0, &api.LimitError{What: "bytes of one command", Limit: int64(limit), Got: int64(size)}
	}
	return size, nil
}

// clockAt returns this store's clock, read after a leadership check. A transaction that has locked keys of the span may
// have committed above the clock, so it waits for those that it finds.
//
// Rule C2: A fresh timestamp covers all acknowledged writes.
// A fresh timestamp is the maximum of the session's token and the clocks of all leaseholders in the span. Each
// leaseholder confirms its leadership before it reports its clock.
//
// Without it: a gateway with a slow clock misses an acknowledged write.
//
// Tests: TestC2ADeposedLeadersClockDoesNotCount; TestFreshTimestamp in internal/protocol/clientcore; the simulation (ledger.go:
// fresh).
//
// Rule T11: Fresh timestamps wait for locks.
// A leaseholder reports its clock only after each exclusive lock that it found in the span has been released, or the
// clock is a second past that lock's timestamp.
//
// Without it: one client reads the debit of a transfer that committed at 1000 and tells another, whose fresh scan of
// the credited range runs at 995.
//
// Tests: TestT11FreshTimestampsWait.
func (r *Replica) clockAt(req *locuspb.Request, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	answer := func(err error) {
		st := r.snapshot()
		if err == nil {
			err = r.servable(&st, req.BoundsEpoch)
		}
		if err == nil && r.fenced(st.desc) {
			err = r.notLeaseholder()
		}
		if err != nil {
			reply(&locuspb.Response{Error: api.ToProto(err)})
			return
		}
		if last := r.store.clock.Last(); last < st.applied.TS {
			invariant.Fail("range %s: the clock at %s is below the log at %s (C2, C3)", r.id, last, st.applied.TS)
		}
		now := uint64(r.store.clock.Now())
		reply(&locuspb.Response{Timestamp: now, Result: &locuspb.Response_ClockAt{ClockAt: &locuspb.ClockResponse{Clock: now}}})
	}
	if req.GetClockAt().GetWillRead() {
		r.useCeiling() // the entry is replicated while the clock travels to the reader and the read comes back
	}
	tl.Rename(timeline.ReadIndex)
	r.confirmFor(req, nil, func(err error) {
		if held := r.snapshot().locks.ExclusiveIn(api.SpanFromProto(req.GetClockAt().GetSpan())); err == nil && len(held) > 0 {
			tl.Enter(timeline.LockWait)
			r.awaitLocks(held, req.GetClockAt().GetSpan().GetStart(), endedOrBehind, answer)
			return
		}
		answer(err)
	})
}

// OpenView opens a View of a range for a function that reads a span. With ts 0 it shows the newest data, linearizably;
// otherwise the range as of ts. done gets the View, which the caller must close, or an error.
func (s *Store) OpenView(id ids.RangeID, boundsEpoch uint64, span keys.Span, ts hlc.Timestamp, done func(View, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(nil, &api.RangeNotFoundError{Range: id})
		return
	}
	if err := s.observeToken(ts); err != nil {
		done(nil, err)
		return
	}
	q := &lockedRead{r: r, bounds: boundsEpoch, ts: ts, span: span}
	q.look = func(v *readPoint) (keys.Span, error) {
		return span.Intersect(v.desc.Span), r.dropped.checkKey(span.Start)
	}
	q.done = func(v *readPoint, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(openReadPoint{v, new(sync.Once)}, nil)
	}
	if ts == 0 {
		r.confirmLeadership(nil, s.clock.Last(), nil, q.resume)
		return
	}
	r.whenReadable(nil, ts, q.resume)
}

// acknowledge completes commands whose entries are applied.
func (s *Store) acknowledge(answers []answer) {
	for _, a := range answers {
		a.cmd.done(a.resp)
	}
	s.metrics.acks.Add(uint64(len(answers)))
}
