package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host/hosttest"
)

// memTx is a range's transaction over a map of global keys.
type memTx struct{ hosttest.Store }

func newMemTx() *memTx { return &memTx{hosttest.Store{Data: map[string]string{}}} }

func (t *memTx) Range() ids.RangeID { return 7 }

func TestEvaluate(t *testing.T) {
	d := newTestDispatcher(t, &fakeStore{})
	e := functions.NewEvaluator(t.Context(), d.c.Functions, d.c.Loads, d.c.Refetch, nil)
	tx := newMemTx()
	call := func(function string, key []byte) (string, error) {
		resp, err := e.Evaluate(&locuspb.CallRequest{Function: function, Key: key, Argument: []byte("3"), Codec: locuspb.Codec_JSON}, tx)
		return string(resp.GetResult()), err
	}
	for _, want := range []string{"3", "6"} {
		got, err := call("count", grouped.Encode([]byte("a/n")))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	require.Equal(t, map[string]string{string(grouped.Encode([]byte("a/n"))): "6"}, tx.Data)

	_, err := call("stray", grouped.Encode([]byte("a/n")))
	require.ErrorIs(t, err, api.ErrNotOneGroup)
	require.ErrorContains(t, err, `"elsewhere" is not in the group of "a/"; in this keyspace a group consists of the keys with the same prefix up to`)
	var notFound *api.FunctionNotFoundError
	_, err = call("nothing", grouped.Encode([]byte("a/n")))
	require.ErrorAs(t, err, &notFound)
	require.Equal(t, "here", notFound.Node)
	var noSpace *api.KeyspaceNotFoundError
	_, err = call("count", []byte("\x00\x00\x00\x09a"))
	require.ErrorAs(t, err, &noSpace)
}

// TestOptimisticCallEndsWithItsCaller: an optimistic call ends when its caller goes, as all do when the node stops.
// Otherwise it runs on for seconds, and the stop waits for it.
func TestOptimisticCallEndsWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := make(chan struct{})
		registry, err := udf.NewRegistry(udf.ReadWrite("waits", func(ctx context.Context, _ udf.Tx, _ int) (int, error) {
			close(began)
			<-ctx.Done()
			return 0, ctx.Err()
		}))
		require.NoError(t, err)
		d := newTestDispatcher(t, nil)
		d.c.Functions.Native = registry
		e := functions.NewEvaluator(t.Context(), d.c.Functions, d.c.Loads, d.c.Refetch, nil)
		call := &locuspb.CallRequest{Function: "waits", Key: grouped.Encode([]byte("a/n")), Argument: []byte("3"), Codec: locuspb.Codec_JSON, Optimistic: true}
		ctx, leave := context.WithCancel(context.Background())
		defer d.c.Functions.Callers.Add(ctx, call, time.Minute)()
		go func() {
			<-began
			leave()
		}()
		started := time.Now()
		_, err = e.Evaluate(call, newMemTx())
		var retry *api.RetryError
		require.ErrorAs(t, err, &retry)
		require.Zero(t, time.Since(started), "the function ran on until its own time limit")
	})
}

// TestEvaluateEvicted: if the sequencer does not find a function, the caller is asked to retry.
func TestEvaluateEvicted(t *testing.T) {
	d := newTestDispatcher(t, &fakeStore{})
	e := functions.NewEvaluator(t.Context(), d.c.Functions, d.c.Loads, d.c.Refetch, nil)
	_, err := e.Evaluate(&locuspb.CallRequest{Function: "gone", Version: 3, Key: grouped.Encode([]byte("a/n"))}, newMemTx())
	var retry *api.RetryError
	require.ErrorAs(t, err, &retry)
}

// closing is a function that records that it was closed.
type closing struct {
	udf.Runnable
	closed bool
}

func (c *closing) Close() { c.closed = true }

// TestPinnedUntilTheAnswer: a function that is removed and evicted while a call waits in the sequencer's queue still
// runs that call, and is closed when the call is answered.
func TestPinnedUntilTheAnswer(t *testing.T) {
	s := &fakeStore{}
	d := newTestDispatcher(t, s)
	native, _ := d.c.Functions.Native.Lookup("count")
	module := []byte("\x00asm\x01\x00\x00\x00") // without any section
	r := &closing{Runnable: native}
	info := &locuspb.FunctionInfo{Name: "guest", Version: 3, Hash: functions.HashOf(module), Active: true}
	d.c.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 2, Functions: []*locuspb.FunctionInfo{info}})
	d.c.Functions.Compiler, d.c.Functions.Limit = namedCompiler{"guest": r, "other": native}, 1
	compile := func(name string) {
		_, err := d.c.Functions.Inspect(t.Context(), name, module, nil)
		require.NoError(t, err)
	}
	compile("guest")
	e := functions.NewEvaluator(t.Context(), d.c.Functions, d.c.Loads, d.c.Refetch, nil)
	evaluated := 0
	s.do = func(req *locuspb.Request, done func(*locuspb.Response)) {
		evaluated++
		d.c.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 3})
		compile("other") // evicts the guest
		require.False(t, r.closed, "the call still needs it")
		call, err := e.Evaluate(req.GetCall(), newMemTx())
		require.NoError(t, err)
		done(&locuspb.Response{Result: &locuspb.Response_Call{Call: call}})
	}
	resp := ask(t, d, FromClient, &locuspb.Request{Session: &locuspb.Session{Id: make([]byte, 16), Number: 1}, Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{
		Function: "guest", Key: grouped.Encode([]byte("a/n")), Argument: []byte("3"), Codec: locuspb.Codec_JSON,
	}}})
	require.Nil(t, resp.Error)
	require.Equal(t, uint32(3), resp.GetCall().Version)
	require.Equal(t, 1, evaluated)
	require.True(t, r.closed, "no further call can use it")
	_, ok := d.c.Functions.Pinned("guest", 3)
	require.False(t, ok)
}

// namedCompiler returns a function by its name, whatever the module is.
type namedCompiler map[string]udf.Runnable

func (c namedCompiler) Compile(_ context.Context, name string, _ []byte) (udf.Runnable, error) {
	return c[name], nil
}

func (namedCompiler) Close() error { return nil }
