package fulltx

import (
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

// Wrapper is a Tx that calls hooks around each access to another transaction. It does not embed that transaction, so no
// operation can bypass the hooks. An optional operation that the transaction lacks fails with errors.ErrUnsupported.
//
// NB: Get and GetMany call the hooks directly, because the client tells the reads of a procedure apart by the top
// twelve frames of their stacks, and up to four wrappers lie in between.
type Wrapper struct {
	tx    txn.Tx
	hooks Hooks
	mu    sync.Mutex // is held while tx or hooks run, but not during the body of a scan's loop
}

// Wrap returns a transaction that is safe for concurrent use, even if tx and hooks are not.
func Wrap(tx txn.Tx, hooks Hooks) Wrapper { return Wrapper{tx: tx, hooks: hooks} }

// Mutex returns the lock under which w calls its hooks. It is not a method, because public types embed a Wrapper.
func Mutex(w *Wrapper) *sync.Mutex { return &w.mu }

// UndoLog returns the log of the wrapped transaction, or nil.
func (w *Wrapper) UndoLog() *undolog.Log { return undolog.Of(w.tx) }

// Get implements txn.Tx.
func (w *Wrapper) Get(keyspace string, key []byte) ([]byte, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, err := w.hooks.Before(Access{Kind: Read, Keyspace: keyspace, Key: key})
	if err == nil {
		a.Value, a.Found, err = w.tx.Get(keyspace, key)
		err = w.hooks.After(a, err)
	}
	return unless(err, a.Value), unless(err, a.Found), err
}

// GetMany implements txn.Tx.
func (w *Wrapper) GetMany(keys ...txn.Key) ([][]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a, err := w.hooks.Before(Access{Kind: Read, Batch: true, Keys: keys})
	if err == nil {
		a.Values, err = w.tx.GetMany(keys...)
		err = w.hooks.After(a, err)
	}
	return unless(err, a.Values), err
}

// GetForUpdate implements txn.Tx.
func (w *Wrapper) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	a := Access{Kind: Read, Reserve: true, Keyspace: keyspace, Key: key}
	err := w.do(&a, func() (err error) {
		if a.Reserve {
			a.Value, a.Found, err = w.tx.GetForUpdate(keyspace, key)
		} else {
			a.Value, a.Found, err = w.tx.Get(keyspace, key)
		}
		return err
	})
	return unless(err, a.Value), unless(err, a.Found), err
}

// Expiry implements txn.Writer.
func (w *Wrapper) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	err = w.do(&Access{Kind: Read, Metadata: true, Keyspace: keyspace, Key: key}, func() (err error) {
		if tx, ok := w.tx.(txn.Writer); ok {
			at, err = tx.Expiry(keyspace, key)
			return err
		}
		return errors.ErrUnsupported
	})
	return unless(err, at), err
}

// Scan implements txn.Tx. Each step is an access of its own, so the body of the loop runs between two accesses.
func (w *Wrapper) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, err := w.hooks.Before(Access{Kind: ReadSpan, Keyspace: keyspace, Key: span.Start, End: span.End}); err != nil {
			w.pass(yield, txn.Record{}, err)
			return
		}
		for r, err := range w.tx.Scan(keyspace, span) {
			err = w.hooks.After(Access{Kind: ReadNext, Keyspace: keyspace, Key: r.Key, Value: r.Value, Found: err == nil}, err)
			if !w.pass(yield, unless(err, r), err) {
				return
			}
			if _, err := w.hooks.Before(Access{Kind: ReadNext, Keyspace: keyspace}); err != nil {
				w.pass(yield, txn.Record{}, err)
				return
			}
		}
		if err := w.hooks.After(Access{Kind: ReadNext, Keyspace: keyspace}, nil); err != nil {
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
	return w.do(&Access{Kind: Write, Keyspace: keyspace, Key: key, Value: value}, func() error { return w.tx.Put(keyspace, key, value) })
}

// Add implements txn.Tx.
func (w *Wrapper) Add(keyspace string, key []byte, n int64) error {
	return w.do(&Access{Kind: Add, Keyspace: keyspace, Key: key}, func() error { return w.tx.Add(keyspace, key, n) })
}

// Delete implements txn.Tx.
func (w *Wrapper) Delete(keyspace string, key []byte) error {
	return w.do(&Access{Kind: Write, Keyspace: keyspace, Key: key}, func() error { return w.tx.Delete(keyspace, key) })
}

// Write implements txn.Writer.
func (w *Wrapper) Write(write txn.Write) error {
	return w.do(&Access{Kind: Write, Keyspace: write.Keyspace, Key: write.Key, Value: write.Value}, func() error {
		if tx, ok := w.tx.(txn.Writer); ok {
			return tx.Write(write)
		}
		return errors.ErrUnsupported
	})
}

// Send implements txn.Sender.
func (w *Wrapper) Send(m txn.Message) error {
	a := Access{Kind: Send, Keyspace: m.Keyspace, Key: m.Key, Function: m.Function, Value: m.Argument}
	return w.do(&a, func() error {
		m.Argument = a.Value
		return txn.Send(w.tx, m)
	})
}

// do calls f between the hooks. f makes the access, and stores in a what it has read.
func (w *Wrapper) do(a *Access, f func() error) (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if *a, err = w.hooks.Before(*a); err != nil {
		return err
	}
	err = f()
	return w.hooks.After(*a, err)
}

// unless returns v, or the zero value if there is an error.
func unless[T any](err error, v T) (zero T) {
	if err != nil {
		return zero
	}
	return v
}
