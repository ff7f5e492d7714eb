//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

// leaseExpires is a time after which a job that has taken no step has no job lease.
const leaseExpires = 35 * time.Second

func (e *eventsTest) schedule(name, cron string) *client.Job {
	e.Helper()
	job, err := e.db.CreateSchedule(e.ctx, name, client.Schedule{Cron: cron, Run: "append", Key: e.out.Key([]byte(name)), Argument: "x"})
	require.NoError(e, err)
	return job
}

// Rule J4: idle jobs of all kinds neither write nor read their records.
func TestJ4IdleJobsWriteNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		n := e.cluster.nodes()[0]
		e.schedule("yearly", "@yearly")
		e.trigger("notes", client.Trigger{On: e.on.Prefix([]byte("quiet/")), Run: "note"})
		paused, err := e.db.CreateWindow(e.ctx, "counts", client.Window{On: e.on.All(), Into: e.out, Size: 5 * time.Second})
		require.NoError(t, err)
		time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(5 * time.Second)))
		e.put("a/k", "1")
		e.caughtUp(paused)
		require.NoError(t, paused.Pause(e.ctx)) // its window is open, and asks for the watermark
		sink := &locuspb.JobWork{Span: e.record(n, "counts").Work.Span}
		api.SetJobOptions(sink, &locuspb.JobOptions{Sink: &locuspb.Sink{}})
		_, err = n.jobs.CreateJob(e.ctx, jobcatalog.Caller{}, &locuspb.CreateJobRequest{Id: "sink", Work: sink})
		require.NoError(t, err)
		time.Sleep(leaseExpires)

		own, err := n.jobs.Records.Layout()
		require.NoError(t, err)
		activity := func() (out []any) {
			for _, i := range n.store.RangesIn(own.All()) {
				out = append(out, i.Applied, i.LeaseUntil) // a read renews the lease
			}
			return out
		}
		quiet := 0
		for range 4 {
			before := activity()
			time.Sleep(15 * time.Second)
			if slices.Equal(before, activity()) {
				quiet++
			}
		}
		require.GreaterOrEqual(t, quiet, 3, "the node refreshes its catalog once a minute")
		require.Greater(t, n.jobs.Consumers().SinkLag, time.Minute)

		require.Empty(t, e.results())
		require.NoError(t, paused.Resume(e.ctx))
		time.Sleep(3 * time.Second)
		require.Len(t, e.results(), 1)
	})
}

func (e *eventsTest) record(n *node, id string) *locuspb.Job {
	e.Helper()
	j, _, err := n.jobs.Records.Job(e.ctx, id)
	require.NoError(e, err)
	return j
}

// Rules J4 and J5: a job without a job lease handles the next change promptly and once, whatever has happened to its ranges
// and nodes. The waits are far shorter than the time after which an order is repeated anyway.
func TestJ4AnIdleJobWakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 3)
		e.ctx = t.Context()
		job := e.trigger("notes", client.Trigger{On: e.on.Prefix([]byte("m/k")), Run: "note"})
		yearly := e.schedule("yearly", "@yearly")
		holder := func() (ids.RangeID, *node) {
			ranges, err := e.on.Ranges(e.ctx)
			require.NoError(t, err)
			id := ids.RangeID(ranges[len(ranges)-1].ID)
			return id, e.cluster.leader(id)
		}
		var down *node
		for i, event := range []func(){
			func() {},
			func() { e.split("m/") },
			func() {
				id, from := holder()
				eventually(t, "the lease moves", func() bool {
					_ = e.db.TransferRange(e.ctx, client.RangeID(id), client.StoreID(from.ident.StoreID%3+1))
					return e.cluster.leader(id) != from
				})
			},
			func() {
				_, down = holder()
				crash(t, down)
				e.cluster.set(down.o.Data, nil)
				time.Sleep(5 * time.Second)
			},
			func() { require.NoError(t, errors.Join(job.Pause(e.ctx), job.Resume(e.ctx))) },
			func() {
				again := testOptions(t, down.o.Data, e.cluster.nodes()[0].Addr())
				again.Functions = e.functions()
				back := startNode(t, again)
				e.cluster.set(down.o.Data, back)
				id, _ := holder()
				eventually(t, "the restarted node leads", func() bool {
					_ = e.db.TransferRange(e.ctx, client.RangeID(id), client.StoreID(back.ident.StoreID))
					return e.cluster.leader(id) == back
				})
			},
		} {
			time.Sleep(leaseExpires)
			// A new coordinator renews the job lease once, and so does any response that is not "resting". When that
			// happens depends on the balancing of the ranges' leases.
			n := e.cluster.nodes()[0]
			for waits := 0; e.record(n, "notes").Deadline >= uint64(n.clock.Now()); waits++ {
				require.Less(t, waits, 2, "the job lease does not expire before event %d", i)
				time.Sleep(leaseExpires)
			}
			event()
			e.put("m/k", "x")
			time.Sleep(time.Second)
			require.Equal(t, strings.Repeat("x ", i+1), e.value(e.on, "m/log"), "after event %d", i)
		}
		require.NoError(t, e.db.DropKeyspace(e.ctx, "out"))
		time.Sleep(5 * time.Second)
		s, err := yearly.Status(e.ctx)
		require.NoError(t, err)
		require.Equal(t, client.JobFailed, s.State)
	})
}

// Rules J4 and R12: an idle job is paused and canceled without an order to stop, so its run still sees the next change.
func TestJ4AStoppedIdleJobTakesNoStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.ctx = t.Context()
		job := e.trigger("notes", client.Trigger{On: e.on.Prefix([]byte("m/k")), Run: "note"})
		logAfter := func(change func(context.Context) error, value string) string {
			require.NoError(t, change(e.ctx))
			e.put("m/k", value)
			time.Sleep(time.Second)
			return e.value(e.on, "m/log")
		}
		time.Sleep(leaseExpires)
		require.Empty(t, logAfter(job.Pause, "1"))
		require.Equal(t, "1 2 ", logAfter(func(ctx context.Context) error { return job.Resume(ctx) }, "2"))
		time.Sleep(leaseExpires)
		require.Equal(t, "1 2 ", logAfter(job.Cancel, "3"))
	})
}

// A node reads each record of a job once for each write of it, however many finished jobs lie beside it.
func TestFinishedJobsAreReadOnce(t *testing.T) {
	t.Parallel()
	var reads []uint64
	for _, finished := range []int{30, 300} {
		synctest.Test(t, func(t *testing.T) {
			e := newEventsTest(t, 1)
			n := e.cluster.nodes()[0]
			job := e.schedule("yearly", "@yearly")
			ended := e.record(n, "yearly")
			ended.State, ended.Forgotten = locuspb.JobState_JOB_STATE_CANCELED, true
			for i := range finished {
				ended.Id, ended.EndedMs = fmt.Sprint(i), time.Now().UnixMilli()
				raw, err := jobs.Encode(ended)
				require.NoError(t, err)
				require.NoError(t, n.jobs.Records.Replace(e.ctx, ended.Id, nil, raw))
			}
			time.Sleep(3 * time.Second)
			before := n.store.Collect().Changes
			require.NoError(t, job.Pause(e.ctx))
			time.Sleep(time.Second)
			reads = append(reads, n.store.Collect().Changes-before)
		})
	}
	require.Equal(t, []uint64{2, 2}, reads, "the request to pause, and the new state")
}
