package clientcore

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// bench is a Core with one range. The test plays the range's leaseholder.
type bench struct {
	t     *testing.T
	core  *Core
	now   Instant
	clock hlc.Timestamp // of the cluster, which goes on by itself only as the test says
	sends []Send
	done  []Done
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, now: time.Second, clock: hlc.Make(1_700_000_000_000, 0), core: New(Options{Rand: rand.New(rand.NewPCG(1, 1))})}
	d := &topology.Descriptor{ID: 7, Span: keys.KeyspaceSpan(1), Epoch: topology.Epoch{Conf: 1, Bounds: 1}}
	for i := range 3 {
		d.Replicas = append(d.Replicas, topology.Replica{Store: ids.StoreID(i + 1), ID: ids.ReplicaID(i + 1), Role: topology.Voter})
	}
	b.core.RoutesArrived(b.now, &locuspb.RoutesResponse{
		Clock: uint64(b.clock), Routes: []*locuspb.Route{api.RouteToProto(api.Route{Descriptor: d, Leaseholder: 1, Term: 1})},
	})
	return b
}

// pass advances the clocks of the client and the cluster.
func (b *bench) pass(d time.Duration) {
	b.now, b.clock = b.now+d, b.clock.Add(d)
	b.core.Tick(b.now)
}

func (b *bench) put(left time.Duration) OpID {
	b.t.Helper()
	id, err := b.core.Submit(b.now, Op{Request: put(modelKey(1)), Deadline: b.now + left})
	require.NoError(b.t, err)
	return id
}

// next returns the next request that the core sends. It advances the clocks by up to a minute to get one.
func (b *bench) next() *locuspb.Request {
	b.t.Helper()
	for range 60_000 {
		b.take()
		if len(b.sends) > 0 {
			req := b.sends[0].Request
			b.sends = b.sends[1:]
			return req
		}
		b.pass(time.Millisecond)
	}
	b.t.Fatal("no request goes out")
	return nil
}

func (b *bench) take() {
	var e Effects
	b.core.Take(&e)
	for i := range e.Sends {
		e.Sends[i].OnLink(uint64(e.Sends[i].Store))
	}
	b.sends, b.done = append(b.sends, e.Sends...), append(b.done, e.Done...)
}

// answer delivers the response to a request; a nil err is success.
func (b *bench) answer(req *locuspb.Request, err error) {
	resp := &locuspb.Response{Id: req.Id, Error: api.ToProto(err)}
	if err == nil {
		resp.Timestamp, resp.Result = uint64(b.clock), &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}
	}
	b.core.Deliver(b.now, &locuspb.BatchResponse{Clock: uint64(b.clock), Responses: []*locuspb.Response{resp}})
	b.take()
}

func until(req *locuspb.Request) hlc.Timestamp {
	return hlc.Timestamp(req.Session.FirstAttempt).Add(sessionWindow)
}

// TestUntilIsFixedWithTheNumber: a command may be evaluated until two seconds after its deadline, by Locus's clock,
// and a retry does not change this time (rule B1). The range deletes the result then, and would take a retry with a
// later until for a new command.
func TestUntilIsFixedWithTheNumber(t *testing.T) {
	b := newBench(t)
	b.pass(20 * time.Second) // the clock goes on since the last reply
	began := b.clock
	b.put(10 * time.Second)
	first := b.next()
	require.Equal(t, began.Add(12*time.Second), until(first))
	b.answer(first, &api.RetryError{Reason: "new leader"})
	again := b.next()
	require.True(t, again.Session.Retry)
	require.Equal(t, first.Session.Number, again.Session.Number)
	require.Equal(t, until(first), until(again))
	b.answer(again, nil)
	require.NoError(t, b.done[0].Err)

	b.put(100 * time.Hour)
	require.Equal(t, b.clock.Add(time.Hour), until(b.next()), "an hour at most")
	id, ok := b.core.NewIdentity(b.now)
	require.True(t, ok)
	require.Equal(t, b.clock, id.FirstAttempt, "a request id keeps its hour")
}

// TestAClientWhoseClockStoodStill: a laptop has slept for an hour, so its estimate of the cluster's clock is an hour
// late. Its next put is refused as expired. The put has done nothing, so it is sent again with a new number, and the
// caller gets no error.
func TestAClientWhoseClockStoodStill(t *testing.T) {
	b := newBench(t)
	b.put(10 * time.Second)
	first := b.next()
	b.clock = b.clock.Add(time.Hour)
	b.answer(first, api.ErrSessionExpired)
	require.Empty(t, b.done)
	second := b.next()
	require.Greater(t, second.Session.Number, first.Session.Number)
	require.Equal(t, second.Session.Number, second.Session.Floor, "nobody waits for the first number")
	require.False(t, second.Session.Retry)
	require.Greater(t, until(second), b.clock)
	b.answer(second, nil)
	require.NoError(t, b.done[0].Err)

	// After an attempt without an answer nothing is certain, and a new number could do it twice.
	b.put(10 * time.Second)
	b.next()
	b.pass(3 * time.Second)
	b.answer(b.next(), api.ErrSessionExpired)
	require.ErrorIs(t, b.done[1].Err, api.ErrSessionExpired)

	// A request id is what it is.
	id, _ := b.core.NewIdentity(b.now)
	_, err := b.core.Submit(b.now, Op{Request: put(modelKey(1)), Deadline: b.now + time.Minute, Identity: &id})
	require.NoError(t, err)
	b.answer(b.next(), api.ErrSessionExpired)
	require.ErrorIs(t, b.done[2].Err, api.ErrSessionExpired)
}

// TestLongCommandsHaveSessionsOfTheirOwn: an unanswered command with an hour until its deadline does not hold the
// floor of the session of short commands, so ranges need not keep the results of those.
func TestLongCommandsHaveSessionsOfTheirOwn(t *testing.T) {
	b := newBench(t)
	b.put(time.Hour)
	long := b.next()
	for range 5000 {
		b.put(10 * time.Second)
		short := b.next()
		require.NotEqual(t, long.Session.Id, short.Session.Id)
		require.Equal(t, short.Session.Number, short.Session.Floor)
		b.answer(short, nil)
	}
}

// TestAFullTableIsAskedAgain: a full session table may have room in an hour, or in a moment if other clients close.
// The command is retried after a second at most, whatever delay the range asks for, and its final error has the text
// of the range.
func TestAFullTableIsAskedAgain(t *testing.T) {
	b := newBench(t)
	b.put(10 * time.Second)
	for began := b.now; ; {
		b.answer(b.next(), &api.OverloadedError{What: "session table", RetryAfter: 40 * time.Minute})
		if b.now-began > 5*time.Second {
			break
		}
	}
	require.Greater(t, b.core.Stats().Requests, uint64(5))
	b.pass(3 * time.Second)
	b.pass(3 * time.Second)
	b.take()
	require.ErrorContains(t, b.done[0].Err, "retry after 40m0s")
}

// TestTheCallerHearsWhatItWaitedFor: the context's deadline and that of the operation are the same moment. Whichever
// is noticed first, the error wraps the one of the full session table.
func TestTheCallerHearsWhatItWaitedFor(t *testing.T) {
	b := newBench(t)
	id := b.put(10 * time.Second)
	b.answer(b.next(), &api.OverloadedError{What: "session table", RetryAfter: 40 * time.Minute})
	b.core.Cancel(b.now, id, context.DeadlineExceeded)
	b.take()
	require.ErrorIs(t, b.done[0].Err, context.DeadlineExceeded)
	require.ErrorContains(t, b.done[0].Err, "session table is overloaded; retry after 40m0s")
}

// TestAFreshTimestampSaysWhatItWaitedFor: when a fresh timestamp runs out of time, the error wraps that of the range
// that did not give its clock.
func TestAFreshTimestampSaysWhatItWaitedFor(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		b := newBench(t)
		span := keys.KeyspaceSpan(1)
		id, err := b.core.Submit(b.now, Op{Fresh: &span, Deadline: b.now + 4*time.Second})
		require.NoError(t, err)
		b.answer(b.next(), &api.UnavailableError{Reason: "the range has no majority"})
		if cancelled {
			b.core.Cancel(b.now, id, context.DeadlineExceeded)
		} else {
			b.pass(4 * time.Second)
		}
		b.take()
		require.ErrorIs(t, b.done[0].Err, context.DeadlineExceeded)
		require.ErrorContains(t, b.done[0].Err, "the range has no majority")
	}
}

// TestALongTimeoutNeverMakesAWriteSlower: a range has no room for a long command. The command is certainly refused, so it
// takes another number, with less time.
func TestALongTimeoutNeverMakesAWriteSlower(t *testing.T) {
	b := newBench(t)
	b.put(10 * time.Minute)
	first := b.next()
	require.Equal(t, 10*time.Minute+deadlineSlack, until(first).Sub(b.clock))
	b.answer(first, &api.OverloadedError{What: "the half for long commands", RetryAfter: time.Hour})
	again := b.next()
	require.NotEqual(t, first.Session.Id, again.Session.Id)
	require.InDelta(t, briefCommand, until(again).Sub(b.clock), float64(2*time.Second))
	require.False(t, again.Session.Retry)
	b.answer(again, nil)
	require.NoError(t, b.done[0].Err)

	// If an earlier attempt may have taken effect, the number and the until stay.
	b.put(10 * time.Minute)
	first = b.next()
	b.answer(first, &api.RetryError{Reason: "a new leader"})
	again = b.next()
	b.answer(again, &api.OverloadedError{What: "the half for long commands", RetryAfter: time.Second})
	third := b.next()
	require.Equal(t, first.Session.Id, third.Session.Id)
	require.Equal(t, first.Session.Number, third.Session.Number)
	require.Equal(t, until(first), until(third))
}

// A caller can repeat a command with an idempotency key, so it must not be told that its time is over.
func TestAKeyOutlastsTheSession(t *testing.T) {
	b, req := newBench(t), put(modelKey(1))
	req.Idempotency = &locuspb.Idempotency{Id: []byte("key")}
	_, err := b.core.Submit(b.now, Op{Request: req, Deadline: b.now + time.Minute})
	require.NoError(t, err)
	b.answer(b.next(), &api.RetryError{Reason: "the leader has changed"})
	b.answer(b.next(), api.ErrSessionExpired)
	require.Len(t, b.done, 1)
	require.ErrorAs(t, b.done[0].Err, new(*api.AmbiguousError))
}
