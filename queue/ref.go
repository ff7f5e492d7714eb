// Package queue is a work queue for workers that run outside the cluster.
//
// A producer enqueues a job. A worker claims it, which hides it from other workers for a visibility timeout, and
// acknowledges it when the work is done. A job that is released, or whose timeout expires, is delivered again, and
// becomes a dead letter after too many deliveries.
//
// Jobs are delivered at least once, roughly in the order in which they became ready. Both enqueuing (Ref.EnqueueTx)
// and acknowledging (Receipt.AckTx) can be part of a transaction, and writes that commit with the acknowledgement
// happen exactly once. Delays and timeouts are measured by the cluster's clock.
//
// A queue is one group of a keyspace that CreateKeyspace has created, or a part of an app. Errors of the cluster are those
// of package client. docs/guide/queues.md has more.
//
// In a WebAssembly module, the package has only Ref, Receipt, Delay and the errors, and does not link the client.
package queue

import (
	"errors"
	"time"

	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/txn"
)

// Limits, in bytes. A longer name or payload is refused with *client.LimitError, and a longer reason is truncated.
const (
	MaxNameLen    = queuefmt.MaxNameLen
	MaxPayloadLen = queuefmt.MaxPayloadLen
	MaxReasonLen  = 1 << 10
)

var (
	// ErrNotOwner means that a delivery has ended: the job was acknowledged or released, or its visibility timeout
	// expired and a claim has taken it back.
	ErrNotOwner = queuefmt.ErrNotOwner
	// ErrNoQueue means that a queue was never created, or has been dropped.
	ErrNoQueue = queuefmt.ErrNoQueue
	// ErrNoJob is returned by TryClaim and Poll if no job is ready.
	ErrNoJob = errors.New("queue: no job is ready")
	// ErrNoDeadLetter is returned by Retry and Discard if the job is not a dead letter.
	ErrNoDeadLetter = errors.New("queue: there is no dead letter with this ID")
	// ErrClosed is returned by Claim, TryClaim and Work after Close.
	ErrClosed = errors.New("queue: the queue is closed")
)

// Ref names a queue. It needs no client, so a procedure can use it to enqueue jobs.
type Ref struct {
	Keyspace string
	Name     string // any text of 1 to MaxNameLen bytes
}

// EnqueueTx is like Queue.EnqueueTx. It fails unless the queue has been opened at least once, by any process, because
// otherwise a wrong name would leave the job where no worker can claim it.
func (r Ref) EnqueueTx(tx txn.Tx, payload []byte, opts ...EnqueueOption) (string, error) {
	job := newJob(opts)
	return enqueued(job, queuefmt.EnqueueTx(tx, r.Keyspace, r.Name, job, payload))
}

// An EnqueueOption is an option of Enqueue and EnqueueTx.
type EnqueueOption func(*enqueueOptions)

type enqueueOptions struct{ delay time.Duration }

// Delay hides a job for d after it is committed. A negative delay counts as none.
func Delay(d time.Duration) EnqueueOption { return func(o *enqueueOptions) { o.delay = d } }

// clock is the producer's clock. Tests replace it.
var clock = time.Now

func newJob(opts []EnqueueOption) queuefmt.Incoming {
	var o enqueueOptions
	for _, opt := range opts {
		opt(&o)
	}
	return queuefmt.NewJob(clock(), o.delay)
}

// enqueued returns the results of EnqueueTx.
func enqueued(job queuefmt.Incoming, err error) (string, error) {
	if err != nil {
		return "", public(err)
	}
	return job.ID.String(), nil
}

// Receipt identifies a delivery. It can be passed to a procedure as JSON.
type Receipt struct {
	Queue Ref
	ID    string // of the job; the same in all of its deliveries
	Token uint64 // differs between the deliveries of the job, also across a restore
}

// Text returns the receipt as HTTP and procedures in other languages take it. It does not name the queue.
func (r Receipt) Text() string {
	id, _ := queuefmt.ParseID(r.ID) // an invalid ID names no job in either form
	return queuefmt.FormatReceipt(id, r.Token)
}

// ParseReceipt is the inverse of Receipt.Text for a job of this queue. It also takes the receipt of a claim by HTTP.
func (r Ref) ParseReceipt(text string) (Receipt, error) {
	id, token, err := queuefmt.ParseReceipt(text)
	if err != nil {
		return Receipt{}, public(queuefmt.InvalidError(err.Error()))
	}
	return Receipt{Queue: r, ID: id.String(), Token: token}, nil
}

// AckTx deletes the job if the transaction commits, which it then does only while this delivery owns the job. The
// transaction must return the error of AckTx, such as ErrNotOwner. Its writes then happen exactly once for the job.
func (r Receipt) AckTx(tx txn.Tx) error {
	return public(queuefmt.AckTx(tx, r.Queue.Keyspace, r.Queue.Name, r.ID, r.Token))
}
