//go:build integration

package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/jobs"
)

// jobKeyspaceOf creates a keyspace with some records.
func jobKeyspaceOf(t *testing.T, db *client.DB, name string, o client.KeyspaceOptions, records map[string]string) *client.Keyspace {
	t.Helper()
	require.NoError(t, db.CreateKeyspace(t.Context(), name, o))
	ks := db.Keyspace(name)
	for k, v := range records {
		_, err := ks.Put(t.Context(), []byte(k), []byte(v))
		require.NoError(t, err)
	}
	return ks
}

// succeeded returns a function that waits for the success of a job that has just begun.
func succeeded(t *testing.T) func(*client.Job, error) client.JobStatus {
	return func(job *client.Job, err error) client.JobStatus {
		t.Helper()
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		require.NoError(t, job.Wait(ctx))
		status, err := job.Status(ctx)
		require.NoError(t, err)
		return status
	}
}

var countFunc = client.NewFunc[int, int]("count")

func TestJobsWithACondition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		for name, o := range map[string]client.KeyspaceOptions{"ordered": {SplitAt: [][]byte{[]byte("f")}}, "hashed": {Partition: client.PartitionHash, SplitInto: 3}} {
			spared := map[string]string{"eu/new": `{"status":"new"}`, "eu/number": `{"status":7}`, "eu/none": `{}`, "n/1": "1", "n/2": "2", "us/new": `{"status":"new"}`}
			ks := jobKeyspaceOf(t, db, name, o, spared)
			for _, k := range []string{"eu/old", "us/old"} {
				_, err := ks.Put(ctx, []byte(k), []byte(`{"status":"old"}`))
				require.NoError(t, err)
			}
			status := succeeded(t)(db.DeleteSpan(ctx, ks.All(), client.Where(`status != "new"`), client.JobID(name)))
			require.Equal(t, []any{"delete", `status != "new"`, uint64(8), uint64(2)}, []any{status.Work, status.Where, status.Visited, status.Changed})
			require.Equal(t, spared, valuesOf(t, ks))
			_, err := db.DeleteSpan(ctx, ks.All(), client.JobID(name))
			require.ErrorAs(t, err, new(*client.JobExistsError), "the condition belongs to the definition")

			succeeded(t)(db.ExpireSpan(ctx, ks.All(), time.Hour, client.Where(`key[0] == "us"`)))
			for item, err := range ks.Scan(ctx, ks.All()) {
				require.NoError(t, err)
				require.Equal(t, string(item.Key) == "us/new", item.Expires != 0, "%s", item.Key)
			}

			status = succeeded(t)(countFunc.Apply(ctx, ks.All(), 10, client.Where(`value == "2"`)))
			spared["n/2"] = "12"
			require.Equal(t, "count", status.Work)
			require.Equal(t, spared, valuesOf(t, ks))
		}
	})
}

// A record that is too large for the patterns of a condition is neither deleted nor passed over: the job pauses at it.
func TestAJobPausesAtARecordThatItCannotJudge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		ks := jobKeyspaceOf(t, db, "texts", client.KeyspaceOptions{}, map[string]string{"a": "a", "b": strings.Repeat("b", 400<<10), "c": "c"})
		job, err := db.DeleteSpan(ctx, ks.All(), client.Where(`not (value matches '[a-z]{1,100}!')`))
		require.NoError(t, err)
		var stopped *client.JobError
		require.ErrorAs(t, job.Wait(ctx), &stopped)
		require.ErrorAs(t, stopped, new(*client.LimitError))
		require.Equal(t, "b", string(stopped.Key))
		_, err = ks.Put(ctx, []byte("b"), []byte("new"))
		require.NoError(t, err)
		succeeded(t)(job, job.Resume(ctx))
		require.Equal(t, map[string]string{"b": "new"}, valuesOf(t, ks))
	})
}

func TestAJobGoesByGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		rule := client.GroupRule{Delimiter: '/', Depth: 1}
		for name, o := range map[string]client.KeyspaceOptions{"ordered": {Group: rule}, "hashed": {Group: rule, Partition: client.PartitionHash, SplitInto: 3}} {
			ks := jobKeyspaceOf(t, db, name, o, map[string]string{"a/1": "0", "a/2": "0", "b/1": "0", "single": "0"})
			status := succeeded(t)(countFunc.Apply(ctx, ks.All(), 1, client.ByGroup()))
			require.True(t, status.ByGroup)
			require.EqualValues(t, 3, status.Visited)
			succeeded(t)(countFunc.Apply(ctx, ks.Prefix([]byte("b/")), 1, client.ByGroup()))
			require.Equal(t, map[string]string{"a/": "1", "a/1": "0", "a/2": "0", "b/": "2", "b/1": "0", "single": "1"}, valuesOf(t, ks))
			_, err := countFunc.Apply(ctx, ks.Prefix([]byte("a/1")), 1, client.ByGroup())
			require.ErrorContains(t, err, `divides the group "a/"`)
		}
	})
}

// The errors that a job may skip are those of its whole span, not of each range.
func TestAJobSkipsErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		records, o := make(map[string]string), client.KeyspaceOptions{}
		for i := range 240 {
			records[counterKey(i)] = []string{"0", "broken"}[i%2]
			if i%40 == 39 {
				o.SplitAt = append(o.SplitAt, []byte(counterKey(i)))
			}
		}
		ks := jobKeyspaceOf(t, db, "counters", o, records)
		status := succeeded(t)(countFunc.Apply(ctx, ks.All(), 1, client.MaxErrors(120)))
		require.Equal(t, []uint64{240, 120, 120, 120}, []uint64{status.Visited, status.Changed, status.Skipped, status.MaxErrors})
		require.Len(t, status.SkippedKeys, 100)
		for i, k := range status.SkippedKeys {
			require.Equal(t, counterKey(2*i+1), string(k.Key))
			require.Contains(t, k.Reason, "invalid character")
		}
		for i := 0; i < 240; i += 2 {
			records[counterKey(i)] = "1"
		}
		require.Equal(t, records, valuesOf(t, ks))

		job, err := countFunc.Apply(ctx, ks.All(), 1, client.MaxErrors(50))
		require.NoError(t, err)
		for range 2 { // a job that is resumed has no new errors to skip
			var stopped *client.JobError
			require.ErrorAs(t, job.Wait(ctx), &stopped)
			require.ErrorAs(t, stopped, new(*client.FunctionError))
			status, err = job.Status(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 50, status.Skipped)
			require.Len(t, status.SkippedKeys, 50)
			require.NoError(t, job.Resume(ctx))
		}
	})
}

func TestBadOptionsOfJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		ks := jobKeyspaceOf(t, db, "users", client.KeyspaceOptions{}, map[string]string{"a": "1"})
		refused := func(want string) func(*client.Job, error) {
			return func(_ *client.Job, err error) {
				t.Helper()
				require.ErrorAs(t, err, new(*client.InvalidArgumentError))
				require.ErrorContains(t, err, want)
			}
		}
		refused("column")(db.DeleteSpan(ctx, ks.All(), client.Where("status ==")))
		refused("is empty")(db.DeleteSpan(ctx, ks.All(), client.Where("")))
		refused("is empty")(db.DeleteSpan(ctx, ks.All(), client.Where(" ")))
		refused("UTF-8")(db.DeleteSpan(ctx, ks.All(), client.Where("a == '\xff'")))
		refused("true or false")(db.ExpireSpan(ctx, ks.All(), time.Hour, client.Where("age + 1")))
		refused("calls a function")(db.DeleteSpan(ctx, ks.All(), client.ByGroup()))
		refused("calls a function")(db.ExpireSpan(ctx, ks.All(), time.Hour, client.MaxErrors(1)))
		refused("id of the job is empty")(countFunc.Apply(ctx, ks.All(), 1, client.JobID("")))
		refused("negative")(countFunc.Apply(ctx, ks.All(), 1, client.MaxErrors(-1)))
		refused("condition")(countFunc.Apply(ctx, ks.All(), 1, client.ByGroup(), client.Where("age > 1")))
		list, err := db.Jobs(ctx)
		require.NoError(t, err)
		require.Empty(t, list)
	})
}

// A caller must not be told that records may be being deleted, if no request has left its process.
func TestJobsThatWereNotSentHaveAKnownOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{newJobTest(t, 0).n})
		ks := jobKeyspaceOf(t, db, "users", client.KeyspaceOptions{}, map[string]string{"a": "1"})
		known := func(ctx context.Context, want error) {
			_, err := db.DeleteSpan(ctx, ks.All())
			for _, err := range []error{err, db.Job("j").Cancel(ctx)} {
				require.ErrorIs(t, err, want)
				require.NotErrorAs(t, err, new(*client.AmbiguousError))
			}
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		known(canceled, context.Canceled)
		require.NoError(t, db.Close())
		known(t.Context(), client.ErrClosed)
	})
}

// Rule R3: a node that does not know an option of a job neither begins the job nor works on it.
//
// *Breaks:* the node drops the condition, and deletes all records.
func TestR3NoJobRunsWithoutItsOptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 3)
		unknown := protowire.AppendString(protowire.AppendTag(nil, 99, protowire.BytesType), "spare all")
		for name, change := range map[string]func(*locuspb.JobWork){
			"dropped":        func(w *locuspb.JobWork) { w.Options = nil },
			"unknown-field":  func(w *locuspb.JobWork) { w.ProtoReflect().SetUnknown(unknown) },
			"unknown-option": func(w *locuspb.JobWork) { w.Options.ProtoReflect().SetUnknown(unknown) },
		} {
			w := &locuspb.JobWork{Span: addWork("n/").Span, Delete: true}
			api.SetJobOptions(w, &locuspb.JobOptions{Where: `value == "0"`})
			change(w)
			_, err := c.create(name, w)
			require.ErrorAs(t, err, new(*api.InvalidArgumentError), name)

			// Another node, which knows the option, has begun the job.
			const running = locuspb.JobState_JOB_STATE_RUNNING
			raw, err := jobs.Encode(&locuspb.Job{Id: name, Created: uint64(c.n.clock.Now()), Work: proto.CloneOf(w), Revision: 1, Wanted: running, State: running})
			require.NoError(t, err)
			require.NoError(t, c.n.jobs.Records.Replace(t.Context(), name, nil, raw))
			eventually(t, "the job stops", func() bool { return c.show(name).State != running })
			job := c.show(name)
			require.Equal(t, locuspb.JobState_JOB_STATE_PAUSED, job.State, fmt.Sprint(job))
			require.Zero(t, job.Visited)
		}
	})
}
