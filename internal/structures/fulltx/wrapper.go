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
// Wrappers around wrappers form a chain. An access is described once, takes one lock, and passes all hooks of the chain,
// so each further wrapper costs only the calls of its hooks.
//
// NB: the reads call the hooks without do, because the client tells the reads of a procedure apart by the top twelve
// frames of their stacks.
type Wrapper struct {
	*chain
	hooks Hooks
	inner *Wrapper // the next one on the way to the transaction, or nil
}

// chain is the state that the wrappers around one transaction share.
type chain struct {
	tx     txn.Tx
	mu     sync.Mutex // is held while tx or hooks run, but not during the body of a scan's loop
	access Access     // the current one, which is here to save an allocation
}

// Wrap returns a transaction that is safe for concurrent use, even if tx and hooks are not.
func Wrap(tx txn.Tx, hooks Hooks) Wrapper {
	if inner, ok := tx.(*Wrapper); ok {
		return Extend(inner, hooks)
	}
	return Wrapper{chain: &chain{tx: tx}, hooks: hooks}
}

// Wrapped is a transaction that embeds a Wrapper.
type Wrapped interface {
	Tx
	self() *Wrapper
}

func (w *Wrapper) self() *Wrapper { return w }

// Extend is Wrap for a transaction that overrides no method of its Wrapper, and whose chain can therefore be extended.
func Extend(tx Wrapped, hooks Hooks) Wrapper {
	inner := tx.self()
	return Wrapper{chain: inner.chain, hooks: hooks, inner: inner}
}

// Mutex returns the lock under which w calls its hooks. It is not a method, because public types embed a Wrapper.
func Mutex(w *Wrapper) *sync.Mutex { return &w.mu }

// Find returns the outermost transaction that implements T, among tx and the transaction of each chain within it. T must
// only describe the transaction, because its methods bypass the hooks.
func Find[T any](tx txn.Tx) (T, bool) {
	found, ok := tx.(T)
	if w, wraps := tx.(Wrapped); wraps && !ok {
		return Find[T](w.self().tx)
	}
	return found, ok
}

// Get implements txn.Tx.
func (w *Wrapper) Get(keyspace string, key []byte) ([]byte, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Keyspace: keyspace, Key: key})
	err := w.before(a)
	if err == nil {
		a.Value, a.Found, err = w.tx.Get(a.Keyspace, key)
		err = w.after(a, err)
	}
	return unless(err, a.Value), unless(err, a.Found), err
}

// GetMany implements txn.Tx.
func (w *Wrapper) GetMany(keys ...txn.Key) ([][]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Batch: true, Keys: keys})
	err := w.before(a)
	if err == nil {
		a.Values, err = w.tx.GetMany(a.Keys...)
		err = w.after(a, err)
	}
	return unless(err, a.Values), err
}

// GetForUpdate implements txn.Tx.
func (w *Wrapper) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Reserve: true, Keyspace: keyspace, Key: key})
	err := w.before(a)
	if err == nil {
		if a.Reserve {
			a.Value, a.Found, err = w.tx.GetForUpdate(a.Keyspace, key)
		} else {
			a.Value, a.Found, err = w.tx.Get(a.Keyspace, key)
		}
		err = w.after(a, err)
	}
	return unless(err, a.Value), unless(err, a.Found), err
}

// Expiry implements txn.Writer.
func (w *Wrapper) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.set(Access{Kind: Read, Metadata: true, Keyspace: keyspace, Key: key})
	if err = w.before(a); err == nil {
		err = errors.ErrUnsupported
		if tx, ok := w.tx.(txn.Writer); ok {
			at, err = tx.Expiry(a.Keyspace, key)
		}
		err = w.after(a, err)
	}
	return unless(err, at), err
}

// Scan implements txn.Tx. Each step is an access of its own, so the body of the loop runs between two accesses.
func (w *Wrapper) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		a := w.set(Access{Kind: ReadSpan, Keyspace: keyspace, Key: span.Start, End: span.End})
		if err := w.before(a); err != nil {
			w.pass(yield, txn.Record{}, err)
			return
		}

		keyspace := a.Keyspace // a hook may have replaced it
		for r, err := range w.tx.Scan(keyspace, span) {
			a := w.set(Access{Kind: ReadNext, Keyspace: keyspace, Key: r.Key, Value: r.Value, Found: err == nil})
			err = w.after(a, err)
			if !w.pass(yield, unless(err, r), err) {
				return
			}
			if err := w.before(w.set(Access{Kind: ReadNext, Keyspace: keyspace})); err != nil {
				w.pass(yield, txn.Record{}, err)
				return
			}
		}
		if err := w.after(w.set(Access{Kind: ReadNext, Keyspace: keyspace}), nil); err != nil {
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
	a := Access{Kind: Write, Keyspace: keyspace, Key: key, Value: value}
	return w.do(&a, func() error { return w.tx.Put(w.access.Keyspace, key, value) })
}

// Add implements txn.Tx.
func (w *Wrapper) Add(keyspace string, key []byte, n int64) error {
	a := Access{Kind: Add, Keyspace: keyspace, Key: key}
	return w.do(&a, func() error { return w.tx.Add(w.access.Keyspace, key, n) })
}

// Delete implements txn.Tx.
func (w *Wrapper) Delete(keyspace string, key []byte) error {
	a := Access{Kind: Write, Keyspace: keyspace, Key: key}
	return w.do(&a, func() error { return w.tx.Delete(w.access.Keyspace, key) })
}

// Write implements txn.Writer.
func (w *Wrapper) Write(write txn.Write) error {
	a := Access{Kind: Write, Keyspace: write.Keyspace, Key: write.Key, Value: write.Value}
	return w.do(&a, func() error {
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
	if err := w.before(&w.access); err != nil {
		return err
	}
	return w.after(&w.access, f())
}

// before calls Before of the hooks from the outside in. If one of them refuses the access, those that have admitted it
// see the refusal as the transaction's error.
func (w *Wrapper) before(a *Access) error {
	err := w.hooks.Before(a)
	if err != nil || w.inner == nil {
		return err
	}
	if err = w.inner.before(a); err == nil {
		return nil
	}
	if a.Kind == ReadSpan {
		*a = Access{Kind: ReadNext, Keyspace: a.Keyspace}
	}
	return w.hooks.After(a, err)
}

// after calls After of the hooks from the inside out.
func (w *Wrapper) after(a *Access, err error) error {
	if w.inner != nil {
		err = w.inner.after(a, err)
	}
	return w.hooks.After(a, err)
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
