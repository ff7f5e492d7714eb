//go:build integration

package server

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/server/jobs"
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
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{newJobTest(t, 0).n})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		records := make(map[string]string)
		for i := range 500 {
			records[counterKey(i)] = ""
		}
		ks := jobKeyspaceOf(t, db, "sales", client.KeyspaceOptions{}, records)
		registerOrder(t, db)
		job, err := orderFunc.Apply(ctx, ks.Prefix([]byte("n/")), "tea", client.JobRate(4))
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
	})
}

// The node first asks for a retry while it looks for the keyspace. The error after that was reported as an unknown outcome.
func TestSendingToAnAbsentKeyspaceFailsForCertain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{newJobTest(t, 0).n})
		registerOrder(t, db)
		_, err := orderFunc.Call(t.Context(), db.Keyspace("default").Key([]byte("1")), "tea")
		require.ErrorContains(t, err, `function "order"`)
		require.ErrorContains(t, err, `keyspace "sales", which does not exist`)
		require.NotErrorAs(t, err, new(*client.AmbiguousError))
	})
}

func TestAJobSaysWhichKeysItMayWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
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
		require.ErrorContains(t, err, "only allowed in a job that runs by group")
	})
}

// A job that is told to pause is running until all nodes have confirmed, or its grant has ended. Resume took that for
// success, and the job paused afterwards.
func TestResumeWaitsForAPendingPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 0)
		_, err := c.create("first", addWork("n/")) // for the keyspace of jobs
		require.NoError(t, err)
		ctx, records := t.Context(), c.n.jobs.Records
		const running, paused = locuspb.JobState_JOB_STATE_RUNNING, locuspb.JobState_JOB_STATE_PAUSED
		pending := &locuspb.Job{Id: "j", Work: addWork("n/"), Revision: 1, State: running, Wanted: paused}
		raw, err := jobs.Encode(pending)
		require.NoError(t, err)
		require.NoError(t, records.Replace(ctx, "j", nil, raw))
		require.NoError(t, openClient(t, []*node{c.n}).Job("j").Resume(ctx))
		after, _, err := records.Job(ctx, "j")
		require.NoError(t, err)
		require.NotEqual(t, paused, after.Wanted)
	})
}

// The start of a job that runs out of time is ambiguous. It was reported as not done, and a second start without an id ran
// the function twice on every key.
func TestTheStartOfAJobMayBeAmbiguous(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{newJobTest(t, 0).n})
		ks := jobKeyspaceOf(t, db, "k", client.KeyspaceOptions{}, map[string]string{"a": "0"})
		_, err := db.DeleteSpan(t.Context(), ks.All(), client.Where("true"), client.Where("false"))
		require.ErrorContains(t, err, "one condition")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond) // the keyspace of jobs has to be made first
		defer cancel()
		job, err := countFunc.Apply(ctx, ks.All(), 1)
		require.ErrorAs(t, err, new(*client.AmbiguousError))
		succeeded(t)(countFunc.Apply(t.Context(), ks.All(), 1, client.JobID(job.ID())))
		require.Equal(t, map[string]string{"a": "1"}, valuesOf(t, ks))
	})
}

// The record of a job has room for its error and its skipped keys, whatever their sizes. It could not be written, so the job
// was running for ever, without a word.
func TestLargeJobsPauseAndEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		functions, err := udf.NewRegistry(udf.ReadWrite("bad", func(_ context.Context, _ udf.Tx, in string) (int, error) {
			return 0, errors.New("no: " + in + in)
		}))
		require.NoError(t, err)
		db := openClient(t, startCluster(t, 1, func(o *Options) { o.Functions = functions }).nodes())
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		records := make(map[string]string)
		for i := range 100 {
			records[counterKey(i)+strings.Repeat("k", 4000)] = ""
		}
		all, bad := jobKeyspaceOf(t, db, "long", client.KeyspaceOptions{}, records).All(), client.NewFunc[string, int]("bad")
		_, err = bad.Apply(ctx, all, strings.Repeat("x", 512_000))
		require.ErrorAs(t, err, new(*client.LimitError))
		large := strings.Repeat("x", jobhost.MaxJobWork-1000)
		job, err := bad.Apply(ctx, all, large)
		require.NoError(t, err)
		require.ErrorContains(t, job.Wait(ctx), "no: xxx")
		require.EqualValues(t, 100, succeeded(t)(bad.Apply(ctx, all, large, client.MaxErrors(100))).Skipped)
	})
}
