package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/queue"
)

func (d *Door) handleQueues() {
	const path = "/v1/queues/{keyspace}/{queue}"
	d.handle("/v1/queues", map[string]operation{http.MethodGet: listOperation("queues", inventory.Queues)})
	d.handle(path, map[string]operation{
		http.MethodGet: reading(withoutParameters(showQueue)), http.MethodPut: d.withBody(onName(queue.Create)), http.MethodDelete: d.withBody(onName(queue.Drop)),
	})
	d.handle(path+"/dead", map[string]operation{http.MethodGet: reading(listDeadLetters)})
	for verb, parse := range map[string]bodyOperation{
		"enqueue": enqueue, "claim": d.claim, "extend": extend, "ack": ack, "release": releaseJob, "purge": onName(queue.Purge),
		"retry": onDeadLetter((*queue.Queue).Retry), "discard": onDeadLetter((*queue.Queue).Discard),
	} {
		d.handle(path+"/"+verb, map[string]operation{http.MethodPost: d.withBody(parse)})
	}
}

// action does the work of a request whose body is valid. A nil answer stands for the status 204.
type action func(db *client.DB, r *http.Request) (answer any, _ error)

// bodyOperation takes the fields of a request's body.
type bodyOperation func(o *object) action

func (d *Door) withBody(parse bodyOperation) operation {
	return d.withObject(func(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
		act := parse(o)
		if err := cmp.Or(o.end(), d.checkWanted(r)); err != nil {
			return err
		}
		answer, err := act(db, r)
		if err != nil || answer == nil {
			return noContent(w, refusal(err))
		}
		writeJSON(w, answer)
		return nil
	})
}

func reading(serve operation) operation {
	return func(db *client.DB, w http.ResponseWriter, r *http.Request) error { return refusal(serve(db, w, r)) }
}

// refusals are the answers to the errors of the packages queue and lock.
var refusals = map[error]problem{
	queue.ErrNoQueue:      {http.StatusNotFound, "queue_not_found", "; a PUT creates it"},
	queue.ErrNoDeadLetter: {http.StatusNotFound, "dead_letter_not_found", ""},
	queue.ErrNotOwner:     {http.StatusConflict, "not_owner", ""},
	lock.ErrLocked:        {http.StatusConflict, "locked", ""},
	lock.ErrNotHeld:       {http.StatusConflict, "lock_not_held", ""},
}

// refusal returns the answer to one of refusals, and any other error as it is.
func refusal(err error) error {
	for known, p := range refusals {
		if errors.Is(err, known) {
			_, text, _ := strings.Cut(err.Error(), ": ") // without the name of the package
			return &problem{p.status, p.code, text + p.message}
		}
	}
	return err
}

// listOperation serves a list of queues or locks.
func listOperation[T any](field string, list func(context.Context, *client.DB, inventory.Filter) ([]T, bool, error)) operation {
	return func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		p := parametersOf(r)
		keyspace, _ := p.text("keyspace")
		f := inventory.Filter{Keyspace: keyspace, Limit: p.count("limit")}
		if err := p.end(); err != nil {
			return err
		}
		all, more, err := list(r.Context(), db, f)
		return respond(w, map[string]any{field: all, "truncated": more}, err)
	}
}

func openQueue(db *client.DB, r *http.Request, o queue.Options) (*queue.Queue, error) {
	return queue.OpenExisting(r.Context(), db, r.PathValue("keyspace"), r.PathValue("queue"), o)
}

// onQueue returns an action on the queue of a request's path.
func onQueue(act func(context.Context, *queue.Queue) (any, error)) action {
	return func(db *client.DB, r *http.Request) (any, error) {
		q, err := openQueue(db, r, queue.Options{})
		if err != nil {
			return nil, err
		}
		defer q.Close()
		return act(r.Context(), q)
	}
}

// onName returns an operation that needs no handle to its queue.
func onName(act func(ctx context.Context, db *client.DB, keyspace, name string) error) bodyOperation {
	return func(*object) action {
		return func(db *client.DB, r *http.Request) (any, error) {
			return nil, act(r.Context(), db, r.PathValue("keyspace"), r.PathValue("queue"))
		}
	}
}

func showQueue(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	state, err := onQueue(func(ctx context.Context, q *queue.Queue) (any, error) {
		return inventory.DescribeQueue(ctx, db.Keyspace(q.Ref().Keyspace), q.Ref().Name, nil)
	})(db, r)
	return respond(w, state, err)
}

func enqueue(o *object) action {
	if value := o.fields["payload"]; value != nil && value[0] != '"' && string(value) != "null" { // as in a transaction, other JSON stands for its text
		o.fields["payload"] = appendJSON(nil, string(value))
	}
	payload, given := o.bytes("payload")
	if !given {
		o.fail("the body must have payload or payload_base64")
	}
	o.checkLength("payload", payload, queue.MaxPayloadLen)
	delay := o.duration("delay")
	return onQueue(func(ctx context.Context, q *queue.Queue) (any, error) {
		id, err := q.Enqueue(ctx, payload, queue.Delay(delay))
		return map[string]string{"id": id}, err
	})
}

func (d *Door) claim(o *object) action {
	batch := o.count("batch", 1)
	wait, options := o.wait(), queue.Options{VisibilityTimeout: o.duration("visibility_timeout"), MaxDeliveries: o.count("max_deliveries", 1)}
	return func(db *client.DB, r *http.Request) (any, error) {
		q, err := openQueue(db, r, options)
		if err != nil {
			return nil, err
		}
		q, leave := d.polls.join(db, q)
		defer leave()
		var list []inventory.Job
		err = d.longPoll(r, wait, func(ctx context.Context) error {
			jobs, err := q.PollBatch(ctx, batch, wait)
			for _, job := range jobs {
				list = append(list, inventory.Job{ID: job.ID, Receipt: job.Text(), Deliveries: job.Deliveries}.With(job.Payload))
			}
			return err
		})
		switch {
		case err == queue.ErrNoJob:
			return nil, nil
		case err == nil && batch == 0:
			return list[0], nil
		}
		return map[string]any{"jobs": list}, err
	}
}

// onBatch takes the field receipts.
func onBatch(o *object, act func(*queue.Queue, context.Context, []string) ([]string, error)) action {
	receipts := o.texts("receipts")
	return onQueue(func(ctx context.Context, q *queue.Queue) (any, error) {
		ended, err := act(q, ctx, receipts)
		return map[string]any{"ended": append([]string{}, ended...)}, err
	})
}

// onDelivery takes the field receipt.
func onDelivery(o *object, act func(*queue.Job, context.Context) error) action {
	receipt, given := o.text("receipt")
	if !given {
		o.must("receipt", "the receipt that a claim has returned")
	}
	return onQueue(func(ctx context.Context, q *queue.Queue) (any, error) {
		job, err := q.Delivery(receipt)
		if err != nil {
			return nil, err
		}
		return nil, act(job, ctx)
	})
}

func ack(o *object) action {
	if o.has("receipts") {
		return onBatch(o, (*queue.Queue).AckBatch)
	}
	return onDelivery(o, (*queue.Job).Ack)
}

func extend(o *object) action {
	timeout := o.duration("visibility_timeout")
	if timeout == 0 {
		o.must("visibility_timeout", "a positive duration such as 30s")
	}
	if o.has("receipts") {
		return onBatch(o, func(q *queue.Queue, ctx context.Context, receipts []string) ([]string, error) {
			return q.ExtendBatch(ctx, receipts, timeout)
		})
	}
	return onDelivery(o, func(job *queue.Job, ctx context.Context) error { return job.Extend(ctx, timeout) })
}

func releaseJob(o *object) action {
	delay, reason := o.duration("delay"), o.optional("reason")
	if uncounted, _ := o.flag("uncounted"); uncounted {
		if delay != 0 || reason != "" {
			o.fail("uncounted can't be combined with delay or reason")
		}
		return onDelivery(o, (*queue.Job).Return)
	}
	return onDelivery(o, func(job *queue.Job, ctx context.Context) error { return job.Release(ctx, delay, reason) })
}

func onDeadLetter(act func(*queue.Queue, context.Context, string) error) bodyOperation {
	return func(o *object) action {
		id := o.optional("id")
		return onQueue(func(ctx context.Context, q *queue.Queue) (any, error) { return nil, act(q, ctx, id) })
	}
}

func listDeadLetters(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	left := p.count("limit")
	if err := p.end(); err != nil {
		return err
	}
	q, err := openQueue(db, r, queue.Options{})
	if err != nil {
		return err
	}
	defer q.Close()
	out := &lines{w: w, r: r}
	for l, err := range q.DeadLetters(r.Context()) {
		if err != nil {
			return out.fail(err)
		}
		job := inventory.Job{ID: l.ID, Deliveries: l.Deliveries, Reason: l.Reason, Died: l.Died.UTC()}
		out.part = append(appendJSON(out.part, job.With(l.Payload)), '\n')
		out.send(partBytes)
		left--
		if left == 0 {
			break
		}
	}
	out.end()
	return nil
}
