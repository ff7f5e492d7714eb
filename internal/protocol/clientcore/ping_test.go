package clientcore

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

func isPing(s Send) bool {
	m := s.Request.GetReleaseSessions()
	return m != nil && len(m.Sessions) == 0
}

// TestCallsLeaveASilentStore: a call may take long, and the client may have nothing else to do. It is sent again soon
// only if its store does not even answer pings.
func TestCallsLeaveASilentStore(t *testing.T) {
	for name, c := range map[string]struct {
		answers bool
		want    time.Duration
	}{
		"silent":        {false, 3 * time.Second},
		"answers pings": {true, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			call := &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: modelKey(1), Function: "f"}}}
			_, err := b.core.Submit(b.now, Op{Request: call, Deadline: b.now + time.Hour})
			require.NoError(t, err)
			first := b.next()
			began, pings := b.now, 0
			for range 100_000 {
				b.pass(10 * time.Millisecond)
				b.take()
				if len(b.sends) == 0 {
					continue
				}
				s := b.sends[0]
				b.sends = b.sends[1:]
				if !isPing(s) {
					require.Equal(t, first.Session.Number, s.Request.Session.Number, "a retry of the same command")
					break
				}
				pings++
				if c.answers {
					b.answer(s.Request, api.ErrPermission)
				}
			}
			require.InDelta(t, c.want, b.now-began, float64(50*time.Millisecond))
			require.Positive(t, pings)
		})
	}
}

// A request that may be parked is not sent again during its time to wait, unless its store answers no ping.
func TestAParkedRequestHasTime(t *testing.T) {
	for answers, want := range map[bool]time.Duration{false: 3 * time.Second, true: 23 * time.Second} {
		b := newBench(t)
		task := &locuspb.TaskRequest{Action: locuspb.TaskRequest_GET, Key: modelKey(1), WaitMs: 20_000}
		_, err := b.core.Submit(b.now, Op{Request: &locuspb.Request{Op: &locuspb.Request_Task{Task: task}}, Deadline: b.now + time.Hour})
		require.NoError(t, err)
		b.next()
		began := b.now
		for again := false; !again && b.now-began < time.Minute; b.sends = nil {
			b.pass(10 * time.Millisecond)
			b.take()
			for _, s := range b.sends {
				again = again || !isPing(s)
				if isPing(s) && answers {
					b.answer(s.Request, api.ErrPermission)
				}
			}
		}
		require.InDelta(t, want, b.now-began, float64(50*time.Millisecond))
	}
}

// TestASilentStoreHoldsUpOnce: a client writes to 300 ranges, one after another, and the store that led them all is
// paused. The client waits for it once. When the store goes on, it gets requests again.
func TestASilentStoreHoldsUpOnce(t *testing.T) {
	const ranges = 300
	b := newWideBench(t, ranges)
	began := b.now
	var held []*locuspb.Request // what the paused store has not read yet
	write := func(i int, paused bool) (by ids.StoreID) {
		b.putTo(i)
		for done := len(b.done); len(b.done) == done; b.take() {
			b.take()
			for len(b.sends) > 0 {
				s := b.sends[0]
				b.sends = b.sends[1:]
				switch {
				case s.Store == 1 && paused:
					held = append(held, s.Request)
				default:
					by = s.Store
					b.answer(s.Request, nil)
				}
			}
			b.pass(time.Millisecond)
		}
		return by
	}
	for i := range ranges {
		require.NotEqual(t, ids.StoreID(1), write(i, true))
	}
	require.Less(t, b.now-began, 3*time.Second+ranges*10*time.Millisecond)

	for _, r := range held {
		b.answer(r, api.ErrPermission)
	}
	require.Equal(t, time.Duration(0), b.core.store(1).downUntil, "it has answered")
	require.Empty(t, b.core.silent)
}

// TestACallLeavesAStoreThatStaysSilent: all three stores are silent for ten seconds. Then two answer again. A call that waits for
// the third, which was silent already, goes to one of them.
func TestACallLeavesAStoreThatStaysSilent(t *testing.T) {
	b := newBench(t)
	call := &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: modelKey(1), Function: "f"}}}
	_, err := b.core.Submit(b.now, Op{Request: call, Deadline: b.now + time.Hour})
	require.NoError(t, err)
	var at ids.StoreID
	for range 360_000 {
		b.pass(10 * time.Millisecond)
		b.take()
		for len(b.sends) > 0 {
			s := b.sends[0]
			b.sends = b.sends[1:]
			if !isPing(s) {
				at = s.Store
				t.Logf("%s: call to %v", b.now, at)
			}
			if b.now > 11*time.Second && s.Store != 1 {
				if !isPing(s) {
					t.Logf("%s: reached a healthy store", b.now)
					require.Less(t, b.now, 30*time.Second)
					return
				}
				b.answer(s.Request, api.ErrPermission)
			}
		}
	}
}

// TestARefusedPingIsAnAnswerToo: only a ping learns that the store is gone, because its connection is refused. The call that waits
// there is sent elsewhere.
func TestARefusedPingIsAnAnswerToo(t *testing.T) {
	b := newBench(t)
	call := &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: modelKey(1), Function: "f"}}}
	_, err := b.core.Submit(b.now, Op{Request: call, Deadline: b.now + time.Hour})
	require.NoError(t, err)
	b.next()
	for r := b.next(); r.GetCall() == nil; r = b.next() {
		b.core.Fail(b.now, r.Id, false, errors.New("connection refused"))
	}
	require.Less(t, b.now, 10*time.Second)
}

// TestAnIdleClientSendsNoPings: several stores are silent when the last operation ends. Their pings must not keep each other
// alive.
func TestAnIdleClientSendsNoPings(t *testing.T) {
	b := newBench(t)
	b.put(8 * time.Second) // to s1, then s2 ...; nobody answers
	last := b.now
	pings := 0
	for range 60_000 { // 10 min
		b.pass(10 * time.Millisecond)
		b.take()
		for _, s := range b.sends {
			if isPing(s) {
				pings++
				last = b.now
			}
		}
		b.sends = nil
	}
	t.Logf("done %d, pings %d, last at %s, live %d, silent %d", len(b.done), pings, last, b.core.Live(), len(b.core.silent))
	require.Len(t, b.done, 1)
	require.Less(t, last, 30*time.Second)
}

// Rule L31. A ping is repeated when its store falls silent, and the answer to either copy ends the silence.
func TestAnUnansweredPingIsRepeatedOnce(t *testing.T) {
	for answered := range 2 {
		b := newBench(t)
		b.put(2 * time.Second)
		var pings []*locuspb.Request
		for range 800 {
			b.pass(10 * time.Millisecond)
			b.take()
			for _, s := range b.sends {
				if isPing(s) {
					pings = append(pings, s.Request)
				}
			}
			b.sends = nil
		}
		require.Len(t, pings, 2)
		require.Len(t, b.core.silent, 1)

		b.answer(pings[answered], api.ErrPermission)
		require.Empty(t, b.core.silent)
		require.Zero(t, b.core.store(1).outstanding)
	}
}

// TestAStoreThatAnswersOthersIsNotSilent: the answer to a ping is late or lost, and the store answers another request.
func TestAStoreThatAnswersOthersIsNotSilent(t *testing.T) {
	b := newBench(t)
	call := &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: modelKey(1), Function: "f"}}}
	_, err := b.core.Submit(b.now, Op{Request: call, Deadline: b.now + time.Hour})
	require.NoError(t, err)
	b.next()
	b.put(time.Minute)
	write := b.next()
	b.pass(time.Second)
	b.take()
	require.True(t, isPing(b.sends[0]))
	b.sends = nil
	b.pass(1900 * time.Millisecond)
	b.answer(write, nil) // 1.9 s after the ping the store answers
	b.sends = nil
	b.pass(100 * time.Millisecond)
	b.take()
	for _, s := range b.sends {
		t.Logf("sent to %v: %v", s.Store, s.Request)
	}
	require.Equal(t, time.Duration(0), b.core.store(1).downUntil)
}

// TestTheErrorNamesTheSilentStore: other replicas name the silent store as the leaseholder. The error says that it is silent.
func TestTheErrorNamesTheSilentStore(t *testing.T) {
	b := newBench(t)
	b.put(20 * time.Second)
	for len(b.done) == 0 {
		b.take()
		if len(b.sends) == 0 {
			b.pass(10 * time.Millisecond)
			continue
		}
		s := b.sends[0]
		b.sends = b.sends[1:]
		if s.Store != 1 {
			b.answer(s.Request, &api.NotLeaseholderError{Range: 7, Leaseholder: ids.StoreID(1)})
		}
	}
	t.Log(b.done[0].Err)
	require.ErrorContains(t, b.done[0].Err, "is unresponsive")
}
