package activity

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/auth"
)

// node is a registry with one stream, whose requests stay unanswered until the test answers them.
type node struct {
	*stream
	running []func(*locuspb.Response)
	answers []*locuspb.Response
}

func newNode(t *testing.T) *node {
	a, err := auth.Open(auth.Config{FS: vfs.OS(), Path: filepath.Join(t.TempDir(), "AUTH"), Predates: true, Now: time.Now, Log: slog.Default()})
	require.NoError(t, err)
	caller, err := a.Authenticate(auth.Credentials{Insecure: true, Address: "10.0.0.1:5"})
	require.NoError(t, err)
	r := New(1, func(ids.KeyspaceID) (string, keys.Layout, bool) { return "ks", keys.Layout{}, true })
	n := &node{stream: &stream{Conn: r.Open("grpc", "10.0.0.1:5", func(error) {}), by: caller}}
	n.next = func(_ context.Context, _ *locuspb.Request, done func(*locuspb.Response)) {
		n.running = append(n.running, done)
	}
	n.Request(caller)
	return n
}

func (n *node) send(req *locuspb.Request) {
	n.execute(context.Background(), req, func(resp *locuspb.Response) { n.answers = append(n.answers, resp) })
}

func list(kind string, limit uint32, nodes ...*node) *locuspb.ListActivityResponse {
	req := &locuspb.ListActivityRequest{Kind: kind, Limit: limit}
	all := NewList(req)
	for _, n := range nodes {
		part := NewList(req)
		part.AddNode(n.r)
		all.Merge(part.Part())
	}
	return all.Response()
}

func call(number uint64) *locuspb.Request {
	return &locuspb.Request{
		Session: &locuspb.Session{Id: []byte("session"), Number: number},
		Op:      &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "f", Key: []byte("key")}},
	}
}

func changes(watch uint64) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Changes{Changes: &locuspb.ChangesRequest{Watch: watch, WaitMs: 1000}}}
}

func TestU20AnEndedCallKeepsItsAnswer(t *testing.T) {
	a, b := newNode(t), newNode(t)
	a.send(call(1))
	a.send(call(1))
	listed := list(api.ActivityCall, 0, a, b)
	require.Len(t, listed.Activities, 1, "two attempts are one call")
	require.EqualValues(t, 1, listed.Owners[0].Calls)
	id := listed.Activities[0].Id
	a.r.End([]string{id}, "root")
	b.r.End([]string{id}, "root")
	require.Empty(t, a.answers, "the call may be in the log")
	committed, open := &locuspb.Response{Timestamp: 7}, &locuspb.Response{Error: api.ToProto(&api.RetryError{})}
	a.running[0](committed)
	a.running[1](open)
	require.Equal(t, []*locuspb.Response{committed, open}, a.answers)

	b.r.sweep(time.Now())
	b.send(call(1))
	b.send(call(2))
	require.Len(t, b.answers, 1)
	require.Equal(t, &api.EndedError{ID: id, By: "root"}, api.FromProto(b.answers[0].Error))
	require.Len(t, b.running, 1, "the session's next call")
}

func TestU20AnEndedWatchIsRefused(t *testing.T) {
	a := newNode(t)
	b := newNode(t)
	c := newNode(t)
	for _, n := range []*node{a, a, b} {
		n.send(changes(1 << 63))
	}
	listed := list(api.ActivityWatch, 0, a, b, c)
	require.Len(t, listed.Activities, 1)
	require.EqualValues(t, 1, listed.Owners[0].Watches)
	for _, n := range []*node{a, b, c} {
		n.r.End([]string{listed.Activities[0].Id}, "root")
	}
	a.running[0](&locuspb.Response{}) // the store's answer comes too late
	c.send(changes(1 << 63))          // a lease has moved
	require.Empty(t, c.running)
	require.Len(t, a.answers, 2)
	for _, resp := range append(a.answers, b.answers[0], c.answers[0]) {
		require.ErrorAs(t, api.FromProto(resp.Error), new(*api.EndedError))
	}
	require.Empty(t, list(api.ActivityWatch, 0, a, b, c).Activities)
}

func TestTheWatchOfAReleasedClient(t *testing.T) {
	n := newNode(t)
	n.send(changes(0))
	n.running[0](&locuspb.Response{})
	n.r.End([]string{list(api.ActivityWatch, 0, n).Activities[0].Id}, "root")
	n.send(changes(0))
	require.Equal(t, api.CodeInvalidArgument, api.Code(n.answers[1].Error.GetCode()), "it was between two requests")
	n.r.sweep(time.Now())
	n.r.sweep(time.Now())
	n.send(changes(0))
	require.Len(t, n.running, 2, "the client can begin another one")
}

func TestEverythingIsForgotten(t *testing.T) {
	n := newNode(t)
	n.send(changes(1 << 63))
	n.send(call(1))
	listed := list("", 2, n)
	require.True(t, listed.Truncated, "the connection comes last")
	n.running[0](&locuspb.Response{})
	n.running[1](&locuspb.Response{})
	n.r.End([]string{listed.Activities[0].Id, listed.Activities[1].Id}, "root")
	for range 2 {
		n.r.sweep(time.Now().Add(2 * refuseWatches))
	}
	require.Zero(t, len(n.mu.watches)+len(n.mu.running)+len(n.r.mu.refusals))
	require.False(t, n.r.refusesCalls.Load())
	n.Close()
	require.Empty(t, list("", 0, n).Owners)
}

// The node never answers the parked requests of an ended stream, so their watches stayed until the connection ended.
func TestTheWatchesOfAnEndedStreamAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.send(changes(2))
		ctx, end := context.WithCancel(t.Context())
		other := newStream(ctx, n.Conn, n.by, n.next)
		other.execute(ctx, changes(3), nil)
		end()
		synctest.Wait()
		other.execute(ctx, changes(4), nil)

		n.r.sweep(time.Now())
		require.Len(t, n.mu.watches, 1)
		require.Contains(t, n.mu.watches, uint64(2))
	})
}

func TestAGetAllocatesNothing(t *testing.T) {
	n := newNode(t)
	n.next = func(context.Context, *locuspb.Request, func(*locuspb.Response)) {}
	get := &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{}}}
	n.mu.Lock() // and takes no lock
	n.r.mu.Lock()
	require.Zero(t, testing.AllocsPerRun(100, func() { n.execute(t.Context(), get, nil) }))
	require.EqualValues(t, 102, n.requests.Load())
}
