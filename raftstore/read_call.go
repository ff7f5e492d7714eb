package raftstore

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// errReading is the error for writes of a read-only call. The Evaluator should refuse them earlier.
var errReading = &api.InvalidArgumentError{Reason: "a read-only function can't write"}

// MaxReadCalls bounds the read-only calls of a store that wait or run.
const MaxReadCalls = 12 << 10

// readCall runs a read-only call as a linearizable read. It runs beside the sequencer, so no write waits for it.
func (r *Replica) readCall(req *locuspb.Request, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	s := r.store
	done := func(resp *locuspb.Response) {
		s.readCalls.Add(-1)
		reply(resp)
	}
	if s.readCalls.Add(1) > MaxReadCalls {
		done(&locuspb.Response{Error: api.ToProto(&api.OverloadedError{What: "read-only calls of this node", RetryAfter: retryAfter})})
		return
	}
	r.confirmLeadershipFor(tl, hlc.Timestamp(req.Token), func(err error) {
		if err != nil {
			done(&locuspb.Response{Error: api.ToProto(err)})
			return
		}
		tl.Enter(timeline.Queue)
		s.exec.Go(QueueReadCall, func() { r.runReadCall(req, false, tl, done) })
	})
}

// runReadCall evaluates a read-only call. settled: an entry of the log already has a timestamp past everything that had
// expired when the call began.
func (r *Replica) runReadCall(req *locuspb.Request, settled bool, tl *timeline.Timeline, done func(*locuspb.Response)) {
	s := r.store
	tl.Enter(timeline.Function)
	fail := func(err error) { done(&locuspb.Response{Error: api.ToProto(err)}) }
	switch {
	case s.stopped():
		fail(errStopping)
		return
	case !s.clock.Anchored(): // the function can read the time
		fail(&api.RetryError{Reason: "the store has just started and does not know the time"})
		return
	}
	v, err := r.acquireView(req.BoundsEpoch, 0)
	if err != nil {
		fail(err)
		return
	}
	if !v.desc.Span.Contains(req.GetCall().GetKey()) {
		v.release()
		fail(&api.EpochMismatchError{Range: r.id, Routes: s.routesOf(v.desc)})
		return
	}
	now := v.at
	if !settled {
		now = max(now, s.clock.Now())
	}
	tx := &readTx{
		checkedTx: checkedTx{r: r, desc: v.desc, session: req.Session},
		locks:     v.locks,
		view:      &view{store: s, seq: v.seq, rows: v.rows, overlay: &overlay.Overlay{}, at: now, logged: v.at},
	}
	result, err := s.opts.Evaluator.Evaluate(req.GetCall(), tx)
	tx.closed = true
	v.release()
	switch {
	case tx.failed != nil:
		fail(s.failRead(tx.failed))
	case tx.locked:
		s.command(r, req, tl, done) // there it waits for the lock, and no younger transaction takes its keys meanwhile (rule T10)
	case tx.view.expiredByClock:
		// A record that the call has read has expired by the clock, but not yet by the log, which decides (rule C7). An
		// entry with the current time settles this, and then the call runs again, because the record may have been
		// overwritten in the meantime.
		r.whenClosedFor(tl, now, func(err error) {
			if err != nil {
				fail(err)
				return
			}
			tl.Enter(timeline.Queue)
			s.exec.Go(QueueReadCall, func() { r.runReadCall(req, true, tl, done) })
		})
	case err != nil:
		s.metrics.reads.Add(1)
		fail(err)
	default:
		s.metrics.reads.Add(1)
		done(&locuspb.Response{Timestamp: uint64(v.at), Result: &locuspb.Response_Call{Call: result}})
	}
}

// readTx is the Tx of a read-only call.
type readTx struct {
	checkedTx
	view  *view
	locks *locks.Table
	// locked: the call has met an exclusive lock.
	locked bool
}

func (t *readTx) Timestamp() hlc.Timestamp { return t.view.at }

func (t *readTx) Get(key []byte) ([]byte, bool, error) {
	if err := t.check(key); err != nil {
		return nil, false, err
	}
	if t.locked = t.locked || t.locks.Exclusive(key) != nil; t.locked {
		return nil, false, ErrLocked
	}
	rec, found, err := t.view.get(key)
	if err != nil {
		t.failed = err
	}
	return rec.Value, found, err
}

func (t *readTx) Scan(span keys.Span, strip int, f func(batch []byte) bool) error {
	if err := t.checkSpan(span); err != nil {
		return err
	}
	if t.locked = t.locked || len(t.locks.ExclusiveIn(span)) > 0; t.locked {
		return ErrLocked
	}
	_, err := t.view.scanPacked(span, strip, f)
	if err != nil {
		t.failed = err
	}
	return err
}

func (t *readTx) Put([]byte, []byte, int64) error { return errReading }
func (t *readTx) Rewrite([]byte, []byte) error    { return errReading }
func (t *readTx) Delete([]byte) error             { return errReading }
