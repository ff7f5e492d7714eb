//go:build integration

package server

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// Rule T24: a second run could wait for a reserved key or an unavailable range, although the outcome is known.
func TestAFinishedProcedureDoesNotRunAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startProcedureCluster(t, 1)
		id := c.newID()
		var runs atomic.Int32
		for range 2 {
			number, err := c.call(t.Context(), func(tx txn.Tx) (string, error) {
				runs.Add(1)
				return placeOrder(tx)
			}, id)
			require.NoError(t, err)
			require.Equal(t, "1", number)
		}
		require.EqualValues(t, 1, runs.Load())
	})
}

// Rule T24: a result without writes takes no locks, so only the token moves the home's clock above what the run has read.
func TestAProcedureIsAnsweredAboveItsReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startProcedureCluster(t, 1)
		var token, written atomic.Uint64
		n := c.nodes()[0]
		n.procedures.Commit = func(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, done func(*locuspb.Response)) {
			token.Store(req.Token)
			n.dispatcher.Commit(ctx, req, rider, done)
		}
		_, err := c.call(t.Context(), func(tx txn.Tx) (string, error) {
			at, err := c.away.Put(t.Context(), []byte("k"), []byte("v"))
			written.Store(uint64(at))
			value, _, readErr := tx.Get("away", []byte("k"))
			return string(value), errors.Join(err, readErr)
		})
		require.NoError(t, err)
		require.GreaterOrEqual(t, token.Load(), written.Load())
	})
}

// Rule T25: a node that stops must not fail the call for good, even if the procedure does not wrap its context's error.
func TestAnInterruptedRunIsNotAnOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		running := make(chan struct{})
		registry, err := udf.NewRegistry(udf.Procedure("p", func(ctx context.Context, _ txn.Tx, _ any) (string, error) {
			close(running)
			<-ctx.Done()
			return "", errors.New("interrupted")
		}, udf.Keyspaces("default")))
		require.NoError(t, err)
		c := startCluster(t, 1, func(o *Options) { o.Functions = registry })
		db, n := openClient(t, c.nodes()), c.nodes()[0]
		var stored atomic.Bool
		n.procedures.Commit = func(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, done func(*locuspb.Response)) {
			if req.GetTransact().Outcome.GetError().GetMessage() == "interrupted" {
				stored.Store(true)
			}
			n.dispatcher.Commit(ctx, req, rider, done)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			<-running
			n.procedures.Close()
			cancel()
		}()
		_, err = client.NewFunc[any, string]("p").Call(ctx, db.Keyspace("default").Home([]byte("k")), nil)
		require.ErrorIs(t, err, context.Canceled)
		require.False(t, stored.Load(), "the error was committed")
	})
}
