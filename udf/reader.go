package udf

import (
	"bytes"
	"cmp"
	"iter"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/internal/record/packed"
)

// storeTx is the Reader and Tx of one native call. After the first error of the store, every later use returns that
// error, and the call ends with it.
//
// A function may start goroutines that use the storeTx concurrently, or that go on after the call has ended. store and
// tx are not safe for concurrent use and are invalid after the call. So each use holds mu, and fails once the call
// has ended. The one exception is Scan in a read-only call: it yields batches while the store's scan is still under
// way, and the function may read in the body of the loop, so Scan does not hold mu.
type storeTx struct {
	store StoreView
	tx    StoreTx // nil in read-only calls: their functions get a Reader, which has no methods that write
	info  Info

	// rand is seeded from function, call and info when it is first used.
	rand     *rand.Rand
	function string
	call     *callctx.Call

	mu     sync.Mutex // guards failed, and serializes the use of store and tx
	failed error
}

// errCallEnded is the error of a Reader or Tx that is used after its call has ended.
var errCallEnded = &api.InvalidArgumentError{Reason: "a function used its reader or transaction after the call had ended"}

// end makes later uses fail, and returns the first error that the store returned during the call, if any.
func (t *storeTx) end() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	failed := t.failed
	t.failed = errCallEnded
	return failed
}

// fail records err unless an error was recorded before, and returns the recorded one. fail(nil) only returns it.
func (t *storeTx) fail(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed == nil {
		t.failed = err
	}
	return t.failed
}

func (t *storeTx) Call() Info { return t.info }

func (t *storeTx) Rand() *rand.Rand {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rand == nil {
		source, err := t.call.Random(t.function, t.info.Key, t.info.ID[:])
		t.failed = cmp.Or(t.failed, err)

		// A guest seeds its source in the same way.
		var seed [32]byte
		_, _ = source.Read(seed[:]) // never fails
		t.rand = rand.New(rand.NewChaCha8(seed))
	}
	return t.rand
}

func (t *storeTx) Get(key []byte) ([]byte, bool, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed != nil {
		return nil, false, t.failed
	}
	value, found, err := t.store.Get(key)
	t.failed = err
	return value, found, err
}

func (t *storeTx) GetMany(keys [][]byte) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for i, key := range keys {
		value, found, err := t.Get(key)
		if err != nil {
			return nil, err
		}
		if found {
			values[i] = append([]byte{}, value...) // never nil, which would mean that the key does not exist
		}
	}
	return values, nil
}

func (t *storeTx) Put(key, value []byte) error { return t.PutTTL(key, value, 0) }

func (t *storeTx) PutTTL(key, value []byte, ttl time.Duration) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed == nil {
		t.failed = t.tx.Put(key, value, ttl)
	}
	return t.failed
}

func (t *storeTx) Delete(key []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed == nil {
		t.failed = t.tx.Delete(key)
	}
	return t.failed
}

func (t *storeTx) Scan(span Span) iter.Seq2[Batch, error] {
	if t.tx != nil {
		return t.scanStepwise(span)
	}
	return func(yield func(Batch, error) bool) {
		if err := t.fail(nil); err != nil {
			yield(nil, err)
			return
		}
		stopped := false
		err := t.store.Scan(span, func(b []byte) bool {
			batch, err := newBatch(b)
			if t.fail(err) != nil {
				return false
			}
			stopped = !yield(batch, nil)
			return !stopped
		})
		if err := t.fail(err); err != nil && !stopped {
			yield(nil, err)
		}
	}
}

// scanStepwise reads one batch at a time, each with a scan of its own. So no scan of the store is under way while the
// function writes.
func (t *storeTx) scanStepwise(span Span) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for {
			b, next, err := t.step(span)
			if err != nil {
				yield(nil, err)
				return
			}
			if b.n == 0 || !yield(b, nil) {
				return
			}
			span.Start = next
		}
	}
}

// step reads the first batch of a span.
func (t *storeTx) step(span Span) (b batch, next []byte, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed != nil {
		return batch{}, nil, t.failed
	}
	packed, next, err := ScanStep(t.store, span)
	if err == nil {
		b, err = newBatch(packed)
	}
	t.failed = err
	return b, next, err
}

// ScanStep returns a copy of the first batch of a span, and the key at which the next step begins. At the end of the
// span the batch is empty.
func ScanStep(store StoreView, span Span) (batch, next []byte, err error) {
	err = store.Scan(span, func(b []byte) bool {
		batch = bytes.Clone(b)
		return len(b) == 0
	})
	if err != nil {
		return nil, nil, err
	}
	r := packed.NewReader(batch)
	var last []byte
	for r.Next() {
		last = r.Key()
	}
	if err := r.Err(); err != nil {
		return nil, nil, err
	}
	return batch, append(bytes.Clone(last), 0), nil
}

// batch is a packed batch that has been validated.
type batch struct {
	packed []byte
	n      int
}

func newBatch(b []byte) (batch, error) {
	n := 0
	r := packed.NewReader(b)
	for r.Next() {
		n++
	}
	return batch{packed: b, n: n}, r.Err()
}

func (b batch) Len() int { return b.n }

func (b batch) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for r := packed.NewReader(b.packed); r.Next(); {
			if !yield(r.Key(), r.Value()) {
				return
			}
		}
	}
}
