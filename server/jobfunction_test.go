package server

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

var orderFunc = client.NewFunc[string, string]("order", client.Raw)

// registerOrder registers the guest that sends calls to the keyspace "sales".
func registerOrder(t *testing.T, db *client.DB) {
	t.Helper()
	code, err := os.ReadFile("../examples/guests/c/order.wasm")
	require.NoError(t, err)
	_, err = db.RegisterFunction(t.Context(), "order", code)
	require.NoError(t, err)
}

// Whoever removes a harmful function believes that it has stopped. A job kept its code in memory, and went on.
func TestAJobPausesWhenItsFunctionIsRemoved(t *testing.T) {
	t.Parallel()
	db := openClient(t, []*Node{newJobTest(t, 0).n})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	records := make(map[string]string)
	for i := range 200 {
		records[counterKey(i)] = ""
	}
	ks := jobKeyspaceOf(t, db, "sales", client.KeyspaceOptions{}, records)
	registerOrder(t, db)
	job, err := orderFunc.Apply(ctx, ks.Prefix([]byte("n/")), "tea", client.JobRate(10))
	require.NoError(t, err)
	eventually(t, "the job has begun", func() bool {
		s, err := job.Status(ctx)
		return err == nil && s.Changed > 0
	})
	_, err = db.RemoveFunction(ctx, "order")
	require.NoError(t, err)
	require.ErrorAs(t, job.Wait(ctx), new(*client.FunctionNotFoundError))
	require.NoError(t, job.Resume(ctx))
	require.ErrorAs(t, job.Wait(ctx), new(*client.FunctionNotFoundError))
}

// The node first asks for a retry while it looks for the keyspace. The error after that was reported as an unknown outcome.
func TestSendingToAnAbsentKeyspaceFailsForCertain(t *testing.T) {
	t.Parallel()
	db := openClient(t, []*Node{newJobTest(t, 0).n})
	registerOrder(t, db)
	_, err := orderFunc.Call(t.Context(), db.Keyspace("default").Key([]byte("1")), "tea")
	require.ErrorContains(t, err, `function "order"`)
	require.ErrorContains(t, err, `keyspace "sales", which does not exist`)
	require.NotErrorAs(t, err, new(*client.AmbiguousError))
}

func TestAJobSaysWhichKeysItMayWrite(t *testing.T) {
	t.Parallel()
	functions, err := udf.NewRegistry(udf.ReadWrite("copy", func(_ context.Context, tx udf.Tx, _ int) (int, error) {
		return 0, tx.Put([]byte(string(tx.Call().Key)+"x"), nil)
	}))
	require.NoError(t, err)
	db := openClient(t, startCluster(t, 1, func(o *Options) { o.Functions = functions }).nodes())
	ks := jobKeyspaceOf(t, db, "g", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}, map[string]string{"a/1": ""})
	job, err := client.NewFunc[int, int]("copy").Apply(t.Context(), ks.All(), 0)
	require.NoError(t, err)
	err = job.Wait(t.Context())
	require.ErrorIs(t, err, client.ErrNotOneGroup)
	require.ErrorContains(t, err, "only a job that goes by group may")
}
