package procedure

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Rule T26: calls and their arguments share a quarter of the memory, and a call that ends makes room for another.
func TestRunningCallsAreBounded(t *testing.T) { synctest.Test(t, testRunningCallsAreBounded) }

func testRunningCallsAreBounded(t *testing.T) {
	finish, done := make(chan struct{}), make(chan *locuspb.Response, 8)
	r := New(Config{
		Principal: func(string) authorize.Principal { return authorize.Principal{} },
		Bytes:     4 * 3 * CallBytes,
		CheckHome: func(*locuspb.Request) error { return nil },
		Layout: func(context.Context, []byte) (keys.Layout, error) {
			<-finish
			return keys.Layout{}, context.Canceled
		},
	})
	user := "a"
	r.claimant = func(context.Context) share.Claimant { return share.Claimant{Owner: user} }
	defer r.Calls.Close()
	defer close(finish)
	start := func(argumentBytes int) error {
		op := &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{Argument: make([]byte, argumentBytes)}}
		req := &locuspb.Request{Op: op, Session: &locuspb.Session{}}
		return r.Start(t.Context(), req, functions.Function{}, func(resp *locuspb.Response) { done <- resp })
	}
	for range 3 {
		require.NoError(t, start(0))
	}
	require.ErrorAs(t, start(0), new(*api.OverloadedError))
	finish <- struct{}{}
	<-done
	synctest.Wait()
	require.ErrorAs(t, start(1), new(*api.OverloadedError))
	require.NoError(t, start(0))
	require.ErrorAs(t, start(0), new(*api.OverloadedError))
	user = "b"
	require.NoError(t, start(0), "rule U24")
}

func TestOneCallersHabitDoesNotSteerOthers(t *testing.T) {
	var all Habits
	of := func(caller string, home keys.Layout) *Habit {
		return all.Of(&locuspb.CallRequest{Function: "f", Caller: caller, Key: home.Encode([]byte("k"))})
	}
	of("ann", keys.Layout{ID: 1}).Note(maxScore)
	require.False(t, of("ann", keys.Layout{ID: 1}).WorthTrying())
	require.True(t, of("bob", keys.Layout{ID: 1}).WorthTrying())
	require.True(t, of("ann", keys.Layout{ID: 2}).WorthTrying())
}

// Rule B9: a call that cannot write keeps nothing under an automatic key, so a result that its session has lost must not
// become its final answer. A client reports ErrSessionExpired after a retry as an unknown outcome, and repeats the call.
func TestB9AReadWithoutAKeptResultIsRepeated(t *testing.T) {
	r := New(Config{
		Principal: func(string) authorize.Principal { return authorize.Principal{} },
		Bytes:     1 << 20,
		CheckHome: func(*locuspb.Request) error { return nil },
		Commit: func(_ context.Context, _ *locuspb.Request, _ *raftstore.Rider, done func(*locuspb.Response)) {
			done(&locuspb.Response{Error: api.ToProto(api.ErrResultNotKept)})
		},
	})
	defer r.Calls.Close()
	retry := func(keyspaces udf.Option, untilMs int64) error {
		f := udf.Procedure("f", func(context.Context, txn.Tx, int) (int, error) { return 0, nil }, keyspaces)
		req, done := &locuspb.Request{
			Op:      &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{}},
			Session: &locuspb.Session{Retry: true}, Idempotency: &locuspb.Idempotency{UntilMs: untilMs},
		}, make(chan error, 1)
		require.NoError(t, r.Start(t.Context(), req, functions.Function{Runnable: f.(udf.Runnable)}, func(resp *locuspb.Response) { done <- api.FromProto(resp.Error) }))
		return <-done
	}
	require.ErrorIs(t, retry(udf.ReadKeyspaces("k"), 1), api.ErrSessionExpired)
	require.ErrorIs(t, retry(udf.ReadKeyspaces("k"), 0), api.ErrResultNotKept)
	require.ErrorIs(t, retry(udf.Keyspaces("k"), 1), api.ErrResultNotKept)
}
