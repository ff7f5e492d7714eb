// Package lockfunc has the built-in function that changes the records of a distributed lock in one atomic step. The
// rules are in internal/structures/lockqueue.
package lockfunc

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/udf"
)

// Function returns the function. All its calls are upkeep, so that a nearly full disk costs no holder its lock.
func Function() udf.Function { return udf.WithUpkeep(udf.ReadWrite(lockqueue.Function, call), nil) }

func call(_ context.Context, tx udf.Tx, r lockqueue.Request) (reply lockqueue.Reply, err error) {
	keys, now := tx.Call().Keys, hlc.Timestamp(tx.Call().Timestamp)
	if len(keys) != 2 {
		return reply, &api.InvalidArgumentError{Reason: lockqueue.Function + " must be called on the two keys of a lock"}
	}
	q, holder, err := load(tx, r)
	if err != nil {
		return reply, err
	}
	reply = q.Apply(r, now)
	reply.Found = reply.Found || r.Op == lockqueue.Copy
	if r.Op == lockqueue.Join || r.Op == lockqueue.Try {
		reply.Ticket = r.Ticket
	}
	queue := q.Encode()
	switch {
	case r.Op != lockqueue.Join:
	case len(q.Entries) > lockqueue.MaxEntries:
		return reply, &api.LimitError{What: "contenders for a lock", Limit: lockqueue.MaxEntries, Got: int64(len(q.Entries))}
	case len(queue) > lockqueue.MaxBytes:
		return reply, &api.LimitError{What: "bytes in the queue of a lock", Limit: lockqueue.MaxBytes, Got: int64(len(queue))}
	}
	if err := tx.PutTTL(keys[0], queue, q.TTL(now)); err != nil || q.Holder() == holder {
		return reply, err
	}
	if len(q.Entries) == 0 {
		return reply, tx.Delete(keys[1])
	}
	next, err := json.Marshal(q.Holder())
	if err != nil {
		return reply, err
	}
	return reply, tx.Put(keys[1], next)
}

// load returns the records that a request is applied to.
func load(tx udf.Tx, r lockqueue.Request) (q lockqueue.Queue, holder lockqueue.Holder, err error) {
	if r.Op == lockqueue.Copy {
		q, err = lockqueue.Decode(r.Value)
		return q, lockqueue.Holder{Token: math.MaxUint64}, err // no queue has this holder, so its record is replaced
	}
	keys := tx.Call().Keys
	if q, err = read(tx, keys[0], lockqueue.Decode); err == nil {
		holder, err = read(tx, keys[1], decodeHolder)
	}
	return q, holder, err
}

func read[R any](tx udf.Tx, key []byte, decode func([]byte) (R, error)) (r R, _ error) {
	value, found, err := tx.Get(key)
	if err != nil || !found {
		return r, err
	}
	if r, err = decode(value); err != nil {
		return r, &api.InvalidArgumentError{Reason: fmt.Sprintf("the record %q does not belong to a lock", key)}
	}
	return r, nil
}

func decodeHolder(record []byte) (h lockqueue.Holder, err error) {
	err = json.Unmarshal(record, &h)
	return h, err
}
