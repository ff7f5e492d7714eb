//go:build integration

package permissions

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// waitFor is the body of a function that runs until it is interrupted.
func waitFor(ctx context.Context) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

var endlessFunctions = []udf.Function{
	udf.Pure("pure", func(ctx context.Context, _ int) (int, error) { return waitFor(ctx) }),
	udf.ReadWrite("optimistic", func(ctx context.Context, _ udf.Tx, _ int) (int, error) { return waitFor(ctx) }),
	udf.Procedure("procedure", func(ctx context.Context, _ txn.Tx, _ int) (int, error) { return waitFor(ctx) }, udf.Keyspaces("vault")),
	udf.Map("map", func(ctx context.Context, _ int, _ udf.Batch, _ func(int) error) error {
		_, err := waitFor(ctx)
		return err
	}),
}

// activities returns what a client sees of one kind.
func activities(t *testing.T, db *client.DB, owner string, kind client.ActivityKind) []client.Activity {
	t.Helper()
	r, err := db.Activities(t.Context(), client.ActivityFilter{Owner: owner, Kind: kind})
	require.NoError(t, err)
	require.Empty(t, r.Missing)
	return r.Activities
}

func lastError[T any](seq func(func(T, error) bool)) (err error) {
	for _, err = range seq {
	}
	return err
}

func TestU20EndingActivities(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(endlessFunctions...))
		ctx, key := t.Context(), []byte("a")
		require.NoError(t, c.DB.CreateKeyspace(ctx, "vault", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("h"), []byte("p")}}))
		for i := range 24 { // more than a stream's window
			_, err := c.DB.Keyspace("vault").Put(ctx, fmt.Append(nil, "a", i), fmt.Appendf(nil, `{"v":"%0400000d"}`, i))
			require.NoError(t, err)
		}
		db := c.User(t, "ann", append(execute("*", "", "pure", "optimistic", "procedure", "map"), grant("read", "vault", ""))...)
		ks, read := db.Keyspace("vault"), make(chan struct{})
		call := func(name string, on client.Target, opts ...client.CallOption) func() error {
			return func() error {
				_, err := client.NewFunc[int, int](name).Call(ctx, on, 0, opts...)
				return err
			}
		}
		for _, row := range []struct {
			what      string
			kind      client.ActivityKind
			ambiguous bool
			run       func() error
		}{
			{"pure", client.ActivityCall, false, call("pure", db)},
			{"optimistic", client.ActivityCall, true, call("optimistic", ks.Key(key), client.Optimistic())},
			{"procedure", client.ActivityCall, false, call("procedure", ks.Home(key))},
			{"map", client.ActivityQuery, false, func() error { return lastError(client.NewRangeFunc[int, int]("map").Stream(ctx, ks.All(), 0)) }},
			{"pipeline", client.ActivityQuery, false, func() (err error) {
				for _, err = range db.QueryRows(ctx, ks.All(), client.Query{Select: []string{"v"}}) {
					<-read // the node blocks in sending
				}
				return err
			}},
			{"", client.ActivityWatch, false, func() error {
				w, err := ks.Watch(ctx, ks.All())
				if err != nil {
					return err
				}
				return lastError(w.Changes())
			}},
		} {
			simnet.Step(t, fmt.Sprint(row.kind, " ", row.what), func(t *testing.T) {
				done := make(chan error, 1)
				go func() { done <- row.run() }()
				time.Sleep(500 * time.Millisecond)
				listed := activities(t, c.DB, "ann", row.kind)
				require.Len(t, listed, 1)
				require.Equal(t, row.what, listed[0].What)
				r, err := c.DB.EndActivities(ctx, listed[0].ID)
				require.NoError(t, err)
				require.Equal(t, client.EndedActivities{Ended: []string{listed[0].ID}, Silent: []client.StoreID{}}, r)
				time.Sleep(500 * time.Millisecond)
				require.Empty(t, activities(t, c.DB, "ann", row.kind))
				if row.what == "pipeline" {
					close(read)
				}
				err = <-done
				var ended *client.EndedError
				require.ErrorAs(t, err, &ended)
				require.Equal(t, client.EndedError{ID: listed[0].ID, By: "root"}, *ended)
				_, ambiguous := err.(*client.AmbiguousError)
				require.Equal(t, row.ambiguous, ambiguous, "%v", err)
			})
		}

		simnet.Step(t, "connection", func(t *testing.T) {
			before := activities(t, c.DB, "ann", client.ActivityConnection)
			require.NotZero(t, before[0].Requests)
			for _, a := range before { // one of them carries the request
				r, err := db.EndActivities(ctx, a.ID)
				require.NoError(t, err)
				require.Equal(t, []string{a.ID}, r.Ended)
			}
			time.Sleep(time.Second)
			for _, a := range activities(t, c.DB, "ann", client.ActivityConnection) {
				require.NotEqual(t, before[0].ID, a.ID)
			}
			_, err := ks.Get(ctx, []byte("a1"))
			require.NoError(t, err)
		})

		simnet.Step(t, "a node that does not answer is named", func(t *testing.T) {
			c.Nodes[2].Crash()
			r, err := c.DB.Activities(ctx, client.ActivityFilter{})
			require.NoError(t, err)
			require.Regexp(t, "^the node of store s[23] did not answer", r.Missing[0])
		})
	})
}

func TestU19WhoSeesAndEndsActivities(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		c := locustest.New(t, locustest.Permissions(), locustest.Configure(func(_ int, o *server.Options) { o.AuditLog = filepath.Join(dir, "audit") }))
		name := grouped(t, c, client.KeyspaceOptions{}).Name()
		ann, bob := c.User(t, "ann", grant("read", name, "")), c.User(t, "bob", grant("read", name, ""))
		monitor := c.User(t, "monitor", client.Grant{Permission: client.PermissionMonitor, Keyspace: "*"})
		w, err := ann.Keyspace(name).Watch(ctx, ann.Keyspace(name).All(), client.Where("v = '"+secret+"'"), client.Hold(time.Hour).Named(secret))
		require.NoError(t, err)
		defer w.Close()

		_, err = bob.Activities(ctx, client.ActivityFilter{Owner: "ann"})
		require.ErrorIs(t, err, client.ErrPermission)
		for _, a := range activities(t, bob, "", "") {
			require.Equal(t, "bob", a.Owner)
		}
		var ids []string
		for _, a := range activities(t, monitor, "ann", "") {
			require.NotContains(t, fmt.Sprint(a), secret)
			ids = append(ids, a.ID)
		}
		require.Len(t, ids, 3, "the watch, its hold and the connection")
		for _, db := range []*client.DB{bob, monitor} {
			r, err := db.EndActivities(ctx, ids...)
			require.NoError(t, err)
			require.Empty(t, r.Ended)
		}
		snapshot, err := c.DB.Snapshot(ctx, client.Hold(time.Minute))
		require.NoError(t, err)
		require.ErrorIs(t, bob.ReleaseHold(ctx, snapshot.HoldID()), client.ErrPermission)

		r, err := ann.Activities(ctx, client.ActivityFilter{})
		require.NoError(t, err)
		require.Positive(t, r.Owners[0].RequestsPerSecond)
		r.Owners[0].RequestsPerSecond = 0
		require.Equal(t, []client.ActivityOwner{{Name: "ann", Connections: 1, Watches: 1, Holds: 1}}, r.Owners)
		for _, a := range r.Activities[:2] {
			require.Contains(t, a.Detail, secret)
		}
		ended, err := ann.EndActivities(ctx, ids[:2]...)
		require.NoError(t, err)
		require.ElementsMatch(t, ids[:2], ended.Ended)
		require.Len(t, activities(t, c.DB, "ann", ""), 1)
		log, err := os.ReadFile(filepath.Join(dir, "audit"))
		require.NoError(t, err)
		require.Regexp(t, `"user":"ann".*"EndActivity".*`+ids[0]+`.*succeeded`, string(log))
	})
}

func TestActivitiesWithoutJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := ownersCluster(t)
		ks := grouped(t, c, client.KeyspaceOptions{}).Name()
		ann := team(t, c, "ann", ks)
		_, err := schedule(t, ann, "nightly", ks, "@daily")
		require.NoError(t, err)
		for noJobs, want := range map[bool]int{false: 1, true: 0} {
			r, err := ann.Activities(t.Context(), client.ActivityFilter{Kind: client.ActivityJob, NoJobs: noJobs})
			require.NoError(t, err)
			require.Len(t, r.Activities, want)
		}
	})
}
