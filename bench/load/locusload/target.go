package locusload

import (
	"context"
	"errors"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// Durability describes what an acknowledgement of Locus guarantees. No setting changes it.
const Durability = "acknowledged after fsync of the Raft log on a majority of the replicas"

// increment is the read-write function that the workload counter calls. cmd/locus links it (examples/functions).
var increment = client.NewFunc[int64, int64]("counter")

// Target is a keyspace under load.
type Target struct{ keyspace *client.Keyspace }

// NewTarget returns a target. The timeout of the client bounds its operations.
func NewTarget(k *client.Keyspace) *Target { return &Target{k} }

// Get makes a linearizable read of a key.
func (t *Target) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	item, err := t.keyspace.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		return nil, false, nil
	}
	return item.Value, err == nil, Classify(err)
}

// Put writes a key.
func (t *Target) Put(ctx context.Context, key, value []byte) error {
	_, err := t.keyspace.Put(ctx, key, value)
	return Classify(err)
}

// Scan reads up to n records from a key on, at one fresh timestamp.
func (t *Target) Scan(ctx context.Context, from []byte, n int) (int, error) {
	records := 0
	for _, err := range t.keyspace.Scan(ctx, t.keyspace.Span(from, nil), client.Limit(n)) {
		if err != nil {
			return records, Classify(err)
		}
		records++
	}
	return records, nil
}

// Increment calls the function counter, which runs on the key's leaseholder. It always takes one attempt.
func (t *Target) Increment(ctx context.Context, key []byte) (int, error) {
	_, err := increment.Call(ctx, t.keyspace.Key(key), 1)
	return 1, Classify(err)
}

// Transactor is a Target that can also run the workload transfer.
type Transactor struct {
	Target
	db *client.DB
}

// NewTransactor returns a target for a keyspace of db.
func NewTransactor(db *client.DB, k *client.Keyspace) *Transactor { return &Transactor{Target{k}, db} }

// Transfer exchanges the values of two keys by DB.Transact. It reads both at the same time.
func (t *Transactor) Transfer(ctx context.Context, from, to []byte) error {
	a, b := t.keyspace.Key(from), t.keyspace.Key(to)
	_, err := t.db.Transact(ctx, func(tx *client.Tx) error {
		items, err := tx.GetMany(a, b)
		if err != nil {
			return err
		}
		if items[0].Value == nil || items[1].Value == nil {
			return load.ErrNotFound
		}
		tx.Put(a, items[1].Value)
		tx.Put(b, items[0].Value)
		return nil
	})
	return Classify(err)
}

// Classify adds to an error the kind under which it is counted.
func Classify(err error) error {
	if err == nil {
		return nil
	}
	return &load.Error{Kind: kind(err), Cause: err}
}

func kind(err error) string {
	switch {
	case errors.As(err, new(*client.AmbiguousError)): // must precede its cause, which is often a timeout
		return load.KindAmbiguous
	case errors.Is(err, load.ErrNotFound):
		return load.KindNotFound
	case errors.As(err, new(*client.OverloadedError)):
		return "overloaded"
	case errors.Is(err, context.DeadlineExceeded):
		return load.KindTimeout
	case errors.As(err, new(*client.UnavailableError)):
		return "unavailable"
	case errors.As(err, new(*client.FunctionError)):
		return "function failed"
	case errors.As(err, new(*client.FunctionNotFoundError)):
		return "no such function"
	case errors.As(err, new(*client.KeyspaceNotFoundError)):
		return "no such keyspace"
	case errors.As(err, new(*client.LimitError)):
		return "limit"
	}
	return load.KindOther
}
