package server

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host/hosttest"
)

// memTx is a range's transaction over a map of global keys.
type memTx struct{ hosttest.Store }

func newMemTx() *memTx { return &memTx{hosttest.Store{Data: map[string]string{}}} }

func (t *memTx) Range() ids.RangeID { return 7 }

func TestEvaluate(t *testing.T) {
	d := newTestDispatcher(t, &fakeStore{})
	e := functions.NewEvaluator(t.Context(), d.functions, d.loads, d.refetch)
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
	began := make(chan struct{})
	registry, err := udf.NewRegistry(udf.ReadWrite("waits", func(ctx context.Context, _ udf.Tx, _ int) (int, error) {
		close(began)
		<-ctx.Done()
		return 0, ctx.Err()
	}))
	require.NoError(t, err)
	d := newTestDispatcher(t, nil)
	d.functions.Native = registry
	e := functions.NewEvaluator(t.Context(), d.functions, d.loads, d.refetch)
	call := &locuspb.CallRequest{Function: "waits", Key: grouped.Encode([]byte("a/n")), Argument: []byte("3"), Codec: locuspb.Codec_JSON, Optimistic: true}
	ctx, leave := context.WithCancel(context.Background())
	defer d.functions.Callers.Add(ctx, call, time.Minute)()
	go func() {
		<-began
		leave()
	}()
	started := time.Now()
	_, err = e.Evaluate(call, newMemTx())
	var retry *api.RetryError
	require.ErrorAs(t, err, &retry)
	require.Less(t, time.Since(started), 9*time.Second, "the function's own limit is 10 s")
}
