package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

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
