package clientcore

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// TestReleaseSaysWhatMayStillArrive: a release reports a session as ended only if no copy of its commands can still
// arrive (rule B2).
func TestReleaseSaysWhatMayStillArrive(t *testing.T) {
	succeed := func(b *bench) { b.answer(b.next(), nil) }
	for name, c := range map[string]struct {
		play  func(b *bench)
		ended bool
	}{
		"answered at once":    {succeed, true},
		"refused for good":    {func(b *bench) { b.answer(b.next(), &api.ConditionError{Key: []byte("k")}) }, true},
		"refused at the door": {func(b *bench) { b.answer(b.next(), api.ErrPermission) }, true},
		"sent elsewhere": {func(b *bench) {
			b.answer(b.next(), &api.NotLeaseholderError{Range: 7, Leaseholder: 2})
			b.answer(b.next(), nil)
		}, true},
		"overloaded": {func(b *bench) {
			b.answer(b.next(), &api.OverloadedError{What: "range", RetryAfter: time.Millisecond})
			b.answer(b.next(), nil)
		}, true},
		"never sent": {func(b *bench) {
			b.core.Fail(b.now, b.next().Id, false, errors.New("connection refused"))
			b.answer(b.next(), nil)
		}, true},
		"expired": {func(b *bench) {
			b.answer(b.next(), api.ErrSessionExpired)
			b.answer(b.next(), nil)
		}, true},
		// The first attempt lies in the socket of a node that stands still. Its retry is applied elsewhere. When the
		// node goes on, the floor must refuse the copy.
		"the paused node": {func(b *bench) {
			b.next()
			b.pass(3 * time.Second)
			b.answer(b.next(), nil)
		}, false},
		"an early answer": {func(b *bench) {
			first := b.next()
			b.pass(3 * time.Second)
			b.next()
			b.answer(first, nil)
			b.put(time.Second)
			b.answer(b.next(), nil) // who leads is known again
		}, false},
		"the entry may be committed": {func(b *bench) {
			b.answer(b.next(), &api.RetryError{Reason: "leader changed"})
			b.answer(b.next(), nil)
		}, false},
		"the connection failed": {func(b *bench) {
			b.core.Fail(b.now, b.next().Id, true, errors.New("connection reset"))
			b.answer(b.next(), nil)
		}, false},
		"given up":         {func(b *bench) { b.next(); b.pass(10 * time.Second) }, false},
		"still under way":  {func(b *bench) { b.next() }, false},
		"one of many fell": {func(b *bench) { b.next(); b.pass(10 * time.Second); b.put(time.Second); succeed(b) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.put(10 * time.Second)
			b.take()
			id := b.sends[0].Request.Session.Id
			c.play(b)
			b.core.Close(b.now, errors.New("closed"))
			b.take()
			b.sends = nil
			b.core.Release(b.now)
			b.take()
			require.Len(t, b.sends, 1)
			said := b.sends[0].Request.GetReleaseSessions().Sessions
			require.Len(t, said, 1)
			require.Equal(t, id, said[0].Id)
			require.Equal(t, c.ended, said[0].Ended)
			require.Greater(t, said[0].Floor, uint64(1))
			require.Equal(t, 1, b.core.Live())
			if c.ended {
				b.core.Deliver(b.now, &locuspb.BatchResponse{Responses: []*locuspb.Response{{Id: b.sends[0].Request.Id}}})
			} else {
				b.pass(ReleaseTime) // nobody answers
			}
			require.Zero(t, b.core.Live())
			b.take()
			require.Len(t, b.sends, 1, "a release is sent once")
		})
	}
}

// TestReleaseIsForOwnWritesOnly: a closing client does not release the session of a request id, which another process
// may use again, and sends nothing to ranges that it only read from.
func TestReleaseIsForOwnWritesOnly(t *testing.T) {
	b := newBench(t)
	id, _ := b.core.NewIdentity(b.now)
	_, err := b.core.Submit(b.now, Op{Request: put(modelKey(1)), Deadline: b.now + time.Minute, Identity: &id})
	require.NoError(t, err)
	b.answer(b.next(), nil)
	get := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: modelKey(1)}}}
	_, err = b.core.Submit(b.now, Op{Request: get, Deadline: b.now + time.Minute})
	require.NoError(t, err)
	b.next()
	b.core.Close(b.now, errors.New("closed"))
	b.core.Release(b.now)
	b.take()
	require.Empty(t, b.sends)
	require.Zero(t, b.core.Live())
}

// TestIdleSessionsAreReleased: when commands take their numbers from another session, the range must hear that nobody
// waits for the results of the last one. Otherwise it would keep a window of them for each session.
func TestIdleSessionsAreReleased(t *testing.T) {
	b := newBench(t)
	b.put(time.Minute)
	first := b.next()
	for range b.core.o.Window {
		b.put(time.Minute)
	}
	b.take()
	require.Len(t, b.sends, b.core.o.Window)
	require.NotEqual(t, first.Session.Id, b.sends[len(b.sends)-1].Request.Session.Id)
	sent := b.sends
	b.sends = nil
	b.answer(first, nil)
	for _, s := range sent {
		b.take()
		require.Empty(t, b.sends, "released before all commands of the session were answered")
		b.answer(s.Request, nil)
		if bytes.Equal(s.Request.Session.Id, first.Session.Id) && s.Request.Session.Number == uint64(b.core.o.Window) {
			break
		}
	}
	b.take()
	require.Len(t, b.sends, 1)
	said := b.sends[0].Request.GetReleaseSessions().GetSessions()
	require.Len(t, said, 1)
	require.Equal(t, first.Session.Id, said[0].Id)
	require.EqualValues(t, b.core.o.Window+1, said[0].Floor)
	require.False(t, said[0].Ended, "the session will be used again")
}
