package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func Example() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	check(queue.CreateKeyspace(ctx, db, "queues"))
	q := must(queue.Open(ctx, db, "queues", "mail", queue.Options{}))
	defer q.Close()

	must(q.Enqueue(ctx, []byte("remind Ann"), queue.Delay(24*time.Hour)))
	must(q.Enqueue(ctx, []byte("welcome Ann")))

	job := must(q.Claim(ctx))
	fmt.Printf("%s, delivery %d\n", job.Payload, job.Deliveries)
	check(job.Ack(ctx))
	fmt.Printf("%+v\n", must(q.Counts(ctx)))
	// Output:
	// welcome Ann, delivery 1
	// {Ready:0 Delayed:1 InFlight:0 Dead:0}
}

// Two workers get the same job, because the first is too slow. Only one of them can commit its effects.
func ExampleReceipt_AckTx() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	check(queue.CreateKeyspace(ctx, db, "queues"))
	q := must(queue.Open(ctx, db, "queues", "payments", queue.Options{VisibilityTimeout: time.Millisecond}))
	defer q.Close()
	accounts := db.Keyspace("default")

	must(db.Transact(ctx, func(tx *client.Tx) error {
		tx.Put(accounts.Key([]byte("order/17")), []byte("placed"))
		_, err := q.EnqueueTx(tx.Portable(), []byte("revenue"))
		return err
	}))

	slow, fast := must(q.Claim(ctx)), must(q.Claim(ctx))
	for _, job := range []*queue.Job{fast, slow} {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			tx.Add(accounts.Key(job.Payload), 25)
			return job.AckTx(tx.Portable())
		})
		fmt.Printf("delivery %d: too late: %t\n", job.Deliveries, errors.Is(err, queue.ErrNotOwner))
	}
	fmt.Printf("%s\n", must(accounts.Get(ctx, []byte("revenue"))).Value)
	// Output:
	// delivery 2: too late: false
	// delivery 1: too late: true
	// 25
}

func ExampleQueue_Work() {
	ctx := context.Background()
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	check(queue.CreateKeyspace(ctx, db, "queues"))
	q := must(queue.Open(ctx, db, "queues", "images", queue.Options{MaxDeliveries: 1}))
	defer q.Close()
	must(q.Enqueue(ctx, []byte("notes.txt")))
	must(q.Enqueue(ctx, []byte("cat.png")))

	err := q.Work(ctx, func(_ context.Context, job *queue.Job) error {
		if string(job.Payload) == "notes.txt" {
			return errors.New("not an image")
		}
		fmt.Printf("resized %s\n", job.Payload)
		q.Close() // ends Work after this job
		return nil
	})
	fmt.Println(err)

	for letter, err := range q.DeadLetters(ctx) {
		check(err)
		fmt.Printf("dead: %s: %s\n", letter.Payload, letter.Reason)
		check(q.Discard(ctx, letter.ID))
	}
	fmt.Printf("%+v\n", must(q.Counts(ctx)))
	// Output:
	// resized cat.png
	// queue: the queue is closed
	// dead: notes.txt: not an image
	// {Ready:0 Delayed:0 InFlight:0 Dead:0}
}
