package bare

import (
	"iter"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Host is the interface of a call to the node that runs it. An error ends the call.
type Host interface {
	Get(key []byte) (value []byte, found bool, err error)
	// GetMany returns the values of the keys, in the same order. The value of a key that does not exist is nil.
	GetMany(keys [][]byte) (values [][]byte, err error)
	// OpenScan begins a scan. The cursor returns its packed batches, and an empty one at the end.
	OpenScan(span shape.Span) (Cursor, error)
	Put(key, value []byte, ttl time.Duration) error
	Delete(key []byte) error
	Info() shape.Info
}

// Cursor is an open scan.
type Cursor interface {
	// Next returns a batch that is valid until the following Next or Close.
	Next() (batch []byte, err error)
	Close()
}

// Tx is the udf.Reader and udf.Tx of one call. After the first error of the host, every later use returns that error.
type Tx struct {
	host   Host
	failed error
	rand   *rand.Rand
}

var _ shape.Tx = (*Tx)(nil)

// errEnded is the error of a transaction that is used after its call, by a goroutine that the function has left. In a later
// call of the same instance, its writes would otherwise be those of that call.
var errEnded = &shape.Error{Message: "a function used its reader or transaction after the call had ended"}

// end ends the transaction, and returns the error of the host that it had.
func (t *Tx) end() error {
	failed := t.failed
	t.failed = errEnded
	return failed
}

// Call describes the call.
func (t *Tx) Call() shape.Info { return t.host.Info() }

// Rand returns a random source that callers cannot predict. A retried call draws the same numbers.
func (t *Tx) Rand() *rand.Rand {
	if t.rand == nil {
		t.rand = rand.New(rand.NewChaCha8(seedOf(t.host)))
	}
	return t.rand
}

// Get returns a key's value, and whether it exists.
func (t *Tx) Get(key []byte) ([]byte, bool, error) {
	if t.failed != nil {
		return nil, false, t.failed
	}
	value, found, err := t.host.Get(key)
	t.failed = err
	return value, found, err
}

// GetMany returns the values of the keys, in the same order. The value of a key that does not exist is nil.
func (t *Tx) GetMany(keys [][]byte) ([][]byte, error) {
	if t.failed != nil {
		return nil, t.failed
	}
	values, err := t.host.GetMany(keys)
	t.failed = err
	return values, err
}

// Put writes a value.
func (t *Tx) Put(key, value []byte) error { return t.PutTTL(key, value, 0) }

// PutTTL writes a value that expires ttl after the call's timestamp. With 0 it never expires.
func (t *Tx) PutTTL(key, value []byte, ttl time.Duration) error {
	if t.failed == nil {
		t.failed = t.host.Put(key, value, ttl)
	}
	return t.failed
}

// Delete removes a key.
func (t *Tx) Delete(key []byte) error {
	if t.failed == nil {
		t.failed = t.host.Delete(key)
	}
	return t.failed
}

// Send sends a call to a key of a keyspace, in whatever range. It takes effect if the sending call does.
func (t *Tx) Send(keyspace string, key []byte, function string, codec shape.Codec, argument []byte) error {
	if t.failed != nil {
		return t.failed
	}
	s, ok := t.host.(shape.Sender)
	if !ok {
		return errNoSender
	}
	t.failed = s.Send(keyspace, key, function, codec, argument)
	return t.failed
}

var errNoSender = &shape.Error{Message: "this host can't send calls to other keys"}

// Scan yields the records of a span in batches.
func (t *Tx) Scan(span shape.Span) iter.Seq2[shape.Batch, error] {
	return func(yield func(shape.Batch, error) bool) {
		if t.failed != nil {
			yield(nil, t.failed)
			return
		}
		c, err := t.host.OpenScan(span)
		t.failed = err
		if err != nil {
			yield(nil, err)
			return
		}
		defer c.Close()
		for {
			b, err := c.Next()
			t.failed = err
			if err != nil {
				yield(nil, err)
				return
			}
			if len(b) == 0 || !yield(Batch(b), nil) {
				return
			}
		}
	}
}
