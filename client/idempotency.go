package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// WithIdempotencyKey returns a context for one write, call, task or TransactOnce that any process of the same user can
// repeat for an hour. It takes effect once, and every repetition returns the first result, the first *ConditionError, or
// the first error of the function. Other errors are not kept, and say nothing about earlier calls with the key. A result
// above 64 KiB is replaced by ErrResultNotKept.
//
// key has 1 to 255 bytes, such as a UUID or an order number. Its outcome is stored with the command's first key, so there
// is no limit on the rate. Another command with the same first key and idempotency key fails with ErrKeyReused. If there
// are request parts, they are compared instead of the commands. Idempotency keys need cluster version 14.
func WithIdempotencyKey(ctx context.Context, key string, request ...[]byte) context.Context {
	k := &idempotency.Key{Name: key}
	if len(request) > 0 {
		sum := idempotency.Sum(request...)
		k.Request = func() []byte { return sum }
	}
	return idempotency.With(ctx, k)
}

// addIdempotency gives a command the idempotency key of a context, if there is one. result is that of a transaction.
func addIdempotency(ctx context.Context, req *locuspb.Request, result []byte) error {
	k := idempotency.From(ctx)
	if k == nil || !message.TakesIdempotency(req) {
		return nil
	}
	if n := len(k.Name); n == 0 || n > idempotency.MaxLen {
		return &InvalidArgumentError{Reason: fmt.Sprintf("an idempotency key must have 1 to %d bytes, not %d", idempotency.MaxLen, n)}
	}
	req.Idempotency = &locuspb.Idempotency{Id: idempotency.Sum([]byte(k.Name)), OnlyWrites: k.OnlyWrites, Result: result, UntilMs: k.UntilMs()}
	if k.Request != nil {
		req.Idempotency.Request = k.Request()
	} else {
		req.Idempotency.Request = sumOf(req)
	}
	return nil
}

// sumOf identifies a command by what its caller has asked for.
func sumOf(req *locuspb.Request) []byte {
	if t := req.GetTransact(); t != nil && t.Call == nil {
		return idempotency.Sum() // its reads and writes depend on the data
	}
	if c := callOf(req); c.GetReadOnly() { // the client may set this by itself, in only some of the repetitions
		c.ReadOnly = false
		defer func() { c.ReadOnly = true }()
	}
	parts := [][]byte{}
	if w := req.GetWrite(); w != nil {
		req = &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Conditions: w.Conditions}}}
		for _, m := range w.Mutations {
			ttl := m.TtlMs
			if m.ExpiresMs != 0 {
				ttl = 0 // it was computed from this machine's clock
			}
			parts = append(parts, m.Key, m.Value, fmt.Append(nil, m.Delete, ttl, m.ExpiresMs))
		}
	}
	op, _ := (&locuspb.Request{Op: req.Op}).MarshalVT() // it never fails
	return idempotency.Sum(append(parts, op)...)
}

// errKept ends the transaction loop when a commit has found the outcome of an earlier call.
var errKept = errors.New("locus: the idempotency key has an outcome")

// TransactOnce is DB.Transact for a function with a result, under the idempotency key of ctx, if it has one (see
// WithIdempotencyKey). The result is kept as JSON with the key home, also if f writes nothing. A repetition may run f, but
// discards that run and returns the kept result. A *ConditionError is kept as well, or only the fact of the refusal if its
// values exceed about 48 KiB. Other errors of f are not, so return a refusal of your own as a result.
//
// All repetitions must have the same home, which the user must be allowed to write. It need not exist, and is best a key
// that f writes. Different transactions with one home and one idempotency key are told apart only by their request parts.
func TransactOnce[T any](ctx context.Context, home Key, f func(*Tx) (T, error)) (result T, at Timestamp, err error) {
	db, _, _ := home.target()
	if db == nil || f == nil {
		return result, 0, &InvalidArgumentError{Reason: "the transaction needs a function, and a home that Keyspace.Key has made"}
	}
	var last T
	o := &once{db: db}
	if idempotency.From(ctx) == nil {
		at, err = db.Transact(ctx, func(tx *Tx) (err error) {
			last, err = f(tx)
			return err
		})
	} else {
		at, err = o.transact(ctx, home, func(tx *Tx) (_ []byte, err error) {
			if last, err = f(tx); err != nil {
				return nil, err
			}
			return json.Marshal(last)
		})
	}
	switch {
	case err != nil:
		return result, 0, err
	case o.answer.GetCall() != nil:
		result, err = decode[T](JSON, o.answer.GetCall().Result)
		return result, at, err
	}
	return last, at, nil
}

// once is a transaction with an idempotency key. Like a procedure, it commits at its home whatever it writes (rule T24).
type once struct {
	db           *DB
	home, result []byte // the global key, and the result of the last run
	// answer is the response to the commit that has ended the transaction. It has a CallResponse if it is a kept outcome.
	answer *locuspb.Response
}

func (o *once) transact(ctx context.Context, home Key, f func(*Tx) ([]byte, error)) (Timestamp, error) {
	commit := func(_ context.Context, t *locuspb.TransactRequest) (*locuspb.Response, error) {
		if err := o.commit(ctx, nil, t); err != nil || o.answer.GetCall() == nil {
			return o.answer, err
		}
		return nil, errKept
	}
	_, err := raw{o.db}.Transact(idempotency.Without(ctx), rawclient.TxOptions{Commit: commit}, func(tx *Tx) (err error) {
		if o.home, err = tx.encode(home); err == nil {
			o.result, err = f(tx)
		}
		return err
	})
	if refusal, ok := err.(*ConditionError); ok { // not one that an *AmbiguousError wraps
		if err = o.refuse(ctx, home.ks, refusal); !errors.Is(err, ErrKeyReused) { // otherwise another call has been faster
			return 0, err
		}
	}
	switch {
	case o.answer != nil:
		err = nil
	case err == nil: // it has written nothing
		err = o.commit(ctx, home.ks, &locuspb.TransactRequest{})
	case o.home != nil && ctx.Err() == nil && !errors.As(err, new(*AmbiguousError)):
		// The run may have failed because of the writes of an earlier call.
		if failed := o.commit(idempotency.OnlyWrites(ctx), home.ks, &locuspb.TransactRequest{}); failed != nil || o.answer.GetCall() != nil {
			err = failed
		}
	}
	if errors.Is(err, ErrKeyReused) {
		return 0, o.refuse(idempotency.OnlyWrites(ctx), home.ks, err)
	}
	return Timestamp(o.answer.GetTimestamp()), err
}

var errRefusedBefore = errors.New("locus: condition failed in the first transaction with this idempotency key; the record was too large to keep")

// refuse returns the refusal that the idempotency key has. If the key has no outcome, it returns the given one, and
// stores it unless ctx is from idempotency.OnlyWrites.
//
// A range keeps no rejected commit (rule T14), so the refusal is the result of an empty one. That has its own request sum,
// so that no client, whatever its release, takes it for a success: the transaction's commits get ErrKeyReused.
func (o *once) refuse(ctx context.Context, ks *Keyspace, refusal error) error {
	k := *idempotency.From(idempotency.ForRequest(ctx))
	sum := idempotency.Sum([]byte("refused"), k.Request())
	k.Request = func() []byte { return sum }
	o.result, _ = json.Marshal(refusal) // a *ConditionError always has an encoding
	switch err := o.commit(idempotency.With(ctx, &k), ks, &locuspb.TransactRequest{}); {
	case errors.Is(err, ErrResultNotKept):
		return errRefusedBefore
	case err != nil:
		return err
	case o.answer.GetCall() == nil:
		return refusal
	}
	kept := &ConditionError{}
	if err := json.Unmarshal(o.answer.GetCall().Result, kept); err != nil {
		return fmt.Errorf("locus: decoding the refusal of an idempotency key: %w", err)
	}
	return kept
}

// commit sends a commit to the home. Errors are converted for ks, which may be nil.
func (o *once) commit(ctx context.Context, ks *Keyspace, t *locuspb.TransactRequest) (err error) {
	t.Anchor = o.home
	req := &locuspb.Request{Op: &locuspb.Request_Transact{Transact: t}}
	// A range keeps no part of a longer result, so it only needs to see that it is longer.
	if err = addIdempotency(ctx, req, o.result[:min(len(o.result), idempotency.MaxResult)]); err == nil {
		o.answer, err = o.db.run(idempotency.Without(ctx), ks, req, nil)
	}
	return err
}
