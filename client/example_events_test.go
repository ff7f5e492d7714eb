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

// A task is a call that the cluster makes later, whether this process goes on or not.
func ExampleFunc_Later() {
	_, db := startNode()
	counter, visits := client.NewFunc[int64, int64]("counter"), db.Keyspace("default").Key([]byte("later"))
	ticket := must(counter.Later(ctx, visits, 3))
	fmt.Println(ticket.Wait(ctx))

	id := ticket.ID() // can be saved, and used by another process
	fmt.Println(counter.Ticket(db, id).Wait(ctx))
	// Output:
	// 3 <nil>
	// 3 <nil>
}

func ExampleTicket_Cancel() {
	_, db := startNode()
	counter := client.NewFunc[int64, int64]("counter")
	reminder := must(counter.Later(ctx, db.Keyspace("default").Key([]byte("reminders")), 1, client.Delay(24*time.Hour)))
	fmt.Println(reminder.Cancel(ctx))

	_, err := reminder.Wait(ctx)
	fmt.Println(errors.Is(err, client.ErrNoTask))
	// Output:
	// true <nil>
	// true
}

// A task whose function has failed 10 times is dead. It stays until somebody retries or discards it.
func ExampleKeyspace_Tasks() {
	db, ks := newKeyspace("tasks", client.KeyspaceOptions{})
	counter := client.NewFunc[int64, int64]("counter")
	must(counter.Later(ctx, ks.Key([]byte("a")), 1, client.Delay(time.Hour)))
	for task, err := range ks.Tasks(ctx, false) {
		fmt.Printf("%s of %s is %s, %v\n", task.Function, task.Key, task.State, err)
		fmt.Println(db.RetryTask(ctx, task.ID))   // false: it is not dead
		fmt.Println(db.DiscardTask(ctx, task.ID)) // false, too
	}
	// Output:
	// counter of a is waiting, <nil>
	// false <nil>
	// false <nil>
}

// A user whose grants cover only a prefix lists the tasks of that prefix.
func ExampleKeyspace_TasksIn() {
	_, ks := newKeyspace("tasks-in", client.KeyspaceOptions{})
	for _, key := range []string{"eu/1", "us/1"} {
		must(client.NewFunc[int64, int64]("counter").Later(ctx, ks.Key([]byte(key)), 1, client.Delay(time.Hour)))
	}
	for task, err := range ks.TasksIn(ctx, ks.Prefix([]byte("eu/")), false) {
		fmt.Printf("%s %v\n", task.Key, err)
	}
	// Output: eu/1 <nil>
}

// The tasks of one function are canceled together, even if they keep creating more.
func ExampleKeyspace_CancelTasks() {
	_, ks := newKeyspace("cancel-tasks", client.KeyspaceOptions{})
	must(client.NewFunc[int64, int64]("counter").Later(ctx, ks.Key([]byte("visits")), 1, client.Delay(time.Hour)))
	fmt.Println(ks.CancelTasks(ctx, ks.All(), "counter"))
	// Output: 1 <nil>
}

// A watch delivers each change once. Another one goes on from its position, also in another process.
func ExampleKeyspace_Watch() {
	_, users := newKeyspace("watched", client.KeyspaceOptions{})
	w := must(users.Watch(ctx, users.All(), client.Previous()))
	must(users.Put(ctx, []byte("ada"), []byte("London")))
	must(users.Put(ctx, []byte("ada"), []byte("Paris")))
	must(users.Delete(ctx, []byte("ada")))
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %q, was %q, %v\n", c.Kind, c.Key, c.Value, c.Previous, err)
		break
	}
	position := w.Position() // to be saved
	w.Close()

	w = must(users.Watch(ctx, users.All(), client.Previous(), client.Resume(position)))
	defer w.Close()
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %q, was %q, %v\n", c.Kind, c.Key, c.Value, c.Previous, err)
		if c.Kind == client.Delete {
			break
		}
	}
	// Output:
	// put ada "London", was "", <nil>
	// put ada "Paris", was "London", <nil>
	// delete ada "", was "Paris", <nil>
}

// The watcher learns which sessions of administrators have timed out.
func ExampleExpiries() {
	_, sessions := newKeyspace("expiring-sessions", client.KeyspaceOptions{})
	w := must(sessions.Watch(ctx, sessions.All(), client.Expiries(), client.Previous(), client.Where(`role == "admin"`)))
	defer w.Close()
	must(sessions.Put(ctx, []byte("bob"), []byte(`{"role":"guest"}`), client.TTL(time.Millisecond)))
	must(sessions.Put(ctx, []byte("ada"), []byte(`{"role":"admin"}`), client.TTL(100*time.Millisecond)))
	for range 2 {
		c := firstChange(w)
		fmt.Printf("%s %s, expired: %v, was %q\n", c.Kind, c.Key, c.Expired(), c.Previous)
	}
	// Output:
	// put ada, expired: false, was ""
	// delete ada, expired: true, was "{\"role\":\"admin\"}"
}

// An audit of what users delete is not interested in records that expire.
func ExampleNoExpiries() {
	_, drafts := newKeyspace("drafts", client.KeyspaceOptions{})
	must(drafts.Put(ctx, []byte("kept"), []byte("1")))
	w := must(drafts.Watch(ctx, drafts.All(), client.NoExpiries()))
	defer w.Close()
	must(drafts.Delete(ctx, []byte("kept")))
	c := firstChange(w)
	fmt.Printf("%s %s, expired: %v\n", c.Kind, c.Key, c.Expired())
	// Output: delete kept, expired: false
}

// A program with many slow watches bounds the memory of each.
func ExampleReadAhead() {
	_, ks := newKeyspace("read-ahead", client.KeyspaceOptions{})
	w := must(ks.Watch(ctx, ks.All(), client.PositionBytes(4096), client.ReadAhead(256<<10)))
	defer w.Close()
	must(ks.Put(ctx, []byte("a"), []byte("1")))
	c := firstChange(w)
	fmt.Printf("%s %s\n", c.Kind, c.Key)
	// Output: put a
}

// A copy of all open orders: first those that are there, then each one that is opened or closed.
func ExampleExisting() {
	_, orders := newKeyspace("open-orders", client.KeyspaceOptions{})
	must(orders.Put(ctx, []byte("1"), []byte(`{"status":"open"}`)))
	must(orders.Put(ctx, []byte("2"), []byte(`{"status":"closed"}`)))
	w := must(orders.Watch(ctx, orders.All(), client.Existing(), client.Where(`status == "open"`)))
	defer w.Close()
	must(orders.Put(ctx, []byte("2"), []byte(`{"status":"returned"}`)))
	must(orders.Put(ctx, []byte("1"), []byte(`{"status":"closed"}`)))
	for c, err := range w.Changes() {
		fmt.Printf("%s %s %v\n", c.Kind, c.Key, err)
		if c.Kind == client.Delete {
			break
		}
	}
	// Output:
	// put 1 <nil>
	// delete 1 <nil>
}

// A mark says that all changes up to its timestamp have been delivered, also while there are none.
func ExampleResolved() {
	_, ks := newKeyspace("marked", client.KeyspaceOptions{})
	first := must(ks.Put(ctx, []byte("a"), []byte("1")))
	second := must(ks.Put(ctx, []byte("a"), []byte("2")))
	w := must(ks.Watch(ctx, ks.All(), client.From(first), client.Resolved(100*time.Millisecond)))
	defer w.Close()
	for c, err := range w.Changes() {
		if must(c, err).Kind != client.Mark {
			fmt.Printf("%s %s, more waits: %v\n", c.Kind.String(), c.Value, w.Buffered())
		} else if c.Timestamp >= second {
			break
		}
	}
	position := w.Position().Shorten(1000) // for a place with little room
	fmt.Println(position.Timestamp() >= second)
	// Output:
	// put 2, more waits: false
	// true
}

// A watch that has fallen too far behind can go on without the changes that it has missed.
func ExamplePosition_SkipTo() {
	_, ks := newKeyspace("skipped", client.KeyspaceOptions{})
	old := must(ks.Watch(ctx, ks.All()))
	old.Close()
	missed := must(ks.Put(ctx, []byte("a"), []byte("missed")))
	must(ks.Put(ctx, []byte("a"), []byte("next")))
	w := must(ks.Watch(ctx, ks.All(), client.Resume(old.Position().SkipTo(missed))))
	defer w.Close()
	for c, err := range w.Changes() {
		fmt.Printf("%s\n", must(c, err).Value)
		break
	}
	// Output: next
}
