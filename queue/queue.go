//go:build !wasip1

package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/queuefmt"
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
	extra   uint64 // the jobs that a claim asks for after the first
}

// CreateKeyspace creates a keyspace for any number of queues. It succeeds if a suitable one already has the name.
func CreateKeyspace(ctx context.Context, db *client.DB, name string) error {
	// Looking first lets users succeed who may not create keyspaces.
	if err := checkKeyspace(ctx, db.Keyspace(name)); !errors.As(err, new(*client.KeyspaceNotFoundError)) {
		return err
	}
	err := db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Group: inventory.QueueGroups})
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
	if err == nil && info.Group != inventory.QueueGroups && info.Group.Elements != 1 {
		return invalid("keyspace %q cannot hold queues, because its keys are not grouped by their first slash; create another one %s", ks.Name(), how)
	}
	return err
}

// Create creates a queue, and its keyspace if necessary. It succeeds if the queue exists.
func Create(ctx context.Context, db *client.DB, keyspace, name string) error {
	if err := queuefmt.Check(name, nil); err != nil {
		return public(err)
	}
	if err := CreateKeyspace(ctx, db, keyspace); err != nil {
		return err
	}
	return queueclient.Create(ctx, db, keyspace, name)
}

// Purge deletes jobs until the queue is empty, including dead letters, jobs in flight, and those that are added meanwhile.
func Purge(ctx context.Context, db *client.DB, keyspace, name string) error {
	return queueclient.Purge(ctx, db, keyspace, name)
}

// Drop deletes a queue with its jobs. Its producers and workers then get ErrNoQueue. If Drop is interrupted, call it again.
// It refuses a queue that the code of an app declares, because functions would go on enqueuing.
func Drop(ctx context.Context, db *client.DB, keyspace, name string) error {
	if keys, err := inventory.QueueKeys(ctx, db.Keyspace(keyspace), name); err != nil || keys.InApp() {
		deployed, err := appclient.Read(ctx, db, keyspace)
		if err != nil && !errors.Is(err, appclient.ErrNoApp) {
			return err
		}
		if app, err := appdef.Parse(deployed.Definition); err == nil && slices.Contains(app.Queues, name) {
			return invalid(`the app %q declares the queue %q: purge it, or remove it from the code and run "locus deploy --prune"`, keyspace, name)
		}
	}
	return queueclient.Drop(ctx, db, keyspace, name)
}

// Open returns a handle to a queue, and checks that the keyspace is suitable. The queue itself need not be created, except
// in an app, where Open is like OpenExisting. The caller must call Close.
func Open(ctx context.Context, db *client.DB, keyspace, name string, o Options) (*Queue, error) {
	return open(db, Ref{keyspace, name}, o, func(q *Queue) (err error) {
		if err := checkKeyspace(ctx, q.ks); err != nil {
			return err
		}
		if q.keys, err = inventory.QueueKeys(ctx, q.ks, name); err != nil || q.keys.InApp() {
			return q.find(ctx)
		}
		// Without the mark, the queue can still be used outside transactions.
		if err := queueclient.Create(ctx, db, keyspace, name); !errors.As(err, new(*client.DeniedError)) && !isDiskFull(err) {
			return err
		}
		return nil
	})
}

// OpenExisting is like Open, but writes nothing. It returns ErrNoQueue unless the queue has been created or opened.
func OpenExisting(ctx context.Context, db *client.DB, keyspace, name string, o Options) (*Queue, error) {
	return open(db, Ref{keyspace, name}, o, func(q *Queue) error { return q.find(ctx) })
}

// find sets the keys of a queue that has its mark.
func (q *Queue) find(ctx context.Context) (err error) {
	var mark client.Item
	if q.keys, err = inventory.QueueKeys(ctx, q.ks, q.ref.Name); err == nil {
		mark, err = q.ks.Get(ctx, q.keys.Opened())
	}
	switch {
	case err == nil && (len(mark.Value) == 0 || string(mark.Value) == queuefmt.Mark):
		return nil
	case err != nil && !errors.Is(err, client.ErrNotFound) && !isMissing(err):
		return err
	}
	return fmt.Errorf("%w: %q in keyspace %q", ErrNoQueue, q.ref.Name, q.ref.Keyspace)
}

func open(db *client.DB, ref Ref, o Options, locate func(*Queue) error) (*Queue, error) {
	if o.VisibilityTimeout != 0 && o.VisibilityTimeout < time.Millisecond {
		return nil, invalid("the visibility timeout must be at least 1ms, but is %s", o.VisibilityTimeout)
	}
	if o.MaxDeliveries < 0 {
		return nil, invalid("MaxDeliveries must not be negative, but is %d", o.MaxDeliveries)
	}
	o.VisibilityTimeout = cmp.Or(o.VisibilityTimeout, 30*time.Second)
	o.MaxDeliveries = min(cmp.Or(o.MaxDeliveries, 10), math.MaxInt32)
	q := &Queue{ref: ref, db: db, ks: db.Keyspace(ref.Keyspace), options: o}
	if err := queuefmt.Check(ref.Name, nil); err != nil {
		return nil, public(err)
	}
	if err := locate(q); err != nil {
		return nil, err
	}
	q.waiters = newWaiters(q.ks, q.ks.Prefix(q.keys.Signal()))
	return q, nil
}

// Sharing returns a handle that has the options of q, and shares the watch of other, which must be a handle to the same
// queue. Closing one of these two closes both.
func (q *Queue) Sharing(other *Queue) *Queue {
	shared := *q
	shared.waiters = other.waiters
	return &shared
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
	ctx = idempotency.ForRequest(ctx, payload)
	r, _, err := q.call(ctx, queuefmt.Request{Op: queuefmt.Enqueue, ID: job.ID, Millis: job.Delay}, payload)
	return cmp.Or(r.ID, job.ID).String(), err
}

// EnqueueTx adds a job if the transaction commits, and returns its ID, which differs in each attempt. It only writes
// new keys, so it causes no conflicts. Outside an app it reads nothing, so after a drop its job waits until the queue is
// created again. Ref.EnqueueTx fails instead.
func (q *Queue) EnqueueTx(tx txn.Tx, payload []byte, opts ...EnqueueOption) (string, error) {
	if q.keys.InApp() || len(payload) > MaxPayloadLen { // these need its checks
		return q.ref.EnqueueTx(tx, payload, opts...)
	}
	job := newJob(opts)
	return enqueued(job, queuefmt.PutJob(tx, q.ref.Keyspace, q.keys, job, payload))
}

var function = client.NewFunc[[]byte, []byte](queuefmt.Function, client.Raw)

func (q *Queue) call(ctx context.Context, r queuefmt.Request, data []byte) (queuefmt.Response, []byte, error) {
	return queueclient.Decode(function.Call(ctx, q.ks.Group([]byte(q.keys)), queuefmt.Encode(r, data)))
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
