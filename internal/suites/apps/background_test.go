//go:build integration

package apps

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
)

func TestAnExpiryCallsTriggers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must(`"required"`, `"ttl": "5s", "required"`)
		require.NoError(t, d.insert(1))
		require.Equal(t, 1, d.tallied())
		time.Sleep(10 * time.Second)
		require.Equal(t, 2, d.tallied())
	})
}

func TestALaterCallOutlastsAnInterruptedMove(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d, run := deployer{t, c.DB}, tableclient.Runner(c.DB)
		d.must()
		seats, _ := tables.Open("shop:seats")
		once, interrupted := run, errors.New("interrupted")
		once.Transact = func(ctx context.Context, f func(txn.Tx) error) error {
			return errors.Join(run.Transact(ctx, f), interrupted)
		}
		require.ErrorIs(t, seats.Partition(t.Context(), once), interrupted)
		require.NoError(t, d.do(`{"op": "call.later", "function": ":do", "argument":
			{"ops": [{"op": "table.insert", "table": ":seats", "record": {"id": 1, "code": 1}}]}}`))
		err := d.insert(2)
		require.ErrorContains(t, err, "while it gets its partitions")
		time.Sleep(9 * time.Minute) // longer than all attempts of a task
		require.NoError(t, seats.Partition(t.Context(), run))
		require.Equal(t, 1, d.tallied())
	})
}

func TestTheLargestCombinedEnqueues(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must()
		for _, short := range []int{70, 0, 90, 0, 0} {
			size := queuefmt.MaxPayloadLen - short
			post := queuefmt.Request{Op: queuefmt.Post, ID: queuefmt.NewJob(time.Now(), 0).ID, Token: uint64(size)}
			require.NoError(t, tableclient.Runner(c.DB).Transact(t.Context(), func(tx txn.Tx) error {
				return txn.Send(tx, txn.Message{Keyspace: "shop", Key: []byte(queuefmt.KeysInApp("changes")),
					Function: queuefmt.Function, Argument: queuefmt.Encode(post, []byte(strings.Repeat("x", size))), Raw: true})
			}))
		}
		require.Equal(t, 5, d.tallied())
	})
}

func TestADelayNeedsLater(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		require.ErrorContains(t, tableclient.Runner(c.DB).Transact(t.Context(), func(tx txn.Tx) error {
			return txn.Send(tx, txn.Message{Keyspace: "default", Key: []byte("k"), Function: "f", Delay: time.Hour})
		}), "must also have Later")
	})
}
