package redisdoor

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
)

// function runs commands on the leaseholder of a group.
var function = client.NewFunc[[]byte, []byte](redis.Function, client.Raw)

// atomically runs the commands of a request as one unit, and returns their answers. ok is false if a watched key has changed.
// Keys of one group take a single call on its leaseholder. Other keys take a transaction, which this node runs.
func (c *conn) atomically(ctx context.Context, db *client.DB, r *redis.Request) (answers [][]byte, ok bool, err error) {
	ks, keys := db.Keyspace(c.d.o.Keyspace), r.Keys()
	together, err := ks.OneGroup(ctx, keys)
	if err != nil {
		return nil, false, err
	}
	if together {
		if answers, ok, err = call(ctx, ks, r, keys[0]); !needsTransaction(err) {
			return answers, ok, err
		}
	}
	return c.transact(ctx, db, r, untilCommitted)
}

// call runs commands on the leaseholder of a key's group. ok is false if a watched key has changed.
func call(ctx context.Context, ks *client.Keyspace, r *redis.Request, key []byte) (answers [][]byte, ok bool, err error) {
	result, err := function.Call(ctx, ks.Group(key), r.Encode())
	if err != nil && !r.MayWrite() {
		err = api.WithoutEffect(err)
	}
	if err != nil {
		return nil, false, err
	}
	return redis.Answers(result, len(r.Commands))
}

// needsTransaction reports whether a call has done nothing, for a reason that may not apply to a transaction: the keyspace was
// replaced by one with other groups, the argument and the writes together exceed the limit of a call, or the leaseholder runs
// an older release that does not know a command.
func needsTransaction(err error) bool {
	return err != nil && !errors.As(err, new(*client.AmbiguousError)) &&
		(errors.Is(err, client.ErrNotOneGroup) || errors.As(err, new(*client.LimitError)) || errors.As(err, new(*client.InvalidArgumentError)))
}

// persistence says whether a transaction runs again after a conflict, or fails with errConflict.
type persistence bool

const (
	untilCommitted persistence = true
	oneTry         persistence = false
)

const errConflict = redis.Error("TRYAGAIN the keys are busy; nothing was done")

// transact is atomically for any keys. The cluster sees only gets and writes, so its nodes need not know the commands.
func (c *conn) transact(
	ctx context.Context, db *client.DB, r *redis.Request, again persistence,
) (answers [][]byte, ok bool, err error) {
	d := c.d
	reads := keysRead(r)
	if len(reads) > client.MaxTxReads {
		return nil, false, &client.LimitError{What: "number of keys that a transaction reads", Limit: client.MaxTxReads, Got: int64(len(reads))}
	}
	held := &holdings{d: d, memory: &c.memory}
	defer held.release()
	if len(reads) > 0 {
		// This is the only wait. Later the transaction may have reserved keys, which the holders of all other slots wait for.
		d.values <- struct{}{}
		held.slots++
	}
	var result []byte
	tried := false
	_, err = db.Transact(ctx, func(tx *client.Tx) (err error) {
		if tried && again == oneTry {
			return errConflict
		}
		tried = true
		t := &clusterTx{tx: tx, ks: db.Keyspace(d.o.Keyspace), now: time.Now().UnixMilli()}
		if err = t.prefetch(reads, held); err == nil {
			result, err = redis.Run(t, r)
		}
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return redis.Answers(result, len(r.Commands))
}

// holdings are what a transaction has taken of the door's bounds.
type holdings struct {
	d      *Door
	slots  int // of Door.values
	memory *memory
	bytes  int64 // of memory
}

// growSlots takes the slots that are free, until it has n.
func (h *holdings) growSlots(n int) {
	for ; h.slots < n; h.slots++ {
		select {
		case h.d.values <- struct{}{}:
		default:
			return
		}
	}
}

// growBytes takes memory until it has n bytes.
func (h *holdings) growBytes(n int64) error {
	if n > h.bytes {
		if !h.memory.reserve(n - h.bytes) {
			return errBusy
		}
		h.bytes = n
	}
	return nil
}

func (h *holdings) release() {
	for range h.slots {
		h.d.endValue()
	}
	h.memory.release(h.bytes)
}

// clusterTx adapts one attempt of a transaction.
type clusterTx struct {
	tx      *client.Tx
	ks      *client.Keyspace
	now     int64
	read    int64 // bytes of values
	written writeLimit
}

var _ redis.Tx = (*clusterTx)(nil)

// prefetch reads sorted keys in few round trips, so that the commands find them in the transaction's cache.
func (t *clusterTx) prefetch(keys [][]byte, held *holdings) error {
	for size := int64(0); len(keys) > 0; {
		held.growSlots(min(len(keys), keysAtOnce))
		some := make([]client.Key, min(len(keys), held.slots))
		for i := range some {
			some[i] = t.ks.Key(keys[i])
		}
		keys = keys[len(some):]
		items, err := t.tx.GetMany(some...)
		if err != nil {
			return err
		}
		for _, item := range items {
			size += int64(len(item.Value))
		}
		if err := checkRead(size); err != nil {
			return err
		}
		if err := held.growBytes(size); err != nil {
			return err
		}
	}
	return nil
}

func checkRead(size int64) error {
	if size > redis.MaxReadBytes {
		return &client.LimitError{What: "bytes read by one transaction", Limit: redis.MaxReadBytes, Got: size}
	}
	return nil
}

func (t *clusterTx) Now() int64 { return t.now }

// item reads a record. Its value is nil if there is none.
func (t *clusterTx) item(key []byte) (client.Item, error) {
	item, err := t.tx.Get(t.ks.Key(key))
	if errors.Is(err, client.ErrNotFound) {
		return client.Item{}, nil
	}
	return item, err
}

func (t *clusterTx) Get(key []byte) ([]byte, bool, error) {
	item, err := t.item(key)
	if err != nil {
		return nil, false, err
	}
	t.read += int64(len(item.Value))
	return item.Value, item.Value != nil, checkRead(t.read)
}

func (t *clusterTx) Record(key []byte) (redis.Record, error) {
	item, err := t.item(key)
	if item.Value != nil && item.Timestamp == 0 {
		item.Timestamp = 1 // the transaction's own write has no timestamp yet, and 0 would mean that there is no record
	}
	return recordOf(item), err
}

func (t *clusterTx) Put(key, value []byte, ttl int64) error {
	var expires time.Time
	switch {
	case ttl == redis.KeepTTL:
		item, err := t.item(key)
		if err != nil {
			return err
		}
		expires = item.Expires.Time()
	case ttl > 0:
		expires = time.UnixMilli(t.now + min(ttl, redis.MaxTTL))
	}
	t.tx.Put(t.ks.Key(key), value, client.ExpiresAt(expires))
	return t.written.add(key, value)
}

func (t *clusterTx) Delete(key []byte) error {
	t.tx.Delete(t.ks.Key(key))
	return nil
}

// writeLimit counts the bytes that commands put. A short SETRANGE can make a long value, and client.Tx reports its own limit
// only after all commands have run.
type writeLimit struct{ bytes int64 }

func (w *writeLimit) add(key, value []byte) error {
	if w.bytes += int64(len(key) + len(value)); w.bytes > client.MaxBatchBytes {
		return &client.LimitError{What: "size of a transaction's writes", Limit: client.MaxBatchBytes, Got: w.bytes}
	}
	return nil
}

// keysRead returns the keys that a request reads, sorted. It finds them by running the commands on an empty keyspace. Keys
// that are only overwritten are not among them, so they cause no conflict and need no permission to read.
func keysRead(r *redis.Request) [][]byte {
	t := &rehearsal{now: time.Now().UnixMilli()}
	for _, w := range r.Watched {
		t.keys = append(t.keys, w.Key)
	}
	_, _ = redis.Run(t, &redis.Request{Commands: r.Commands}) // the real run reports the errors
	slices.SortFunc(t.keys, bytes.Compare)
	return slices.CompactFunc(t.keys, bytes.Equal)
}

// rehearsal is an empty keyspace that notes which keys are read, and discards writes.
type rehearsal struct {
	now     int64
	keys    [][]byte
	written writeLimit
}

func (t *rehearsal) Now() int64 { return t.now }

func (t *rehearsal) Get(key []byte) ([]byte, bool, error) {
	t.keys = append(t.keys, key)
	return nil, false, nil
}

func (t *rehearsal) Record(key []byte) (redis.Record, error) {
	t.keys = append(t.keys, key)
	return redis.Record{}, nil
}

func (t *rehearsal) Put(key, value []byte, ttl int64) error {
	if ttl == redis.KeepTTL {
		t.keys = append(t.keys, key)
	}
	return t.written.add(key, value)
}

func (*rehearsal) Delete([]byte) error { return nil }
