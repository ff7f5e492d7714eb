//go:build integration

package permissions

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/sink"
	"github.com/locuskv/locus/udf"
)

// ownersCluster has one node, and the function "ignore", which takes any argument.
func ownersCluster(t *testing.T) *locustest.Cluster {
	ignore := udf.ReadWrite("ignore", func(context.Context, udf.Tx, any) (any, error) { return nil, nil })
	return locustest.New(t, locustest.Permissions(), locustest.Functions(ignore))
}

// team returns the client of a new user who may read and write a keyspace, and call "ignore" on it.
func team(t *testing.T, c *locustest.Cluster, name, keyspace string) *client.DB {
	return c.User(t, name, append(execute(keyspace, "", "ignore"), grant("read", keyspace, ""), grant("write", keyspace, ""))...)
}

func schedule(t *testing.T, db *client.DB, name, keyspace, cron string) (*client.Job, error) {
	return db.CreateSchedule(t.Context(), name, client.Schedule{Cron: cron, Run: "ignore", Key: db.Keyspace(keyspace).Key([]byte("k"))})
}

// listed returns the id, the owner and the state of each job in a list.
func listed(t *testing.T, db *client.DB, f client.JobFilter) (lines []string) {
	t.Helper()
	list, err := db.ListJobs(t.Context(), f)
	require.NoError(t, err)
	for _, j := range list {
		lines = append(lines, fmt.Sprint(j.ID, " ", j.Owner, " ", j.State))
	}
	return lines
}

func TestU17OnlyTheOwnerOrAnAdministratorChangesAJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		ks := grouped(t, c, client.KeyspaceOptions{}, "a/1").Name()
		ann := team(t, c, "ann", ks)
		bob := team(t, c, "bob", ks)
		boss := c.User(t, "boss", grant("admin", ks, ""))
		_, err := schedule(t, ann, "nightly", ks, "@daily")
		require.NoError(t, err)
		job := bob.Job("nightly")
		for _, err := range []error{job.Pause(ctx), job.Resume(ctx), job.Cancel(ctx), job.SetRate(ctx, 1), job.Delete(ctx)} {
			requireDenied(t, err, client.PermissionAdmin)
			require.ErrorContains(t, err, `the job belongs to user "ann"`)
		}
		require.Equal(t, []string{"nightly ann running"}, listed(t, bob, client.JobFilter{}))

		require.NoError(t, boss.Job("nightly").Pause(ctx))
		status, err := ann.Job("nightly").Status(ctx)
		require.NoError(t, err)
		require.Equal(t, "boss", status.StoppedBy)
		require.NoError(t, ann.Job("nightly").Resume(ctx))
		require.ErrorContains(t, ann.Job("nightly").Delete(ctx), "cancel it first")

		_, err = c.DB.Auth().RemoveUser(ctx, "ann")
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		require.Equal(t, []string{"nightly ann paused"}, listed(t, c.DB, client.JobFilter{Owner: "ann"}))
		require.Empty(t, listed(t, c.DB, client.JobFilter{Owner: "bob"}))
		ann = c.User(t, "ann")
		require.Empty(t, listed(t, ann, client.JobFilter{}), "the name alone gives a new user nothing")
		requireDenied(t, ann.Job("nightly").Cancel(ctx), client.PermissionAdmin)
		ann = team(t, c, "ann", ks)
		require.NoError(t, ann.Job("nightly").Cancel(ctx))
		require.NoError(t, ann.Job("nightly").Delete(ctx))
		require.Empty(t, listed(t, c.DB, client.JobFilter{}))
		_, err = ann.Job("nightly").Status(ctx)
		require.ErrorAs(t, err, new(*client.JobNotFoundError))

		ticket, err := client.NewFunc[any, any]("ignore").Later(ctx, ann.Keyspace(ks).Key([]byte("a/1")), nil, client.Delay(time.Hour))
		require.NoError(t, err)
		_, err = client.NewFunc[any, any]("ignore").Ticket(c.User(t, "reader", grant("read", ks, "")), ticket.ID()).Cancel(ctx)
		requireDenied(t, err, client.PermissionExecute)
	})
}

type discard struct{}

func (discard) Target() string                              { return "nowhere" }
func (discard) Send(context.Context, []client.Change) error { return nil }

// runSink runs the sink "crm", and returns when it has claimed its job.
func runSink(t *testing.T, db *client.DB, keyspace string) <-chan error {
	ended, ks := make(chan error, 1), db.Keyspace(keyspace)
	go func() { ended <- sink.Run(t.Context(), ks, ks.All(), discard{}, sink.Options{Name: "crm"}) }()
	require.Eventually(t, func() bool {
		s, err := db.Job("crm").Status(t.Context())
		return err == nil && s.Ended.IsZero() && len(s.WaitsFor) == 0
	}, time.Minute, 100*time.Millisecond)
	return ended
}

func TestU17ASinkFailsIfAnotherUserCancelsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		ks := grouped(t, c, client.KeyspaceOptions{}).Name()
		ann, reader := team(t, c, "ann", ks), c.User(t, "reader", grant("read", ks, ""))
		ended := runSink(t, ann, ks)
		requireDenied(t, reader.Job("crm").Cancel(ctx), client.PermissionAdmin)
		require.NoError(t, c.DB.Job("crm").Cancel(ctx))
		require.EqualError(t, <-ended, `locus: job "crm" has failed: user "`+locustest.Admin+`" has canceled it`)

		ended = runSink(t, ann, ks) // as a supervisor would
		status, err := ann.Job("crm").Status(ctx)
		require.NoError(t, err)
		require.Equal(t, client.JobPaused, status.State, "it must not skip the changes since the cancellation unnoticed")
		require.ErrorContains(t, status.Err, "canceled the sink")
		require.NoError(t, ann.Job("crm").Resume(ctx, client.FromNow()))
		require.NoError(t, ann.Job("crm").Cancel(ctx))
		require.NoError(t, <-ended, "its own user has canceled it")

		ended = runSink(t, ann, ks)
		require.NoError(t, c.DB.Job("crm").Cancel(ctx))
		require.NoError(t, c.DB.Job("crm").Delete(ctx))
		require.ErrorContains(t, <-ended, "has canceled it")
	})
}

func TestU17AJobFromBeforePermissionsHasNoOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		ks, other := grouped(t, c, client.KeyspaceOptions{}).Name(), grouped(t, c, client.KeyspaceOptions{}).Name()
		ann, bob := team(t, c, "ann", ks), team(t, c, "bob", other)
		c.Token(t, "ann", grant("read", other, ""))
		_, err := c.DB.Auth().Disable(ctx)
		require.NoError(t, err)
		_, err = c.DB.Keyspace(ks).OpenSink(ctx, "crm", c.DB.Keyspace(ks).All(), client.SinkOptions{Target: discard{}.Target()})
		require.NoError(t, err)
		_, err = c.DB.Auth().Enable(ctx, locustest.Admin)
		require.NoError(t, err)

		_, err = bob.Keyspace(other).OpenSink(ctx, "crm", bob.Keyspace(other).All(), client.SinkOptions{})
		require.NoError(t, err)
		ended := runSink(t, ann, ks)
		require.Regexp(t, `^\[crm @\S* running crm/bob bob running\]$`, fmt.Sprint(listed(t, ann, client.JobFilter{})), "the sink has found its job")
		require.NoError(t, c.User(t, "reader", grant("read", ks, "")).Job("crm").Cancel(ctx))
		require.ErrorContains(t, <-ended, `user "reader" has canceled it`)
	})
}

func TestU18TeamsHaveTheirOwnJobNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		a, b := grouped(t, c, client.KeyspaceOptions{}).Name(), grouped(t, c, client.KeyspaceOptions{}).Name()
		ann, bob := team(t, c, "ann", a), team(t, c, "bob@b/2", b)
		for range 2 {
			_, err := schedule(t, ann, "nightly", a, "@daily")
			require.NoError(t, err)
			job, err := schedule(t, bob, "nightly", b, "@daily")
			require.NoError(t, err)
			require.Equal(t, "nightly", job.ID())
		}
		_, err := schedule(t, bob, "nightly", b, "@hourly")
		require.ErrorAs(t, err, new(*client.JobExistsError))
		require.NoError(t, bob.Job("nightly").Pause(ctx))
		require.Equal(t, []string{"nightly ann running"}, listed(t, ann, client.JobFilter{}))
		require.Equal(t, []string{"nightly bob@b/2 paused"}, listed(t, bob, client.JobFilter{}))
		both := []string{"nightly/ann ann running", "nightly/bob%40b%2F2 bob@b/2 paused"}
		require.Equal(t, both, listed(t, c.DB, client.JobFilter{}))
		require.ErrorContains(t, c.DB.Job("nightly").Cancel(ctx), "name one of nightly/ann, nightly/bob%40b%2F2")
		requireDenied(t, bob.Job("nightly/ann").Cancel(ctx), client.PermissionAdmin)

		_, err = schedule(t, c.DB, "nightly", a, "@daily")
		require.ErrorContains(t, err, `another user's job "nightly/ann" has the same name and definition`)
		require.Equal(t, both, listed(t, c.DB, client.JobFilter{}))

		require.NoError(t, c.DB.Job("nightly/ann").Cancel(ctx))
		require.NoError(t, c.DB.Job("nightly/ann").Delete(ctx))
		require.Equal(t, []string{"nightly bob@b/2 paused"}, listed(t, c.DB, client.JobFilter{}))
		require.NoError(t, c.DB.Job("nightly").Cancel(ctx))
	})
}

// Seventy such jobs make a list of more than 16 MiB, which no response can hold.
func TestLargeFinishedJobsStopNoList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := ownersCluster(t), t.Context()
		ks := grouped(t, c, client.KeyspaceOptions{}).Name()
		ann, argument := team(t, c, "ann", ks), strings.Repeat("x", 250_000)
		for range 70 {
			job, err := client.NewFunc[string, any]("ignore").Apply(ctx, ann.Keyspace(ks).All(), argument)
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
		}
		_, err := ann.CreateSchedule(ctx, "z", client.Schedule{Cron: "@daily", Run: "ignore", Key: ann.Keyspace(ks).Key([]byte("k")), Argument: argument})
		require.NoError(t, err)
		list, err := ann.Jobs(ctx)
		require.NoError(t, err)
		require.Len(t, list, 71)
		for _, j := range list {
			require.Len(t, j.Argument, len(argument)+2)
		}
		definitions, err := c.DB.JobDefinitions(ctx)
		require.NoError(t, err)
		require.Len(t, definitions, 1)
		require.Len(t, listed(t, ann, client.JobFilter{Unfinished: true, Recent: 5, Brief: true}), 6)

		released := dial(t, c, 0).as(c.Token(t, locustest.Admin))
		resp, err := locuspb.NewLocusClient(released).ListJobs(released.context(ctx), &locuspb.ListJobsRequest{}, grpc.MaxCallRecvMsgSize(1<<20))
		require.NoError(t, err)
		require.Len(t, resp.Jobs, 71, "a request without pages gets every job")
		require.Len(t, resp.Jobs[70].Work.Argument, len(argument)+2, "and what a backup saves")
	})
}

func TestOneUserLeavesRoomForOtherJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := ownersCluster(t)
		name := grouped(t, c, client.KeyspaceOptions{}).Name()
		ks := c.User(t, "reader", grant("read", name, "")).Keyspace(name)
		var err error
		for i := 0; err == nil && i < 100; i++ {
			_, err = ks.OpenSink(t.Context(), fmt.Sprint("sink", i), ks.All(), client.SinkOptions{})
		}
		require.ErrorContains(t, err, "sinks in one keyspace of reader is 69, more than the limit of 68")
		_, err = schedule(t, team(t, c, "ann", name), "nightly", name, "@daily")
		require.NoError(t, err)
	})
}

// The definition of a sink does not say where its process delivers, so equal definitions are not the same work.
func TestU18TeamsHaveTheirOwnSinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := ownersCluster(t)
		name := grouped(t, c, client.KeyspaceOptions{}).Name()
		for _, db := range []*client.DB{c.User(t, "reader", grant("read", name, "")), c.DB, team(t, c, "ann", name)} {
			ks := db.Keyspace(name)
			_, err := ks.OpenSink(t.Context(), "crm", ks.All(), client.SinkOptions{Target: discard{}.Target()})
			require.NoError(t, err)
		}
		require.Len(t, listed(t, c.DB, client.JobFilter{}), 3)
	})
}
