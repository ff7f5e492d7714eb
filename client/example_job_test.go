package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

func ExampleDB_JobStates() {
	_, db := startNode()
	ks := db.Keyspace("default")
	done(must(db.DeleteSpan(ctx, ks.All(), client.JobID("clear"))).Wait(ctx))
	for _, job := range must(db.JobStates(ctx)) {
		fmt.Println(job.ID, job.State)
	}
	// Output: clear succeeded
}

// A job calls a function on each key of a span, exactly once, also if nodes fail meanwhile. A program that runs twice begins
// it once, because it names the job.
func ExampleFunc_Apply() {
	_, ks := newKeyspace("scores", client.KeyspaceOptions{})
	for _, player := range []string{"ann", "bob", "eve"} {
		must(ks.Put(ctx, []byte(player), []byte("10")))
	}
	bonus := client.NewFunc[int64, int64]("counter")
	for range 2 {
		job := must(bonus.Apply(ctx, ks.All(), 5, client.JobID("bonus-2026")))
		done(job.Wait(ctx))
		status := must(job.Status(ctx))
		fmt.Println(status.State, status.Visited, string(must(ks.Get(ctx, []byte("eve"))).Value))
	}
	// Output:
	// succeeded 3 15
	// succeeded 3 15
}

func ExampleDB_DeleteSpan() {
	db, ks := newKeyspace("uploads", client.KeyspaceOptions{})
	for _, key := range []string{"done/1", "tmp/1", "tmp/2"} {
		must(ks.Put(ctx, []byte(key), nil))
	}
	job := must(db.DeleteSpan(ctx, ks.Prefix([]byte("tmp/"))))
	fmt.Println(job.Wait(ctx))
	for item, err := range ks.Scan(ctx, ks.All()) {
		fmt.Println(string(item.Key), err)
	}
	// Output:
	// <nil>
	// done/1 <nil>
}

func ExampleDB_ExpireSpan() {
	db, ks := newKeyspace("sessions", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("eu/1"), []byte("active")))
	job := must(db.ExpireSpan(ctx, ks.All(), 24*time.Hour))
	fmt.Println(job.Wait(ctx))
	left := time.Until(must(ks.Get(ctx, []byte("eu/1"))).Expires.Time())
	fmt.Println(left.Round(time.Hour))
	// Output:
	// <nil>
	// 24h0m0s
}

func ExampleWhere() {
	db, ks := newKeyspace("subscriptions", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("ann"), []byte(`{"status":"old"}`)))
	must(ks.Put(ctx, []byte("bob"), []byte(`{"status":"new"}`)))
	job := must(db.DeleteSpan(ctx, ks.All(), client.Where(`status == "old"`)))
	done(job.Wait(ctx))
	for item, err := range ks.Scan(ctx, ks.All()) {
		fmt.Println(string(item.Key), err)
	}
	// Output: bob <nil>
}

func ExampleMaxErrors() {
	_, ks := newKeyspace("points", client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("ann"), []byte("ten")))
	must(ks.Put(ctx, []byte("bob"), []byte("10")))
	job := must(client.NewFunc[int64, int64]("counter").Apply(ctx, ks.All(), 5, client.MaxErrors(100)))
	done(job.Wait(ctx))
	status := must(job.Status(ctx))
	fmt.Println(status.Changed, status.Skipped, string(status.SkippedKeys[0].Key))
	// Output: 1 1 ann
}

// The function is called on the prefix of each group, so that this one leaves a counter there.
func ExampleByGroup() {
	_, ks := newKeyspace("baskets", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}})
	for _, key := range []string{"ann/milk", "ann/tea", "bob/tea"} {
		must(ks.Put(ctx, []byte(key), nil))
	}
	job := must(client.NewFunc[int64, int64]("counter").Apply(ctx, ks.All(), 1, client.ByGroup()))
	done(job.Wait(ctx))
	fmt.Println(must(job.Status(ctx)).Visited, string(must(ks.Get(ctx, []byte("ann/"))).Value))
	// Output: 2 1
}

// A job can be paused, slowed down and canceled, by its id from any process. What it has done stays.
func ExampleJob() {
	db, ks := newKeyspace("articles", client.KeyspaceOptions{})
	for i := range 100 {
		must(ks.Put(ctx, fmt.Append(nil, i), []byte("0")))
	}
	must(client.NewFunc[int64, int64]("counter").Apply(ctx, ks.All(), 1, client.JobID("slow"), client.JobRate(1)))

	job := db.Job("slow")
	done(job.SetRate(ctx, 2)) // keys per second
	done(job.Pause(ctx))
	fmt.Println(must(job.Status(ctx)).State)
	done(job.Resume(ctx))
	done(job.Cancel(ctx))
	var ended *client.JobError
	fmt.Println(errors.As(job.Wait(ctx), &ended), job.ID())
	for _, status := range must(db.Jobs(ctx)) {
		if status.ID == "slow" {
			fmt.Println(status.State)
		}
	}
	done(job.Delete(ctx))
	fmt.Println(len(must(db.ListJobs(ctx, client.JobFilter{Unfinished: true, Failed: true, Owner: "shop"}))))
	// Output:
	// paused
	// true slow
	// canceled
	// 0
}
