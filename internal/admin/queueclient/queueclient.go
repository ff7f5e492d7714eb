// Package queueclient creates, pauses, empties and drops work queues, inside and outside apps. Each operation is safe
// while producers and workers run, and repeating an interrupted one finishes it.
package queueclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

var function = client.NewFunc[[]byte, []byte](queuefmt.Function, client.Raw)

// Create creates a queue in a keyspace that exists. It leaves an existing queue as it is.
func Create(ctx context.Context, db *client.DB, keyspace, name string) error {
	ks := db.Keyspace(keyspace)
	keys, err := inventory.QueueKeys(ctx, ks, name)
	if err != nil {
		return err
	}

	mark, err := ks.Get(ctx, keys.Opened())
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	if len(mark.Value) > 0 { // the queue exists
		return nil
	}

	// In an app, records can remain from an interrupted drop, or from a function that has enqueued after the drop.
	if keys.InApp() {
		if err := repeat(ctx, ks, name, queuefmt.Clear); err != nil {
			return err
		}
	}
	_, err = ks.Put(ctx, keys.Opened(), []byte(queuefmt.Mark))
	return err
}

// SetPaused stops or resumes the claims of a queue. A paused queue accepts jobs and acknowledgements.
func SetPaused(ctx context.Context, db *client.DB, keyspace, name string, paused bool) error {
	if paused {
		return repeat(ctx, db.Keyspace(keyspace), name, queuefmt.Pause)
	}
	return repeat(ctx, db.Keyspace(keyspace), name, queuefmt.Resume)
}

// Purge deletes jobs until the queue is empty.
func Purge(ctx context.Context, db *client.DB, keyspace, name string) error {
	return repeat(ctx, db.Keyspace(keyspace), name, queuefmt.Purge)
}

// Drop closes a queue to producers and workers, and then deletes its records. It returns queuefmt.ErrNoQueue if
// there are none.
func Drop(ctx context.Context, db *client.DB, keyspace, name string) error {
	if err := repeat(ctx, db.Keyspace(keyspace), name, queuefmt.Drop); err != nil {
		return err
	}
	return repeat(ctx, db.Keyspace(keyspace), name, queuefmt.Clear)
}

// repeat calls the queue's function with an operation until the response says that no work is left.
func repeat(ctx context.Context, ks *client.Keyspace, name string, op queuefmt.Op) error {
	request := queuefmt.Encode(queuefmt.Request{Op: op}, nil)
	keys, err := inventory.QueueKeys(ctx, ks, name)
	if err != nil {
		return err
	}

	for {
		response, _, err := Decode(function.Call(idempotency.Without(ctx), ks.Group([]byte(keys)), request))
		if err != nil || !response.Found {
			return err
		}
	}
}

// Decode interprets the results of a call of the queue's function.
func Decode(result []byte, err error) (queuefmt.Response, []byte, error) {
	if f, ok := errors.AsType[*client.FunctionError](err); ok && f.Code == queuefmt.CodeNoQueue {
		err = fmt.Errorf("%w: %s", queuefmt.ErrNoQueue, f.Message)
	} else if errors.As(err, new(*client.FunctionNotFoundError)) {
		err = fmt.Errorf("queue: a node runs a release without queues; upgrade all nodes: %w", err)
	}
	if err != nil {
		return queuefmt.Response{}, nil, err
	}
	return queuefmt.Decode[queuefmt.Response](result)
}
