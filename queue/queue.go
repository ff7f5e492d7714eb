//go:build !wasip1

package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/queuefmt"
	"github.com/locuskv/locus/txn"
)

// Options configure the claims of one Queue. They are not stored in the cluster.
type Options struct {
	// VisibilityTimeout is how long a claimed job is hidden from other workers, unless the delivery is extended. A
	// shorter one recovers sooner from a worker's crash. The default is 30 s.
	VisibilityTimeout time.Duration
	// MaxDeliveries is the number of deliveries after which a job that was not acknowledged becomes a dead letter.
	// The default is 10.
	MaxDeliveries int
}

// Queue is a handle to a queue. It is safe for concurrent use. The workers of a process should share one, so that
// they share its watch.
type Queue struct {
	ref     Ref
	db      *client.DB
	ks      *client.Keyspace
	keys    queuefmt.Keys
	options Options
	waiters *waiters
}

var groupRule = client.GroupRule{Delimiter: queuefmt.Delimiter, Depth: 1}

// CreateKeyspace creates a keyspace for any number of queues. It succeeds if a suitable one already has the name.
func CreateKeyspace(ctx context.Context, db *client.DB, name string) error {
	// Looking first lets users succeed who may not create keyspaces.
	if err := checkKeyspace(ctx, db.Keyspace(name)); !errors.As(err, new(*client.KeyspaceNotFoundError)) {
		return err
	}
	err := db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Group: groupRule})
	if errors.As(err, new(*client.KeyspaceExistsError)) {
		return checkKeyspace(ctx, db.Keyspace(name))
	}
	return err
}

func checkKeyspace(ctx context.Context, ks *client.Keyspace) error {
	const how = "with queue.CreateKeyspace or `locus keyspace create NAME --group-delim / --group-depth 1`"
	info, err := ks.Info(ctx)
	if errors.As(err, new(*client.KeyspaceNotFoundError)) {
		return fmt.Errorf("%w; create it %s", err, how)
	}
	if err == nil && info.Group != groupRule {
		return invalid("keyspace %q cannot hold queues, because its keys are not grouped by their first slash; create another one %s", ks.Name(), how)
	}
	return err
}

// Open returns a handle to a queue, and checks that the keyspace is suitable. The queue itself need not be created.
// The caller must call Close.
func Open(ctx context.Context, db *client.DB, keyspace, name string, o Options) (*Queue, error) {
	if o.VisibilityTimeout != 0 && o.VisibilityTimeout < time.Millisecond {
		return nil, invalid("the visibility timeout must be at least 1ms, but is %s", o.VisibilityTimeout)
	}
	if o.MaxDeliveries < 0 {
		return nil, invalid("MaxDeliveries must not be negative, but is %d", o.MaxDeliveries)
	}
	o.VisibilityTimeout = cmp.Or(o.VisibilityTimeout, 30*time.Second)
	o.MaxDeliveries = min(cmp.Or(o.MaxDeliveries, 10), math.MaxInt32)
	q := &Queue{ref: Ref{keyspace, name}, db: db, ks: db.Keyspace(keyspace), keys: queuefmt.KeysOf(name), options: o}
	if err := queuefmt.Check(name, nil); err != nil {
		return nil, public(err)
	}
	if err := checkKeyspace(ctx, q.ks); err != nil {
		return nil, err
	}
	if err := q.markOpened(ctx); err != nil {
		return nil, err
	}
	q.waiters = newWaiters(q.ks, q.ks.Prefix(q.keys.Signal()))
	return q, nil
}

// markOpened writes the mark that Ref.EnqueueTx requires. If it is refused, the queue can still be used otherwise.
func (q *Queue) markOpened(ctx context.Context) error {
	_, err := q.ks.Get(ctx, q.keys.Opened())
	if errors.Is(err, client.ErrNotFound) {
		_, err = q.ks.Put(ctx, q.keys.Opened(), nil)
	}
	if errors.As(err, new(*client.DeniedError)) || isDiskFull(err) {
		return nil
	}
	return err
}

// Close ends the calls of Claim that are waiting, and the watch. Jobs that were claimed can still be acknowledged.
func (q *Queue) Close() { q.waiters.close() }

// Ref returns the name of the queue.
func (q *Queue) Ref() Ref { return q.ref }

// Enqueue adds a job and returns its ID. After a *client.AmbiguousError the job may have been added, with that ID.
func (q *Queue) Enqueue(ctx context.Context, payload []byte, opts ...EnqueueOption) (string, error) {
	if err := queuefmt.Check(q.ref.Name, payload); err != nil {
		return "", public(err)
	}
	job := newJob(opts)
	_, _, err := q.call(ctx, queuefmt.Request{Op: queuefmt.Enqueue, ID: job.ID, Millis: job.Delay}, payload)
	return job.ID.String(), err
}

// EnqueueTx adds a job if the transaction commits, and returns its ID, which differs in each attempt. It only writes
// new keys, so it causes no conflicts.
func (q *Queue) EnqueueTx(tx txn.Tx, payload []byte, opts ...EnqueueOption) (string, error) {
	job := newJob(opts)
	return enqueued(job, queuefmt.PutJob(tx, q.ref.Keyspace, q.ref.Name, job, payload))
}

var function = client.NewFunc[[]byte, []byte](queuefmt.Function, client.Raw)

func (q *Queue) call(ctx context.Context, r queuefmt.Request, data []byte) (queuefmt.Response, []byte, error) {
	result, err := function.Call(ctx, q.ks.Group([]byte(q.keys)), queuefmt.Encode(r, data))
	if errors.As(err, new(*client.FunctionNotFoundError)) {
		err = fmt.Errorf("queue: a node runs a release without queues; upgrade all nodes: %w", err)
	}
	if err != nil {
		return queuefmt.Response{}, nil, err
	}
	return queuefmt.Decode[queuefmt.Response](result)
}

// change performs an operation on a job, and returns missing if the job is not in the state that it requires.
func (q *Queue) change(ctx context.Context, id string, r queuefmt.Request, data []byte, missing error) (err error) {
	if r.ID, err = queuefmt.ParseID(id); err != nil {
		return invalid("%v", err)
	}
	response, _, err := q.call(ctx, r, data)
	if err == nil && !response.Found {
		return missing
	}
	return err
}

func invalid(format string, args ...any) error {
	return &client.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}

// public converts a refusal of package queuefmt into the error of package client. It returns other errors unchanged.
func public(err error) error {
	switch e := err.(type) {
	case queuefmt.InvalidError:
		return invalid("%s", e)
	case *queuefmt.LimitError:
		return &client.LimitError{What: e.What, Limit: e.Limit, Got: e.Got}
	}
	return err
}
