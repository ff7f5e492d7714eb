//go:build integration

package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/udf"
)

// jobCase is a node, or several, with a client and some counters.
type jobTest struct {
	*testClient
	n *node
}

func newJobTest(t *testing.T, counters int) *jobTest {
	o := testOptions(t, t.TempDir())
	o.supports = version.Records
	n := startNode(t, o)
	c := &jobTest{newTestClient(t, func() []*node { return []*node{n} }), n}
	for i := range counters {
		require.NoError(t, c.put(defaultLayout, counterKey(i), "0"))
	}
	return c
}

func counterKey(i int) string { return fmt.Sprintf("n/%03d", i) }

func addWork(prefix string) *locuspb.JobWork {
	one, _ := json.Marshal(1)
	return &locuspb.JobWork{Span: api.SpanToProto(keys.PrefixSpan(defaultLayout.Encode([]byte(prefix)))), Function: "count", Argument: one, Codec: uint32(locuspb.Codec_JSON)}
}

func (c *jobTest) create(id string, w *locuspb.JobWork) (*locuspb.Job, error) {
	return c.submit(&locuspb.CreateJobRequest{Id: id, Work: w})
}

func (c *jobTest) submit(req *locuspb.CreateJobRequest) (*locuspb.Job, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		resp, err := c.locus(c.n).CreateJob(ctx, req)
		err = api.FromStatus(err)
		if api.CodeOf(err) == api.CodeUnavailable && ctx.Err() == nil { // the keyspace of jobs is being created
			time.Sleep(10 * time.Millisecond)
			continue
		}
		return resp.GetJob(), err
	}
}

func (c *jobTest) change(id string, wanted locuspb.JobState) (*locuspb.Job, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for { // a node answers after jobhost.JobAnswer at the latest, and a client then asks again
		resp, err := c.locus(c.n).ChangeJob(ctx, &locuspb.ChangeJobRequest{Id: id, Wanted: wanted})
		if err != nil || resp.Done {
			return resp.GetJob(), api.FromStatus(err)
		}
	}
}

func (c *jobTest) show(id string) *locuspb.Job {
	c.t.Helper()
	resp, err := c.locus(c.n).ListJobs(context.Background(), &locuspb.ListJobsRequest{Id: id, Progress: true})
	require.NoError(c.t, err)
	return resp.Jobs[0]
}

func (c *jobTest) await(id string, state locuspb.JobState) (j *locuspb.Job) {
	c.t.Helper()
	eventually(c.t, "job "+id+" is "+state.String(), func() bool {
		j = c.show(id)
		return j.State == state
	})
	return j
}

func (c *jobTest) counter(i int) int {
	c.t.Helper()
	v, _, err := c.get(defaultLayout, counterKey(i))
	require.NoError(c.t, err)
	n, err := strconv.Atoi(v)
	require.NoError(c.t, err)
	return n
}

func TestAJobVisitsEachKeyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 50)
		require.NoError(t, c.split(c.n, defaultLayout, counterKey(20)))
		job, err := c.create("add", addWork("n/"))
		require.NoError(t, err)
		require.Equal(t, locuspb.JobState_JOB_STATE_RUNNING, job.State)
		job = c.await("add", locuspb.JobState_JOB_STATE_SUCCEEDED)
		require.EqualValues(t, 50, job.Visited)
		require.EqualValues(t, 50, job.Changed)
		again, err := c.create("add", addWork("n/"))
		require.NoError(t, err)
		require.Equal(t, job.Created, again.Created)
		_, err = c.create("add", addWork("m/"))
		require.ErrorAs(t, err, new(*api.JobExistsError))
		for i := range 50 {
			require.Equal(t, 1, c.counter(i))
		}
	})
}

func TestAJobPausesAtAFailingKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 5)
		require.NoError(t, c.put(defaultLayout, counterKey(3), `"text"`))
		_, err := c.create("add", addWork("n/"))
		require.NoError(t, err)
		job := c.await("add", locuspb.JobState_JOB_STATE_PAUSED)
		require.Equal(t, []byte(counterKey(3)), job.FailedKey)
		require.EqualValues(t, 3, job.Visited)
		require.Error(t, api.FromProto(job.Reason))
		counted := func(n int64) func() bool {
			return func() bool { return c.n.jobs.Counts().Unfinished == n && c.n.jobs.Counts().Stuck == n }
		}
		eventually(t, "the metrics have the job", counted(1))
		require.NoError(t, c.put(defaultLayout, counterKey(3), "0"))
		_, err = c.change("add", locuspb.JobState_JOB_STATE_RUNNING)
		require.NoError(t, err)
		c.await("add", locuspb.JobState_JOB_STATE_SUCCEEDED)
		eventually(t, "the metrics have no job", counted(0))
		for i := range 5 {
			require.Equal(t, 1, c.counter(i))
		}
	})
}

func TestAJobIsPausedAndCanceled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 300)
		_, err := c.submit(&locuspb.CreateJobRequest{Id: "add", Work: addWork("n/"), Rate: 1})
		require.NoError(t, err)
		rate := uint64(10)
		_, err = c.locus(c.n).ChangeJob(context.Background(), &locuspb.ChangeJobRequest{Id: "add", Rate: &rate})
		require.NoError(t, err)
		job, err := c.change("add", locuspb.JobState_JOB_STATE_PAUSED)
		require.NoError(t, err)
		require.Equal(t, locuspb.JobState_JOB_STATE_PAUSED, job.State)
		visited := c.show("add").Visited
		time.Sleep(200 * time.Millisecond)
		require.Equal(t, visited, c.show("add").Visited, "a paused job goes on")
		_, err = c.change("add", locuspb.JobState_JOB_STATE_CANCELED)
		require.NoError(t, err)
		require.Equal(t, visited, c.show("add").Visited)
		_, err = c.change("add", locuspb.JobState_JOB_STATE_RUNNING)
		require.ErrorAs(t, err, new(*api.InvalidArgumentError))
	})
}

func TestAJobDeletesWhatWasThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 20)
		w := addWork("n/")
		_, err := c.create("delete", &locuspb.JobWork{Span: w.Span, Delete: true})
		require.NoError(t, err)
		require.NoError(t, c.put(defaultLayout, counterKey(7), "new"))
		job := c.await("delete", locuspb.JobState_JOB_STATE_SUCCEEDED)
		require.GreaterOrEqual(t, job.Changed, uint64(19))
		for i := range 20 {
			_, found, err := c.get(defaultLayout, counterKey(i))
			require.NoError(t, err)
			require.Equal(t, i == 7, found, counterKey(i))
		}
	})
}

// Users can neither see nor change the records of jobs.
func TestJobRecordsAreTheClustersOwn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 1)
		_, err := c.create("add", addWork("n/"))
		require.NoError(t, err)
		ks, ok := c.n.cmap.Keyspace(jobhost.Keyspace)
		require.True(t, ok)
		key, err := c.n.jobs.Records.Key("add")
		require.NoError(t, err)
		resp, err := c.do(key, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
		require.ErrorIs(t, err, api.ErrPermission, "%v", resp)
		require.ErrorIs(t, c.put(keys.Layout{ID: keys.Layout{}.ID + 0}, "x", "y"), api.ErrPermission)
		ctx := context.Background()
		list, err := c.locus(c.n).ListKeyspaces(ctx, &locuspb.ListKeyspacesRequest{})
		require.NoError(t, err)
		for _, k := range list.Keyspaces {
			require.NotEqual(t, ks.Id, k.Id)
		}
		_, err = c.locus(c.n).DropKeyspace(ctx, &locuspb.DropKeyspaceRequest{Name: jobhost.Keyspace})
		require.ErrorAs(t, api.FromStatus(err), new(*api.KeyspaceNotFoundError))
	})
}

// Without the cluster's version 2 no job begins.
func TestJobsNeedVersion2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.First
		n := startNode(t, o)
		c := newTestClient(t, func() []*node { return []*node{n} })
		_, err := c.locus(n).CreateJob(context.Background(), &locuspb.CreateJobRequest{Id: "add", Work: addWork("n/")})
		require.ErrorAs(t, api.FromStatus(err), new(*api.InvalidArgumentError), "a client would repeat the request")
		require.ErrorContains(t, err, "locus upgrade finish")
	})
}

// TestJobsOfClients does with the client library what users do.
func TestJobsOfClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.Records
		db := openClient(t, []*node{startNode(t, o)})
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		add := client.NewFunc[int, int]("count")
		for name, k := range map[string]client.KeyspaceOptions{"ordered": {}, "hashed": {Partition: client.PartitionHash, SplitInto: 3}} {
			require.NoError(t, db.CreateKeyspace(ctx, name, k))
			ks := db.Keyspace(name)
			for i := range 30 {
				_, err := ks.Put(ctx, []byte(counterKey(i)), []byte("0"))
				require.NoError(t, err)
			}
			id := client.JobID("add-" + name)
			job, err := add.Apply(ctx, ks.All(), 5, id)
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
			_, err = add.Apply(ctx, ks.All(), 6, id)
			require.ErrorAs(t, err, new(*client.JobExistsError))
			again, err := add.Apply(ctx, ks.All(), 5, id)
			require.NoError(t, err)
			require.NoError(t, again.Wait(ctx))
			status, err := db.Job("add-" + name).Status(ctx)
			require.NoError(t, err)
			require.Equal(t, client.JobSucceeded, status.State)
			require.Equal(t, name, status.Keyspace)
			require.EqualValues(t, 30, status.Changed)
			for i := range 30 {
				item, err := ks.Get(ctx, []byte(counterKey(i)))
				require.NoError(t, err)
				require.Equal(t, "5", string(item.Value))
			}

			_, err = ks.Put(ctx, []byte(counterKey(8)), []byte("broken"))
			require.NoError(t, err)
			job, err = add.Apply(ctx, ks.All(), 1)
			require.NoError(t, err)
			var stopped *client.JobError
			require.ErrorAs(t, job.Wait(ctx), &stopped)
			require.Equal(t, client.JobPaused, stopped.State)
			require.Equal(t, counterKey(8), string(stopped.Key))
			_, err = ks.Put(ctx, []byte(counterKey(8)), []byte("5"))
			require.NoError(t, err)
			require.NoError(t, job.Resume(ctx))
			require.NoError(t, job.Wait(ctx))
			for i := range 30 {
				item, err := ks.Get(ctx, []byte(counterKey(i)))
				require.NoError(t, err)
				require.Equal(t, "6", string(item.Value))
			}

			job, err = db.ExpireSpan(ctx, ks.All(), time.Hour)
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
			item, err := ks.Get(ctx, []byte(counterKey(3)))
			require.NoError(t, err)
			require.NotZero(t, item.Expires)
			job, err = db.DeleteSpan(ctx, ks.All())
			require.NoError(t, err)
			_, err = ks.Put(ctx, []byte(counterKey(4)), []byte("new"))
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
			left := 0
			for _, err := range ks.Scan(ctx, ks.All()) {
				require.NoError(t, err)
				left++
			}
			require.Equal(t, 1, left)
		}
		list, err := db.Jobs(ctx)
		require.NoError(t, err)
		require.Len(t, list, 8)
		_, err = db.Job("none").Status(ctx)
		require.ErrorAs(t, err, new(*client.JobNotFoundError))
		spaces, err := db.Keyspaces(ctx)
		require.NoError(t, err)
		require.Len(t, spaces, 3, "users don't see the keyspace of jobs")
	})
}

// Rule J2: when a job that deletes has begun, no range of its span can write at or below its timestamp any more.
//
// *Breaks:* the timestamp comes from a node whose clock is ahead. A client puts a key on another node afterwards, the put
// gets a lower timestamp, and the job deletes it.
func TestJ2DeletingBeginsAtAClosedTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJobTest(t, 20)
		require.NoError(t, c.split(c.n, defaultLayout, counterKey(10)))
		job, err := c.create("delete", &locuspb.JobWork{Span: addWork("n/").Span, Delete: true})
		require.NoError(t, err)
		for _, i := range []int{0, 10} {
			info, ok := c.n.store.Lookup(defaultLayout.Encode([]byte(counterKey(i))))
			require.True(t, ok)
			require.GreaterOrEqual(t, uint64(info.Closed), job.Created, counterKey(i))
		}
	})
}

// A node keeps the request of Job.Wait, but answers before the client's timeout, however short that is.
func TestWaitingForAJobOutlastsTheTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, []*node{n})
		ks := db.Keyspace("default")
		for i := range 40 {
			_, err := ks.Put(ctx, []byte(counterKey(i)), []byte("0"))
			require.NoError(t, err)
		}
		job, err := db.DeleteSpan(ctx, ks.All(), client.JobRate(10))
		require.NoError(t, err)
		impatient, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, Timeout: jobhost.JobAnswer * 9 / 10})
		require.NoError(t, err)
		defer impatient.Close()
		unlimited, stop := context.WithCancel(context.WithoutCancel(ctx)) // the timeout applies where there is no deadline
		defer stop()
		context.AfterFunc(ctx, stop)
		require.NoError(t, impatient.Job(job.ID()).Wait(unlimited))
		require.ErrorAs(t, db.Job("").Wait(ctx), new(*client.JobNotFoundError))
	})
}

// A job's rate reaches the nodes that run its steps. A slow machine only makes the job take longer.
func TestAJobDoesNotExceedItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		functions, err := udf.NewRegistry(udf.ReadWrite("slow", func(context.Context, udf.Tx, int) (int, error) {
			time.Sleep(2 * time.Millisecond) // so each call is a step of its own
			return 0, nil
		}))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, functions
		db, records := openClient(t, []*node{startNode(t, o)}), make(map[string]string)
		for i := range 100 {
			records[counterKey(i)] = "0"
		}
		ks := jobKeyspaceOf(t, db, "counters", client.KeyspaceOptions{}, records)
		status := succeeded(t)(client.NewFunc[int, int]("slow").Apply(t.Context(), ks.All(), 0, client.JobRate(50)))
		require.Greater(t, status.Ended.Sub(status.Created), 1500*time.Millisecond)
	})
}
