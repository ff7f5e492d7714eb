package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

// firstChange waits for the next change of a watch.
func firstChange(w *client.Watcher) client.Change {
	for c, err := range w.Changes() {
		return must(c, err)
	}
	panic("the watch was closed")
}

// The function "upper" puts the changed value in upper case. A trigger skips its own writes, so that ends.
func ExampleDB_CreateTrigger() {
	db, ks := newKeyspace("shouts", client.KeyspaceOptions{})
	job := must(db.CreateTrigger(ctx, "shout", client.Trigger{On: ks.All(), Run: "upper"}))
	defer job.Cancel(ctx)
	w := must(ks.Watch(ctx, ks.All()))
	defer w.Close()
	must(ks.Put(ctx, []byte("a"), []byte("hello")))
	fmt.Printf("%s, %s\n", firstChange(w).Value, firstChange(w).Value)
	// Output: hello, HELLO
}

// A trigger that was paused for more than an hour has lost changes, and pauses again. Then its owner has to choose.
func ExampleFromExisting() {
	db, ks := newKeyspace("gaps", client.KeyspaceOptions{})
	job := must(db.CreateTrigger(ctx, "gap", client.Trigger{On: ks.All(), Run: "upper"}))
	defer job.Cancel(ctx)
	const needsAllRecords = true
	switch status := must(job.Status(ctx)); {
	case !errors.As(status.Err, new(*client.TimestampUnavailableError)):
		fmt.Println(status.Kind, "is", status.State)
	case needsAllRecords:
		done(job.Resume(ctx, client.FromExisting()))
	default:
		done(job.Resume(ctx, client.FromNow()))
	}
	// Output: trigger is running
}

func ExampleDB_CreateSchedule() {
	db, ks := newKeyspace("ticks", client.KeyspaceOptions{})
	w := must(ks.Watch(ctx, ks.All()))
	defer w.Close()
	job := must(db.CreateSchedule(ctx, "tick", client.Schedule{Cron: "@every 1s", Run: "counter", Key: ks.Key([]byte("n")), Argument: 5}))
	defer job.Cancel(ctx)
	fmt.Printf("%s\n", firstChange(w).Value)
	// Output: 5
}

func ExampleDB_RestoreJob() {
	db, ks := newKeyspace("restored-jobs", client.KeyspaceOptions{})
	job := must(db.CreateSchedule(ctx, "report", client.Schedule{Cron: "@daily", Run: "counter", Key: ks.Key([]byte("n")), Argument: 1}))
	defer job.Cancel(ctx)
	for _, d := range must(db.JobDefinitions(ctx)) {
		if d.ID == "report" {
			d.ID = "report-copy"
			restored := must(db.RestoreJob(ctx, d))
			fmt.Println(must(restored.Status(ctx)).State)
			done(restored.Cancel(ctx))
		}
	}
	// Output: paused
}

// The orders have times of their own, long ago, so the lateness has to reach back to them.
func ExampleDB_CreateWindow() {
	db, orders := newKeyspace("old-orders", client.KeyspaceOptions{})
	_, stats := newKeyspace("old-stats", client.KeyspaceOptions{})
	must(orders.Put(ctx, []byte("1"), []byte(`{"shop":"a","at":"2020-01-02T15:04:05Z","total":20}`)))
	must(orders.Put(ctx, []byte("2"), []byte(`{"shop":"a","at":"2020-01-02T15:30:00Z","total":22}`)))
	w := must(stats.Watch(ctx, stats.All()))
	defer w.Close()
	job := must(db.CreateWindow(ctx, "sales", client.Window{
		On: orders.All(), Into: stats, Size: time.Hour, Time: "at", Lateness: 50 * 365 * 24 * time.Hour, Existing: true,
		Query: client.Query{GroupBy: []string{"shop"}, Aggregates: []string{"sum(total) as total"}},
	}))
	defer job.Cancel(ctx)
	c := firstChange(w)
	fmt.Printf("%s\n%s\n", c.Key, c.Value)
	// Output:
	// a/2020-01-02T15:00:00Z
	// {"shop":"a","window_start":"2020-01-02T15:00:00Z","window_end":"2020-01-02T16:00:00Z","total":42}
}

// Package sink has the whole loop of a sink. This is one round of it.
func ExampleKeyspace_OpenSink() {
	db, ks := newKeyspace("sent", client.KeyspaceOptions{})
	s := must(ks.OpenSink(ctx, "printer", ks.All(), client.SinkOptions{Target: "standard output"}))
	defer db.Job("printer").Cancel(ctx)
	position, status, err := s.Claim(ctx)
	fmt.Println(status.Owner, err)
	w := must(ks.Watch(ctx, ks.All(), client.Resume(position)))
	defer w.Close()
	must(ks.Put(ctx, []byte("a"), []byte("1")))
	fmt.Printf("%s\n", firstChange(w).Key)
	status, err = s.Report(ctx, client.SinkReport{Position: w.Position()})
	fmt.Println(status.Owner, err)
	// Output:
	// true <nil>
	// a
	// true <nil>
}
