//go:build integration

package rewind_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/sink"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

// TestConditionsUseDeclaredTypes: as strings with exact names, the condition selects the first row instead of the others.
func TestConditionsUseDeclaredTypes(t *testing.T) {
	const where = "at < '2026-01-02' and at > '2025'"
	rows := []string{
		`{"id":0,"at":"2026-01-01T23:00:00-05:00"}`, `{"id":1,"at":"2026-01-02T01:00:00+02:00"}`, `{"id":2,"AT":"2026-01-01T23:00:00Z"}`,
	}
	synctest.Test(t, func(t *testing.T) {
		called := make(chan string, 100)
		note := udf.ReadWrite("note", func(_ context.Context, _ udf.Tx, c udf.Change) (any, error) {
			called <- string(c.Value)
			return nil, nil
		})
		ctx, db := t.Context(), locustest.New(t, locustest.Functions(note)).DB
		events, err := tables.Open("events")
		require.NoError(t, err)
		spec, err := tables.ParseSpec([]byte(`{"key":["id:integer"],"protected":false,"indexes":[{"name":"at","fields":["at:time"]}]}`))
		require.NoError(t, err)
		require.NoError(t, tableclient.Create(ctx, db, events, spec))
		ks, out := db.Keyspace("events"), db.Keyspace("default")
		for id, row := range rows {
			_, err := ks.Put(ctx, tuple.MustPack(id), []byte(row))
			require.NoError(t, err)
		}
		first := func(ks *client.Keyspace, opts ...client.WatchOption) string {
			w, err := ks.Watch(ctx, ks.All(), append(opts, client.Existing())...)
			require.NoError(t, err)
			defer w.Close()
			for c, err := range w.Changes() {
				require.NoError(t, err)
				return string(c.Value)
			}
			return ""
		}
		assert.Equal(t, rows[1], first(ks, client.Where(where)), "watch")

		_, err = db.CreateTrigger(ctx, "trigger", client.Trigger{On: ks.All(), Run: "note", Where: where, Existing: true})
		require.NoError(t, err)
		assert.Equal(t, rows[1], <-called, "trigger")

		q := client.Query{Where: where, GroupBy: []string{"at"}, Aggregates: []string{"count(), max(at)"}}
		_, err = db.CreateWindow(ctx, "window", client.Window{On: ks.All(), Into: out, Size: 10 * time.Second, Query: q, Existing: true})
		require.NoError(t, err)
		assert.Regexp(t, fmt.Sprintf(`"at":%q.*"count\(\)":2,"max\(at\)":%[1]q`, "2026-01-01T23:00:00Z"), first(out), "window")

		job, err := db.DeleteSpan(ctx, ks.All(), client.Where(where))
		require.NoError(t, err)
		require.NoError(t, job.Wait(ctx))
		status, err := job.Status(ctx)
		require.NoError(t, err)
		assert.EqualValues(t, 2, status.Changed, "delete")

		undo, err := rewind.UndoDelete(status)
		require.NoError(t, err)
		for _, o := range []rewind.Options{undo, {Keyspace: "events", At: status.Timestamp, Where: where}} {
			report, err := rewind.Plan(ctx, db, o)
			require.NoError(t, err)
			assert.EqualValues(t, 2, report.PutBack.Records, "rewind")
		}
	})
}

// receiver passes on the changes of a sink.
type receiver chan client.Change

func (receiver) Target() string { return "test" }

func (r receiver) Send(_ context.Context, changes []client.Change) error {
	for _, c := range changes {
		r <- c
	}
	return nil
}

// TestJobsKeepTheirTypes: a sink that took the types of a new index would never delete the record that it had sent before.
func TestJobsKeepTheirTypes(t *testing.T) {
	const where = "at < '2026-01-02'" // selects the first row as a string, and the others as a time
	synctest.Test(t, func(t *testing.T) {
		remove := udf.ReadWrite("remove", func(_ context.Context, tx udf.Tx, _ int) (any, error) { return nil, tx.Delete(tx.Call().Key) })
		cluster := locustest.New(t, locustest.Functions(remove), locustest.Permissions())
		ctx, db := t.Context(), cluster.DB
		ks := db.Keyspace("events")
		events, err := tables.Open("events")
		require.NoError(t, err)
		spec, err := tables.ParseSpec([]byte(`{"key":["id:integer"],"protected":false}`))
		require.NoError(t, err)
		require.NoError(t, tableclient.Create(ctx, db, events, spec))
		read := cluster.User(t, "reader", client.Grant{Permission: client.PermissionRead, Keyspace: "events"}).Keyspace("events")
		runSink := func(name string) (sent []client.Change) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			r := make(receiver, 100)
			require.NoError(t, sink.Run(ctx, read, read.All(), r, sink.Options{Name: name, Where: where, Existing: true}))
			for len(r) > 0 {
				sent = append(sent, <-r)
			}
			return sent
		}
		changed := func(job *client.Job, err error) int {
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
			status, err := job.Status(ctx)
			require.NoError(t, err)
			return int(status.Changed)
		}
		for id, at := range []string{"2026-01-01T23:00:00-05:00", "2026-01-02T01:00:00+02:00", "2026-01-02T00:30:00+02:00"} {
			_, err := ks.Put(ctx, tuple.MustPack(id), fmt.Appendf(nil, `{"id":%d,"at":%q}`, id, at))
			require.NoError(t, err)
		}
		require.Len(t, runSink("old"), 1)

		index := tables.Index{Name: "at", Fields: []tables.Field{{Name: "at", Type: "time"}}}
		require.NoError(t, events.AddIndex(ctx, tableclient.Runner(db), index))
		assert.Len(t, runSink("new"), 2)
		_, err = ks.Delete(ctx, tuple.MustPack(0))
		require.NoError(t, err)
		assert.Len(t, runSink("old"), 1, "the delete")

		assert.Equal(t, 2, changed(db.ExpireSpan(ctx, ks.All(), time.Hour, client.Where(where))), "expire")
		for _, where := range []string{where, where + ` /* types {"at":"time"} */`} { // the second finds the job of the first
			assert.Equal(t, 2, changed(client.NewFunc[int, any]("remove").Apply(ctx, ks.All(), 0, client.Where(where), client.JobID("j"))), where)
		}

		_, err = ks.Put(ctx, tuple.MustPack(3), []byte(`{"id":3,"at":"2026-01-02T01:00:00+02:00"}`))
		require.NoError(t, err)
		require.NotEmpty(t, runSink("new"))
		require.NoError(t, events.DropIndex(ctx, tableclient.Runner(db), "at"))
		require.NoError(t, db.Job("new").Cancel(ctx))
		require.Empty(t, runSink("new"), "it is paused, because it has lost changes")
		require.NoError(t, db.Job("new").Resume(ctx, client.FromNow()))
		require.Empty(t, runSink("new"))
		_, err = ks.Delete(ctx, tuple.MustPack(3))
		require.NoError(t, err)
		assert.Len(t, runSink("new"), 1, "a delete after the lost changes")

		indexes := db.Keyspace("events" + tables.IndexSuffix)
		for item, err := range indexes.Scan(ctx, indexes.All()) {
			require.NoError(t, err)
			_, err = indexes.Put(ctx, item.Key, []byte("unreadable"))
			require.NoError(t, err)
		}
		_, err = ks.Put(ctx, tuple.MustPack(4), []byte(`{"id":4,"at":"2026-01-02T01:00:00+02:00"}`))
		require.NoError(t, err)
		assert.Len(t, runSink("new"), 1, "a sink that has begun needs no definition")
	})
}
