package fulltx

import (
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/locuskv/locus/txn"
)

// Wrapper is a Tx that calls hooks around each access to another transaction. It does not embed that transaction, so no
// operation can bypass the hooks. An optional operation that the transaction lacks fails with errors.ErrUnsupported.
//
// NB: the reads call the hooks without do, because the client tells the reads of a procedure apart by the top twelve
// frames of their stacks, and up to four wrappers lie in between.
type Wrapper struct {
	tx     txn.Tx
	hooks  Hooks
	mu     sync.Mutex // is held while tx or hooks run, but not during the body of a scan's loop
	access Access     // the current one, which is here to save an allocation
}

// Wrap returns a transaction that is safe for concurrent use, even if tx and hooks are not.
func Wrap(tx txn.Tx, hooks Hooks) Wrapper { return Wrapper{tx: tx, hooks: hooks} }

// Mutex returns the lock under which w calls its hooks. It is not a method, because public types embed a Wrapper.
func Mutex(w *Wrapper) *sync.Mutex { return &w.mu }

// Find returns the outermost transaction that implements T, among tx and those that it wraps. T must only describe the
// transaction, because its methods bypass the hooks.
func Find[T any](tx txn.Tx) (T, bool) {
	found, ok := tx.(T)
	if w, wraps := tx.(interface{ wrapped() txn.Tx }); wraps && !ok {
		return Find[T](w.wrapped())
	}
	return found, ok
}

func (w *Wrapper) wrapped() txn.Tx { return w.tx }

// Get implements txn.Tx.
func (w *Wrapper) Get(keyspace string, key []byte) ([]byte, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Keyspace: keyspace, Key: key})
	err := w.hooks.Before(a)
	if err == nil {
		a.Value, a.Found, err = w.tx.Get(a.Keyspace, key)
		err = w.hooks.After(a, err)
	}
	return unless(err, a.Value), unless(err, a.Found), err
}

// GetMany implements txn.Tx.
func (w *Wrapper) GetMany(keys ...txn.Key) ([][]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Batch: true, Keys: keys})
	err := w.hooks.Before(a)
	if err == nil {
		a.Values, err = w.tx.GetMany(a.Keys...)
		err = w.hooks.After(a, err)
	}
	return unless(err, a.Values), err
}

// GetForUpdate implements txn.Tx.
func (w *Wrapper) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Reserve: true, Keyspace: keyspace, Key: key})
	err := w.hooks.Before(a)
	if err == nil {
		if a.Reserve {
			a.Value, a.Found, err = w.tx.GetForUpdate(a.Keyspace, key)
		} else {
			a.Value, a.Found, err = w.tx.Get(a.Keyspace, key)
		}
		err = w.hooks.After(a, err)
	}
	return unless(err, a.Value), unless(err, a.Found), err
}

// Expiry implements txn.Writer.
func (w *Wrapper) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Metadata: true, Keyspace: keyspace, Key: key})
	if err = w.hooks.Before(a); err == nil {
		err = errors.ErrUnsupported
		if tx, ok := w.tx.(txn.Writer); ok {
			at, err = tx.Expiry(a.Keyspace, key)
		}
		err = w.hooks.After(a, err)
	}
	return unless(err, at), err
}

// Scan implements txn.Tx. Each step is an access of its own, so the body of the loop runs between two accesses.
func (w *Wrapper) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if err := w.hooks.Before(w.set(Access{Kind: ReadSpan, Keyspace: keyspace, Key: span.Start, End: span.End})); err != nil {
			w.pass(yield, txn.Record{}, err)
			return
		}
		for r, err := range w.tx.Scan(w.access.Keyspace, span) {
			err = w.hooks.After(w.set(Access{Kind: ReadNext, Keyspace: keyspace, Key: r.Key, Value: r.Value, Found: err == nil}), err)
			if !w.pass(yield, unless(err, r), err) {
				return
			}
			if err := w.hooks.Before(w.set(Access{Kind: ReadNext, Keyspace: keyspace})); err != nil {
				w.pass(yield, txn.Record{}, err)
				return
			}
		}
		if err := w.hooks.After(w.set(Access{Kind: ReadNext, Keyspace: keyspace}), nil); err != nil {
			w.pass(yield, txn.Record{}, err)
		}
	}
}

// pass runs the body of a scan's loop, which may use the transaction, and reports whether the scan continues.
func (w *Wrapper) pass(yield func(txn.Record, error) bool, r txn.Record, err error) bool {
	w.mu.Unlock()
	defer w.mu.Lock()
	return yield(r, err) && err == nil
}

// Put implements txn.Tx.
func (w *Wrapper) Put(keyspace string, key, value []byte) error {
	return w.do(&Access{Kind: Write, Keyspace: keyspace, Key: key, Value: value}, func() error { return w.tx.Put(w.access.Keyspace, key, value) })
}

// Add implements txn.Tx.
func (w *Wrapper) Add(keyspace string, key []byte, n int64) error {
	return w.do(&Access{Kind: Add, Keyspace: keyspace, Key: key}, func() error { return w.tx.Add(w.access.Keyspace, key, n) })
}

// Delete implements txn.Tx.
func (w *Wrapper) Delete(keyspace string, key []byte) error {
	return w.do(&Access{Kind: Write, Keyspace: keyspace, Key: key}, func() error { return w.tx.Delete(w.access.Keyspace, key) })
}

// Write implements txn.Writer.
func (w *Wrapper) Write(write txn.Write) error {
	return w.do(&Access{Kind: Write, Keyspace: write.Keyspace, Key: write.Key, Value: write.Value}, func() error {
		if tx, ok := w.tx.(txn.Writer); ok {
			write.Keyspace = w.access.Keyspace
			return tx.Write(write)
		}
		return errors.ErrUnsupported
	})
}

// Send implements txn.Sender.
func (w *Wrapper) Send(m txn.Message) error {
	a := Access{Kind: Send, Keyspace: m.Keyspace, Key: m.Key, Function: m.Function, Value: m.Argument}
	return w.do(&a, func() error {
		m.Argument = w.access.Value
		return txn.Send(w.tx, m)
	})
}

// do calls f, which makes the access, between the hooks.
func (w *Wrapper) do(a *Access, f func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.access = *a
	if err := w.hooks.Before(&w.access); err != nil {
		return err
	}
	return w.hooks.After(&w.access, f())
}

// set makes a the current access. The result is valid until the mutex is released.
func (w *Wrapper) set(a Access) *Access {
	w.access = a
	return &w.access
}

// unless returns v, or the zero value if there is an error.
func unless[T any](err error, v T) (zero T) {
	if err != nil {
		return zero
	}
	return v
}
