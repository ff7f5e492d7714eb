// Package guesttest runs the functions that a guest registers inside the process of a test, without WebAssembly and
// without a node. It tests the logic of a function. It does not enforce the sandbox: limits and capabilities are not
// checked, and a function sees all records, not only those of its group or its keys.
//
//	func TestCounter(t *testing.T) {
//		h := guesttest.New(map[string]string{"visits": "41"})
//		got, err := h.Call("counter", "visits", `1`) // 42
//	}
package guesttest

import (
	"encoding/binary"
	"errors"
	"maps"
	"time"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/colbatch"
	"github.com/locuskv/locus/udf/internal/memstore"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Host holds records and runs the functions that this program has registered with package guest or bare.
type Host struct {
	store *memstore.Store
	// Info is what Call of a Reader or Tx returns. Host.Call sets its keys and, if the ID is zero, gives each call one of its
	// own. Set the ID to draw the same random numbers again, and Caller to call procedures as a user.
	Info  shape.Info
	calls uint64
	sent  []Message
	// keyspaces has the records of procedures.
	keyspaces memstore.Keyspaces
	ttl       map[memstore.ID]time.Duration
	protected map[string]bool
	tokens    uint64 // the latest token of a delivery or a lock
}

// New returns a host with the given records.
func New(records map[string]string) *Host {
	return &Host{
		store: memstore.New(records), keyspaces: memstore.Keyspaces{}, protected: make(map[string]bool),
		Info: shape.Info{Timestamp: shape.Timestamp(time.Now().UnixMilli()) << 16},
	}
}

// Get returns the current value of a key.
func (h *Host) Get(key string) (value string, found bool) {
	value, found = h.store.Data[key]
	return value, found
}

// Keyspace returns the records that procedures see in a keyspace. Fill the map before a call, and inspect it afterwards.
// Procedures do not see the records that were passed to New.
func (h *Host) Keyspace(name string) map[string]string { return h.keyspaces.Of(name) }

// TTL returns the time to live with which a function has written a key; 0 if it never expires. Records don't expire here.
func (h *Host) TTL(key string) time.Duration { return h.store.TTL[key] }

// KeyspaceTTL is TTL for a record that a procedure has written.
func (h *Host) KeyspaceTTL(keyspace, key string) time.Duration {
	return h.ttl[memstore.ID{Keyspace: keyspace, Key: key}]
}

// Transact runs f as a transaction on the keyspaces of procedures, for example to fill a table or to read it. Its writes
// take effect only if it returns no error.
func (h *Host) Transact(f func(txn.Tx) error) error {
	tx := h.keyspaces.Begin()
	tx.Now, tx.Protected = h.Info.Timestamp.Time(), h.protected
	maps.Copy(tx.TTL, h.ttl)
	err := f(tx)
	if err == nil {
		err = tx.Commit()
	}
	if err == nil {
		h.ttl, h.sent = tx.TTL, append(h.sent, tx.Sent...)
	}
	return err
}

// Message is a call that a function has sent to another key:
//
//	Keyspace string
//	Key      []byte
//	Function string
//	Codec    Codec
//	Argument []byte
//	Delay    time.Duration // of a later call
type Message = shape.Message

// Sent returns the calls that functions have sent to other keys, in order. They are not run: pass them to Call.
func (h *Host) Sent() []Message { return h.sent }

// Call runs a function on a key, or a procedure or view with that home key. arg and result are encoded in the function's
// codec. The writes take effect only if the function returns no error.
func (h *Host) Call(name, key, arg string) (result string, err error) {
	return h.call(name, []byte(key), nil, arg)
}

// CallKeys is Call on several keys, as with Keyspace.Keys of the client: the function finds them in its Info.
func (h *Host) CallKeys(name string, keys []string, arg string) (result string, err error) {
	if len(keys) == 0 {
		return "", errors.New("the call has no keys")
	}
	all := make([][]byte, len(keys))
	for i, key := range keys {
		all[i] = []byte(key)
	}
	return h.call(name, []byte(keys[0]), all, arg)
}

func (h *Host) call(name string, key []byte, keys [][]byte, arg string) (result string, err error) {
	c := &call{Store: h.store.Clone(), info: h.Info}
	c.info.Key, c.info.Keys = key, keys
	h.calls++
	if c.info.ID == (shape.CallID{}) {
		binary.BigEndian.PutUint64(c.info.ID[:], h.calls)
	}
	var b []byte
	err = h.Transact(func(tx txn.Tx) (err error) {
		c.tx = tx
		b, err = bare.Invoke(name, c, []byte(arg))
		return err
	})
	if err != nil {
		return "", err
	}
	h.store = c.Store
	h.sent = append(h.sent, c.Sent...)
	c.Sent = nil
	return string(b), nil
}

// Run runs a range function over all records, divided into the given number of ranges.
func (h *Host) Run(name, arg string, ranges int) (result string, err error) {
	total, err := bare.Begin(name, []byte(arg))
	if err != nil {
		return "", err
	}
	small := h.store.Clone()
	small.BatchBytes = 1 // one record per batch, so that any number of ranges is possible
	schema := colbatch.NewSchema(bare.Columns(name), shape.Access{})
	batches := small.Batches(shape.Span{})
	for i := range max(1, ranges) {
		part, err := bare.Begin(name, []byte(arg))
		if err != nil {
			return "", err
		}
		lo, hi := len(batches)*i/max(1, ranges), len(batches)*(i+1)/max(1, ranges)
		for _, b := range batches[lo:hi] {
			if err := schema.Batch(nil, b, part.Add); err != nil {
				return "", err
			}
		}
		encoded, err := part.Encode()
		if err != nil {
			return "", err
		}
		if err := total.Merge(encoded); err != nil {
			return "", err
		}
	}
	b, err := total.Result()
	return string(b), err
}

// Map runs a map function over all records and returns the outputs, in the order of the records' keys.
func (h *Host) Map(name, arg string) (outputs []string, err error) {
	f, err := bare.BeginMap(name, []byte(arg))
	if err != nil {
		return nil, err
	}
	small := h.store.Clone()
	small.BatchBytes = 1 // one record per batch: the outputs must not depend on how records are batched
	schema := colbatch.NewSchema(bare.Columns(name), shape.Access{})
	emit := func(o []byte) { outputs = append(outputs, string(o)) }
	for _, b := range small.Batches(shape.Span{}) {
		if err := schema.Batch(nil, b, func(input []byte) error { return f(input, emit) }); err != nil {
			return nil, err
		}
	}
	return outputs, nil
}

// call is the bare.Host of one call.
type call struct {
	*memstore.Store
	info shape.Info
	tx   txn.Tx
}

func (c *call) Transaction() txn.Tx { return c.tx }

func (c *call) Info() shape.Info { return c.info }

func (c *call) OpenScan(span shape.Span) (bare.Cursor, error) {
	return &cursor{store: c.Store, span: span}, c.Err
}

// cursor returns the batches of the records that exist at the first call of Next.
type cursor struct {
	store   *memstore.Store
	span    shape.Span
	started bool
	batches [][]byte
}

func (c *cursor) Next() (batch []byte, err error) {
	if !c.started {
		c.started, c.batches = true, c.store.Batches(c.span)
	}
	if len(c.batches) > 0 {
		batch, c.batches = c.batches[0], c.batches[1:]
	}
	return batch, nil
}

func (c *cursor) Close() {}
