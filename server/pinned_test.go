package server

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/udf"
)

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
	native, _ := d.functions.Native.Lookup("count")
	r := &closing{Runnable: native}
	info := &locuspb.FunctionInfo{Name: "guest", Version: 3, Hash: functions.HashOf(versionGuest('1')), Active: true}
	d.cmap.Apply(&locuspb.HeartbeatResponse{MapVersion: 2, Functions: []*locuspb.FunctionInfo{info}})
	d.functions.Compiler, d.functions.Limit = namedCompiler{"guest": r, "other": native}, 1
	compile := func(name string) {
		_, err := d.functions.Inspect(t.Context(), name, versionGuest('1'), nil)
		require.NoError(t, err)
	}
	compile("guest")
	e := functions.NewEvaluator(t.Context(), d.functions, d.loads, d.refetch)
	evaluated := 0
	s.do = func(req *locuspb.Request, done func(*locuspb.Response)) {
		evaluated++
		d.cmap.Apply(&locuspb.HeartbeatResponse{MapVersion: 3})
		compile("other") // evicts the guest
		require.False(t, r.closed, "the call still needs it")
		call, err := e.Evaluate(req.GetCall(), newMemTx())
		require.NoError(t, err)
		done(&locuspb.Response{Result: &locuspb.Response_Call{Call: call}})
	}
	resp := ask(t, d, fromClient, &locuspb.Request{Session: &locuspb.Session{Id: make([]byte, 16), Number: 1}, Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{
		Function: "guest", Key: grouped.Encode([]byte("a/n")), Argument: []byte("3"), Codec: locuspb.Codec_JSON,
	}}})
	require.Nil(t, resp.Error)
	require.Equal(t, uint32(3), resp.GetCall().Version)
	require.Equal(t, 1, evaluated)
	require.True(t, r.closed, "no further call can use it")
	_, ok := d.functions.Pinned("guest", 3)
	require.False(t, ok)
}

// namedCompiler returns a function by its name, whatever the module is.
type namedCompiler map[string]udf.Runnable

func (c namedCompiler) Compile(_ context.Context, name string, _ []byte) (udf.Runnable, error) {
	return c[name], nil
}

func (namedCompiler) Close() error { return nil }
