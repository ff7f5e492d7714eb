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
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/functions"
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
