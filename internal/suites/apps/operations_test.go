//go:build integration

package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

const venueApp = `{"queues": ["mail"], "counters": ["sold"], "tables": [
	{"name": "seats", "key": ["id:integer"], "indexes": [{"name": "byBuyer", "fields": ["buyer:string"]}]},
	{"name": "orders", "key": ["tenant:string", "id:integer"], "partition": "tenant"}],
	"functions": [{"name": "do"}, {"name": "release"}, {"name": "tally", "trigger": "seats"}, {"name": "yearly", "schedule": "0 3 1 6 *"}]}`

var venuePartitioned = strings.Replace(venueApp, `"key": ["id:integer"]`, `"key": ["id:integer"], "partition": "id"`, 1)

// deployVenue deploys an app whose trigger enqueues a job for each change of a seat. Its function "release" fails with a text.
func deployVenue(t *testing.T, db *client.DB, definition, release string) {
	deploy(t, db, "venue", definition, `tally=[{"op":"queue.enqueue","keyspace":"","queue":"mail","payload":"sold"}]`, "release=!1"+release)
}

func venueSeat(id int) string {
	return fmt.Sprintf(`{"op":"table.put","table":":seats","record":{"id":%d,"buyer":"b%[1]d"}}`, id)
}

func venueDo(t *testing.T, db *client.DB, app string, ops ...string) {
	t.Helper()
	_, err := call(t, db, app+":do", `{"ops":[`+strings.Join(ops, ",")+`]}`)
	require.NoError(t, err)
	time.Sleep(3 * time.Second) // for the trigger
}

// fillVenue makes an app with five seats, five jobs and two orders.
func fillVenue(t *testing.T, db *client.DB) *client.Keyspace {
	deployVenue(t, db, venueApp, "first")
	venueDo(t, db, "venue", venueSeat(1), venueSeat(2), venueSeat(3), venueSeat(4), venueSeat(5),
		`{"op":"table.put","table":":orders","record":{"tenant":"acme","id":1}}`, `{"op":"table.put","table":":orders","record":{"tenant":"zeta","id":2}}`)
	return db.Keyspace("venue")
}

// venueState returns the numbers of an app's seats and jobs, and what is paused.
func venueState(t *testing.T, db *client.DB, app string) string {
	t.Helper()
	seats, err := db.Query(t.Context(), db.Keyspace(app).All(), client.Query{Where: "in_table('seats')", Aggregates: []string{"count()"}})
	require.NoError(t, err)
	a, err := appclient.Describe(t.Context(), db, app)
	require.NoError(t, err)
	require.Len(t, a.Jobs, 2)
	state := fmt.Sprintf("%d seats, %d jobs", seats.Matched, a.Queues[0].Ready)
	if a.Queues[0].Paused {
		state += ", mail paused"
	}
	for _, j := range a.Jobs {
		if j.State != client.JobRunning {
			state += fmt.Sprintf(", %s %s", j.ID, j.State)
		}
	}
	return state
}

var venueFunctions = locustest.Functions(
	udf.Range("count", udf.Aggregate[any, int, int]{
		Init: func(any) (int, error) { return 0, nil },
		Add: func(_ context.Context, n int, b udf.Batch) (int, error) {
			for range b.All() {
				n++
			}
			return n, nil
		},
		Merge:  func(a, b int) (int, error) { return a + b, nil },
		Result: func(n int) (int, error) { return n, nil },
	}, udf.Deterministic()),
	udf.Map("values", func(_ context.Context, _ any, b udf.Batch, emit func(json.RawMessage) error) error {
		for _, value := range b.All() {
			if err := emit(value); err != nil {
				return err
			}
		}
		return nil
	}, udf.Deterministic()),
)

func TestQueriesAndRunsReadOnlyTheirTable(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		db := c.DB
		ks := fillVenue(t, c.DB)
		for _, at := range []any{"b", "c", "d", 3} {
			_, err := ks.Split(ctx, tuple.MustPack(at))
			require.NoError(t, err)
		}
		before, err := ks.Fresh(ctx, ks.All())
		require.NoError(t, err)
		count, values := client.NewRangeFunc[any, int]("count"), client.NewRangeFunc[any, json.RawMessage]("values")
		query := func(at client.Timestamp, q client.Query) (rows string, read int) {
			summary := client.OnSummary(func(*client.QueryResult) {}, func(r *client.QueryResult) { read = int(r.Records) })
			for row, err := range db.QueryRows(ctx, ks.All(), q, client.AtTimestamp(at), summary) {
				require.NoError(t, err)
				rows += fmt.Sprint(row)
			}
			return rows, read
		}
		check := func(at client.Timestamp, colocated bool) {
			for _, c := range []struct {
				client.Query
				rows string
				read int
			}{
				{client.Query{Aggregates: []string{"count()"}}, "[5]", 5},
				{client.Query{Where: "buyer == 'b2'", Select: []string{"id"}}, "[2]", 1},
				{client.Query{Where: "id > 3", Aggregates: []string{"sum(id)"}}, "[9]", 2},
				{client.Query{Select: []string{"id"}, By: "id desc", Top: 2, NoTotal: true}, "[5][4]", 2},
				{client.Query{Map: "values", Aggregates: []string{"sum(id)"}}, "[15]", 5},
				{client.Query{Aggregates: []string{"count()"}, Joins: []client.Join{{Span: ks.All(), As: "o", On: "id == o.id", Where: "in_table('orders')"}}}, "[2]", 5},
			} {
				c.Where = tableclient.Scope{Where: "in_table('seats')"}.And(c.Where)
				rows, read := query(at, c.Query)
				require.Equal(t, c.rows, rows, c.Query)
				require.True(t, !colocated || read <= c.read, "%+v has read %d records", c.Query, read)
			}
			for table, want := range map[string]int{"seats": 5, "orders": 2} {
				n, err := count.InTable(table).Run(ctx, ks.All(), nil, client.AtTimestamp(at), client.Explain(nil, nil))
				require.NoError(t, err)
				require.Equal(t, want, n)
				for _, err := range values.InTable(table).Stream(ctx, ks.All(), nil, client.AtTimestamp(at)) {
					require.NoError(t, err)
					want--
				}
				require.Zero(t, want)
			}
		}
		check(0, true)

		var token client.Continuation
		for _, err := range values.InTable("orders").Stream(ctx, ks.All(), nil, client.OnContinuation(func(c client.Continuation) { token = c })) {
			require.NoError(t, err)
		}
		for _, err = range values.InTable("seats").Stream(ctx, ks.All(), nil, client.Continue(token)) {
			break
		}
		require.ErrorContains(t, err, "argument or table")
		_, err = count.InTable("seat").Run(ctx, ks.All(), nil)
		require.ErrorContains(t, err, `no table "seat"`)
		_, err = ks.Watch(ctx, ks.Prefix(tuple.MustPack(1)), client.Where("in_table('seats')"))
		require.ErrorContains(t, err, "not partitioned")
		_, err = tableclient.ScopeOf(ctx, db, "venue:seats", "1")
		require.ErrorContains(t, err, "not partitioned")
		scope, err := tableclient.ScopeOf(ctx, db, "venue", "acme")
		require.NoError(t, err)
		require.Equal(t, tuple.MustPack("acme"), scope.Prefix)
		job, err := db.QueryInto(ctx, ks.All(), client.Query{Where: "in_table('seats')", Select: []string{"buyer"}}, db.Keyspace("default"), "{buyer}")
		require.NoError(t, err)
		require.NoError(t, job.Wait(ctx))
		n, err := count.Run(ctx, db.Keyspace("default").All(), nil)
		require.NoError(t, err)
		require.Equal(t, 5, n)

		deployVenue(t, db, venuePartitioned, "first")
		check(0, false)
		check(before, true)
		// Each state of the move has each record once.
		definition, states := tuple.MustPack(nil, 0, "seats"), 0
		state, err := ks.Get(ctx, definition)
		for ; err == nil && state.Timestamp > before; state, err = ks.Get(ctx, definition, client.AtTimestamp(state.Timestamp-1)) {
			check(state.Timestamp, false)
			states++
		}
		require.NoError(t, err)
		require.Greater(t, states, 2)
	}, venueFunctions)
}

func TestRewindOfAnApp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		db := c.DB
		ks := fillVenue(t, c.DB)
		at, err := ks.Fresh(ctx, ks.All())
		require.NoError(t, err)
		deployVenue(t, db, venueApp, "second")
		venueDo(t, db, "venue", venueSeat(6), venueSeat(7))
		counter := tuple.MustPack(nil, 3, "sold")
		_, err = ks.Put(ctx, counter, []byte("2"))
		require.NoError(t, err)
		deployed, err := appclient.Read(ctx, db, "venue")
		require.NoError(t, err)

		for _, o := range []rewind.Options{{Table: "venue:seats"}, {Prefix: counter}} {
			o.Keyspace, o.At = "venue", at
			_, err = rewind.Apply(ctx, db, o)
			require.NoError(t, err)
			time.Sleep(3 * time.Second)
			require.Equal(t, "5 seats, 9 jobs", venueState(t, db, "venue"))
			_, err = ks.Get(ctx, counter)
			require.Equal(t, o.Table == "", err != nil, "a table does not include the counters")
		}
		record, err := appclient.Read(ctx, db, "venue")
		require.NoError(t, err)
		require.Equal(t, deployed, record)

		before := venueState(t, db, "venue")
		deployVenue(t, db, venuePartitioned, "second")
		_, err = rewind.Apply(ctx, db, rewind.Options{Keyspace: "venue", At: at})
		require.ErrorContains(t, err, "the partition of the table venue:seats has changed")
		_, err = rewind.Apply(ctx, db, rewind.Options{Keyspace: "venue", Table: "venue:orders", At: at})
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		require.Equal(t, before, venueState(t, db, "venue"), "the trigger must not see the move")
	})
}

func TestRestoreOfAnApp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		db := c.DB
		ks := fillVenue(t, c.DB)
		venueDo(t, db, "venue", `{"op":"call.later","function":":do","delay":"60000ms","argument":{"ops":[`+venueSeat(6)+`]}}`)
		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		only := []string{"venue"}
		full, err := backup.Create(ctx, db, repo, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		require.Equal(t, 1, full.Functions, "the module is saved once")
		runs := func(db *client.DB, app, release string) {
			t.Helper()
			_, err := call(t, db, app+":release", "{}")
			require.ErrorContains(t, err, release)
		}
		restore := func(db *client.DB, id string, o backup.RestoreOptions) {
			t.Helper()
			done, err := backup.Restore(ctx, db, repo, id, o)
			require.NoError(t, err)
			require.Empty(t, done.Omitted)
			time.Sleep(5 * time.Second)
		}

		following, stop := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() {
			ended <- backup.Follow(following, db, repo, backup.FollowOptions{Keyspaces: only, Interval: 20 * time.Second})
		}()
		time.Sleep(10 * time.Second)
		deployVenue(t, db, venueApp, "second")
		second, err := ks.Fresh(ctx, ks.All())
		require.NoError(t, err)
		deployVenue(t, db, venueApp, "third")
		time.Sleep(time.Minute)
		stop()
		<-ended

		restore(db, "", backup.RestoreOptions{At: second, Keyspaces: only, As: map[string]string{"venue": "copy"}})
		runs(db, "copy", "second")
		venueDo(t, db, "copy", venueSeat(7))
		require.Equal(t, "7 seats, 7 jobs, mail paused, copy:yearly paused", venueState(t, db, "copy"))
		_, err = appclient.Resume(ctx, db, "copy")
		require.NoError(t, err)
		require.Equal(t, "7 seats, 7 jobs", venueState(t, db, "copy"))
		require.Equal(t, "6 seats, 6 jobs", venueState(t, db, "venue"))
		runs(db, "venue", "third")

		venueDo(t, db, "venue", venueSeat(8))
		restore(db, full.ID, backup.RestoreOptions{Keyspaces: only, Replace: true, ResumeJobs: true})
		runs(db, "venue", "first")
		require.Equal(t, "6 seats, 6 jobs", venueState(t, db, "venue"))

		other := locustest.New(t).DB
		restore(other, full.ID, backup.RestoreOptions{PauseJobs: true})
		runs(other, "venue", "first")
		_, err = appclient.Resume(ctx, other, "venue")
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		require.Equal(t, "6 seats, 6 jobs", venueState(t, other, "venue"))
	})
}

func TestAWholeAppIsRewoundOnlyWithoutTriggers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		db := c.DB
		ks := fillVenue(t, c.DB)
		at, err := ks.Fresh(ctx, ks.All())
		require.NoError(t, err)
		venueDo(t, db, "venue", venueSeat(6))
		_, err = ks.Put(ctx, tuple.MustPack(nil, 3, "sold"), []byte("1"))
		require.NoError(t, err)
		whole := rewind.Options{Keyspace: "venue", At: at}
		team := c.User(t, "team", client.AppGrant(client.PermissionAdmin, "venue"))
		writer := c.User(t, "writer", client.AppGrant(client.PermissionRead, "venue"), client.AppGrant(client.PermissionWrite, "venue"))
		for _, user := range []*client.DB{db, team, writer} {
			_, err = rewind.Apply(ctx, user, whole)
			require.ErrorContains(t, err, "--table venue:TABLE")
		}
		require.NoError(t, db.Job("venue:tally").Pause(ctx))
		_, err = rewind.Plan(ctx, db, whole)
		require.ErrorContains(t, err, "the trigger venue:tally")
		_, err = rewind.Plan(ctx, db, rewind.Options{Keyspace: "venue", At: at, Where: "in_table('seats')"})
		require.NoError(t, err)

		require.NoError(t, db.Job("venue:tally").Cancel(ctx))
		time.Sleep(5 * time.Second)
		report, err := rewind.Apply(ctx, team, whole)
		require.NoError(t, err)
		require.EqualValues(t, 2, report.Deleted.Records, "the seat and the counter")
	}, locustest.Permissions())
}

func TestATeamBacksUpItsApp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		db := c.DB
		ks := fillVenue(t, c.DB)
		only := []string{"venue"}
		deployVenue(t, db, strings.Replace(venueApp, `{"name": "do"}`, `{"name": "do"}, {"name": "buy", "partition": "tenant"}`, 1), "first")
		_, err := ks.Split(ctx, tuple.MustPack("a"))
		require.NoError(t, err)
		team := c.User(t, "team", client.AppGrant(client.PermissionAdmin, "venue"))
		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		require.NoError(t, db.Job("venue:tally").Pause(ctx))
		time.Sleep(3 * time.Second)
		// leaveWork returns a timestamp with one more unhandled change and task, and with an undelivered message.
		leaveWork := func(id int) client.Timestamp {
			venueDo(t, db, "venue", venueSeat(id), `{"op":"call.later","function":":do","delay":"60000ms","argument":{"ops":[`+venueSeat(id+1)+`]}}`)
			_, err := call(t, db, "venue:buy", runtimeOps(runtimeEnqueue, `{"op":"table.put","table":":orders","record":{"tenant":"acme","id":`+fmt.Sprint(id)+`}}`))
			require.NoError(t, err)
			order, err := ks.Get(ctx, tuple.MustPack("acme", "orders", id))
			require.NoError(t, err)
			return order.Timestamp
		}
		full, err := backup.Create(ctx, team, repo, backup.CreateOptions{Init: true, Keyspaces: only, At: leaveWork(6)})
		require.NoError(t, err)
		following, stop := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() {
			ended <- backup.Follow(following, team, repo, backup.FollowOptions{Keyspaces: only, Interval: 20 * time.Second})
		}()
		time.Sleep(10 * time.Second)
		later := leaveWork(8)
		time.Sleep(time.Minute)
		stop()
		<-ended

		restored := func(name, id string, at client.Timestamp) string {
			done, err := backup.Restore(ctx, db, repo, id, backup.RestoreOptions{At: at, Keyspaces: only, As: map[string]string{"venue": name}})
			require.NoError(t, err)
			require.Empty(t, done.Omitted)
			_, err = appclient.Resume(ctx, db, name)
			require.NoError(t, err)
			time.Sleep(10 * time.Second)
			return venueState(t, db, name)
		}
		require.Equal(t, "7 seats, 8 jobs", restored("full", full.ID, 0))
		require.Equal(t, "9 seats, 11 jobs", restored("continuous", "", later))
	}, locustest.Permissions())
}

func TestOnlyAnAppsAdministratorBacksUpItsPendingWork(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		fillVenue(t, c.DB)
		reads := client.AppGrant(client.PermissionRead, "venue")
		for name, grants := range map[string][]client.Grant{
			"writer": {reads, client.AppGrant(client.PermissionWrite, "venue"), client.AppGrant(client.PermissionExecute, "venue")},
			"other":  {reads, client.AppGrant(client.PermissionAdmin, "other")},
			"mixed":  {client.AppGrant(client.PermissionAdmin, "venue"), client.AppGrant(client.PermissionAdmin, "default")},
		} {
			o := backup.CreateOptions{Init: true, Keyspaces: []string{"venue"}}
			if name == "mixed" { // the second keyspace is no app
				o.Keyspaces = append(o.Keyspaces, "default")
			}
			repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
			require.NoError(t, err)
			full, err := backup.Create(t.Context(), c.User(t, name, grants...), repo, o)
			require.NoError(t, err, name)
			require.Contains(t, fmt.Sprint(full.Omitted), "in a backup of only the app", name)
		}
	}, locustest.Permissions())
}

func TestALargeReservedPartitionIsReported(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		fillVenue(t, c.DB)
		for id := range 75 { // just over half of the limit
			_, err := call(t, c.DB, "venue:do", `{"ops":[`+strings.Replace(venueSeat(id), `"id"`, `"note":"`+strings.Repeat("x", 8000)+`","id"`, 1)+`]}`)
			require.NoError(t, err)
		}
		time.Sleep(20 * time.Second)
		nodes, err := c.DB.Nodes(t.Context())
		require.NoError(t, err)
		require.Regexp(t, `reserved partition \(venue, where the largest part is table seats\).*give a large table a partition`,
			fmt.Sprint(health.Warnings(client.Status{}, nil, nodes)))
	}, locustest.Configure(func(_ int, o *server.Options) { o.MaxRangeBytes = 768 << 10 }))
}
