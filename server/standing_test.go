//go:build integration

package server

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// rangeOf returns the first range of "on" on a node.
func (e *eventsTest) rangeOf(n *node) raftstore.RangeInfo {
	ranges, err := e.on.Ranges(e.ctx)
	require.NoError(e, err)
	i, _ := n.store.Range(ids.RangeID(ranges[0].ID))
	return i
}

// outdate writes until the store has dropped the versions of everything that was written before.
func (e *eventsTest) outdate() {
	e.put("z/k", "")
	before := client.Timestamp(e.db.Token())
	read := func() error {
		_, err := e.on.Get(e.ctx, []byte("z/k"), client.AtTimestamp(before))
		return err
	}
	require.NoError(e, read())
	// What the store guarantees is no sign: it drops the versions only after its next checkpoint.
	eventually(e, "old versions are dropped", func() bool {
		e.put("z/k", "")
		return errors.As(read(), new(*client.TimestampUnavailableError))
	})
}

// Rule Y4: a trigger that has lost changes pauses, and goes on without them only if this Resume says so.
func TestY4AGapPausesATrigger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1, func(o *Options) {
			o.Retention = time.Second
			o.unreadBudget = 1
			o.checkpointTicks = 1
		})
		from := map[string]client.FuncOption{"a": client.FromNow(), "b": client.FromExisting()}
		jobs := make(map[string]*client.Job)
		for group := range from {
			jobs[group] = e.trigger(group, client.Trigger{On: e.on.Prefix([]byte(group + "/k")), Run: "note"})
			require.NoError(t, jobs[group].Pause(e.ctx))
			e.put(group+"/k", "1")
			e.put(group+"/k", "2")
		}
		e.split("y/") // the range forgets the entries that it has in memory
		e.outdate()
		for group, job := range jobs {
			require.NoError(t, job.Resume(e.ctx))
			require.ErrorContains(t, job.Wait(e.ctx), "--from-now")
			require.Regexp(t, "locus recover.*no deletes", job.Wait(e.ctx))
			require.NoError(t, job.Resume(e.ctx, from[group]))
			e.caughtUp(job)
			e.put(group+"/k", "3")
		}
		e.becomes(e.on, "a/log", "3 ")
		e.becomes(e.on, "b/log", "2 3 ")

		// Otherwise a range that has been at rest since then would skip the changes of a later gap without being told to.
		require.NoError(t, jobs["a"].Pause(e.ctx))
		require.NoError(t, jobs["a"].Resume(e.ctx))
		j, _, err := e.cluster.nodes()[0].jobs.Records.Job(e.ctx, "a")
		require.NoError(t, err)
		require.Zero(t, j.Restart)
	})
}

// Rule Y4: the cluster is not healthy once a stopped reader has used a quarter of the budget. The reader loses its
// changes only beyond the budget.
func TestY4TheBudgetIsReportedEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const budget = 1 << 20
		e := newEventsTest(t, 1, func(o *Options) {
			o.Retention = 2 * time.Second
			o.unreadBudget = budget
			o.checkpointTicks = 1
		})
		e.put("a/k", "")
		position := client.BackupPosition{Name: "stopped", From: client.Timestamp(e.db.Token())}
		require.NoError(t, e.db.AdvanceBackup(e.ctx, position, 0))
		time.Sleep(2 * time.Second)
		write := func(tenths int) (missing string, read error) {
			for range tenths {
				e.put("a/k", strings.Repeat("v", budget/10))
				time.Sleep(4 * time.Second)
			}
			status, err := e.db.Status(e.ctx)
			require.NoError(t, err)
			nodes, err := e.db.Nodes(e.ctx)
			require.NoError(t, err)
			_, read = e.on.Get(e.ctx, []byte("a/k"), client.AtTimestamp(position.From))
			return health.Missing(status, nodes), read
		}

		missing, read := write(2)
		require.Empty(t, missing)
		require.NoError(t, read)
		for _, tenths := range []int{1, 6} {
			missing, read = write(tenths)
			require.Contains(t, missing, "unread changes")
			require.NoError(t, read)
		}
		_, read = write(4)
		require.ErrorAs(t, read, new(*client.TimestampUnavailableError))
	})
}

// Rule Y4: a leaseholder that came by a snapshot reads the changes from before it on another replica.
func TestY4AYoungLeaseholderReadsElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		old := e.cluster.nodes()[0]
		job := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note", Where: "n > 0"})
		require.NoError(t, job.Pause(e.ctx))
		e.put("a/k", `{"n":1}`)
		e.put("a/j", `{"n":0}`)
		e.put("a/k", `{"n":2}`)
		e.cluster.grow(2, func(o *Options) { o.Functions = e.functions() })
		id := e.rangeOf(old).Descriptor.ID
		eventually(t, "the range has three voters", func() bool { d := e.rangeOf(old).Descriptor; return len(d.Voters()) == 3 && !d.Joint() })
		eventually(t, "a new node leads the range", func() bool {
			_ = e.db.TransferRange(e.ctx, client.RangeID(id), 2) // it is refused while the driver has another operator for the range
			n := e.cluster.leader(id)
			return n != nil && n != old
		})
		require.NoError(t, job.Resume(e.ctx))
		e.becomes(e.on, "a/log", `{"n":1} {"n":2} `)
	})
}

// A record that is too large for the patterns of the condition becomes a dead task. If it failed the page, the trigger could
// never get past it.
func TestATriggerPassesARecordThatItsConditionFailsOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		job := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note", Where: `text matches '^a|[b-y]{100}z'`, Previous: true})
		e.put("a/k", `{"text":"`+strings.Repeat("A", keys.MaxValueLen-20)+`"}`)
		e.put("a/j", `{"text":"a"}`)
		s := e.status(job, "the trigger has passed the record", func(s client.JobStatus) bool { return s.Visited == 2 || s.State != client.JobRunning })
		require.Equal(t, client.JobRunning, s.State)
		require.Equal(t, `{"text":"a"} `, e.value(e.on, "a/log"))
		require.Len(t, e.deadTasks(), 1)
	})
}

// A call that sends to a keyspace that does not exist must come again while the node still knows that. Otherwise it would
// never count as an attempt, and a trigger would wait at its change for ever.
func TestSendingToNoKeyspaceIsAnAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		require.Less(t, raftstore.PreventedPause(&api.RetryError{}), functions.AbsentFor/2)
		e := newEventsTest(t, 1)
		job := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note"})
		require.NoError(t, e.db.DropKeyspace(e.ctx, "out"))
		eventually(t, "the node knows that the keyspace is gone", func() bool { _, ok := e.cluster.nodes()[0].cmap.Keyspace("out"); return !ok })
		e.put("a/k", "1")
		require.EqualValues(t, 1, e.caughtUp(job).Skipped)
	})
}

// Rule V3: the watermark passes an idle range, but no put that the job has not sent. A paused job is not surveyed, because each
// survey costs its ranges an entry, and its windows would ask for as long as the pause lasts.
func TestV3Surveys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		n := e.cluster.nodes()[0]
		job, err := e.db.CreateWindow(e.ctx, "counts", client.Window{On: e.on.All(), Into: e.out, Size: time.Hour})
		require.NoError(t, err)
		j, _, err := n.jobs.Records.Job(e.ctx, "counts")
		require.NoError(t, err)
		survey := func(ctx context.Context) (hlc.Timestamp, bool) { return n.surveyWindows(ctx, api.JobName(j)) }
		before := n.clock.Now()
		watermark, _ := survey(e.ctx)
		require.GreaterOrEqual(t, watermark, before)

		require.NoError(t, job.Pause(e.ctx))
		at, err := e.on.Put(e.ctx, []byte("a/k"), nil)
		require.NoError(t, err)
		sum, _, err := n.jobs.CountJob(e.ctx, j, n.clock.Now())
		require.NoError(t, err)
		require.Equal(t, hlc.Timestamp(at)-1, sum.Frontier)
		watermark, ended := survey(e.ctx)
		require.True(t, watermark == 0 && !ended, "a paused job has the watermark %s", watermark)

		require.NoError(t, job.Cancel(e.ctx))
		_, ended = survey(e.ctx)
		require.True(t, ended)
	})
}
