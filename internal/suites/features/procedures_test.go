package features

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestAProcedureCommitsAllOrNothing(t *testing.T) {
	transfer := udf.Procedure("transfer", func(_ context.Context, tx txn.Tx, amount int64) (any, error) {
		if err := errors.Join(tx.Add("data", []byte("a"), -amount), tx.Add("data", []byte("z"), amount)); err != nil {
			return nil, err
		}
		left, _, err := tx.Get("data", []byte("a"))
		if err == nil && left[0] == '-' {
			err = udf.Error(1, "overdrawn")
		}
		return nil, err
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		call := func(int) error {
			_, err := client.NewFunc[int64, any]("transfer").Call(w.ctx, w.ks.Home([]byte("a")), 30)
			return err
		}
		w.put("100")
		require.NoError(t, parallel.All(3, call))
		w.crashLeaseholder()
		require.ErrorContains(t, call(0), "overdrawn")
		require.Equal(t, []string{"a=10", "z=190"}, w.records(w.ks))
	}, transfer)
}

// Each procedure counts its calls for each key in another keyspace.
func TestJobsTasksAndTriggersRunProcedures(t *testing.T) {
	count := udf.Procedure("count", func(ctx context.Context, tx txn.Tx, caller string) (any, error) {
		return nil, tx.Add("default", fmt.Appendf(nil, "%s-%s", caller, udf.CallInfo(ctx).Key), 1)
	}, udf.Keyspaces("data", "default"))
	changed := udf.Procedure("changed", func(_ context.Context, tx txn.Tx, c udf.Change) (any, error) {
		return nil, tx.Add("default", fmt.Appendf(nil, "trigger-%s", c.Key), 1)
	}, udf.Keyspaces("data", "default"))
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.DB.CreateTrigger(w.ctx, "changed", client.Trigger{On: w.ks.All(), Run: "changed"})
		require.NoError(t, err)
		w.put("before")
		f := client.NewFunc[string, any]("count")
		ticket, err := f.Later(w.ctx, w.ks.Home([]byte("a")), "task", client.Delay(failover))
		require.NoError(t, err)
		job, err := f.Apply(w.ctx, w.ks.All(), "job")
		require.NoError(t, err)
		w.crashLeaseholder()
		w.put("after")

		require.NoError(t, job.Wait(w.ctx))
		_, err = ticket.Wait(w.ctx)
		require.NoError(t, err)
		time.Sleep(failover)
		require.Equal(t, []string{"job-a=1", "job-z=1", "task-a=1", "trigger-a=2", "trigger-z=2"}, w.records(w.DB.Keyspace("default")))
	}, count, changed)
}
