package app

import (
	"time"

	"github.com/locuskv/locus/txn"
)

// Queue is a queue with payloads of type T. A []byte is stored as it is, and any other payload as JSON. If that JSON is
// a string, as for a time.Time, the job has the string itself, without quotes.
type Queue[T any] struct{ name string }

// NewQueue declares a queue.
func NewQueue[T any](name string) Queue[T] {
	declared["queues"] = append(declared["queues"], name)
	return Queue[T]{name}
}

// Enqueue adds a job that is due after a delay.
func (q Queue[T]) Enqueue(tx txn.Tx, payload T, delay time.Duration) error {
	_, err := q.EnqueueWithID(tx, payload, delay)
	return err
}

// EnqueueWithID is like Enqueue, and also returns the ID of the job.
func (q Queue[T]) EnqueueWithID(tx txn.Tx, payload T, delay time.Duration) (string, error) {
	field := "payload"
	if _, ok := any(payload).([]byte); ok {
		field = "payload_base64"
	}
	return create(operation{"op": "queue.enqueue", "queue": q.name, field: &payload, "delay": max(delay, 0).String()})
}

// Ack deletes a job, or returns a *Refusal if its delivery has ended.
func (q Queue[T]) Ack(tx txn.Tx, receipt string) error {
	return exec(operation{"op": "queue.ack", "queue": q.name, "receipt": receipt})
}
