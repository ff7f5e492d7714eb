package memstore

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Keyspaces holds records by keyspace and key. A keyspace that it lacks is empty.
type Keyspaces map[string]map[string]string

// Of returns the records of a keyspace, which the caller may change.
func (k Keyspaces) Of(keyspace string) map[string]string {
	if k[keyspace] == nil {
		k[keyspace] = make(map[string]string)
	}
	return k[keyspace]
}

// Txn is the transaction of a procedure.
type Txn struct {
	data Keyspaces
	// Writes has the last write by keyspace and key. The value of a delete is nil.
	Writes map[string]map[string][]byte
	// Sent has the messages, in order.
	Sent []shape.Message
	// TTL has the time from Now until a record expires. The caller may fill in that of existing records.
	TTL map[ID]time.Duration
	Now time.Time
	// Protected has the keyspaces that accept only the writes of tables.
	Protected map[string]bool
	failed    error
	undo      undolog.Log
}

// ID identifies a record.
type ID struct{ Keyspace, Key string }

// Begin returns a transaction that changes k only when it commits.
func (k Keyspaces) Begin() *Txn {
	return &Txn{data: k, Writes: make(map[string]map[string][]byte), TTL: make(map[ID]time.Duration), Now: time.Now()}
}

// Next returns a transaction that begins a while after t has committed. It deletes the records that have expired by then.
func (t *Txn) Next(after time.Duration) *Txn {
	next := t.data.Begin()
	next.Now = t.Now.Add(after)
	for id, ttl := range t.TTL {
		if ttl > after {
			next.TTL[id] = ttl - after
		} else {
			delete(t.data[id.Keyspace], id.Key)
		}
	}
	return next
}

// UndoLog lets the scans of tables ignore the writes of their loops.
func (t *Txn) UndoLog() *undolog.Log { return &t.undo }

// Commit applies the writes, unless an operation has failed.
func (t *Txn) Commit() error {
	if t.failed != nil {
		return t.failed
	}
	for keyspace, writes := range t.Writes {
		apply(t.data.Of(keyspace), writes)
	}
	return nil
}

func apply(records map[string]string, writes map[string][]byte) {
	for key, value := range writes {
		if value == nil {
			delete(records, key)
		} else {
			records[key] = string(value)
		}
	}
}

// Get returns a value.
func (t *Txn) Get(keyspace string, key []byte) ([]byte, bool, error) {
	if value, ok := t.Writes[keyspace][string(key)]; ok {
		return slices.Clone(value), value != nil, nil
	}
	if value, ok := t.data[keyspace][string(key)]; ok {
		return []byte(value), true, nil
	}
	return nil, false, nil
}

// GetForUpdate is Get, because there are no concurrent transactions.
func (t *Txn) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return t.Get(keyspace, key)
}

// GetMany returns the values of keys, with nil for those that do not exist.
func (t *Txn) GetMany(keys ...txn.Key) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for i, k := range keys {
		values[i], _, _ = t.Get(k.Keyspace, k.Key)
	}
	return values, nil
}

// Scan yields the records that a span has when the loop begins.
func (t *Txn) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		outside := func(key, _ string) bool {
			return key < string(span.Start) || len(span.End) > 0 && key >= string(span.End)
		}
		records := make(map[string]string)
		for key, value := range t.data[keyspace] {
			if !outside(key, value) {
				records[key] = value
			}
		}
		apply(records, t.Writes[keyspace])
		maps.DeleteFunc(records, outside)
		keys := slices.Sorted(maps.Keys(records))
		if span.Reverse {
			slices.Reverse(keys)
		}
		for i, key := range keys {
			if !yield(txn.Record{Key: []byte(key), Value: []byte(records[key])}, nil) || i+1 == span.Limit {
				return
			}
		}
	}
}

// Put writes a value.
func (t *Txn) Put(keyspace string, key, value []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Value: value})
}

// Delete removes a key.
func (t *Txn) Delete(keyspace string, key []byte) error {
	return t.Write(txn.Write{Keyspace: keyspace, Key: key, Delete: true})
}

// Write is Put or Delete with options.
func (t *Txn) Write(w txn.Write) error {
	if w.TTL != 0 && (w.TTL < time.Millisecond || !w.Expires.IsZero()) {
		return t.fail("the TTL of key %s must be at least 1ms, and cannot be combined with an expiry time", shape.QuotedKey(w.Key))
	}
	if !w.Expires.IsZero() {
		w.TTL = w.Expires.Sub(t.Now)
		w.Delete = w.Delete || w.TTL <= 0
	}
	id := ID{w.Keyspace, string(w.Key)}
	delete(t.TTL, id)
	if w.Delete {
		return t.write(id, nil, w.ByTable)
	}
	if w.TTL > 0 {
		t.TTL[id] = w.TTL
	}
	return t.write(id, append([]byte{}, w.Value...), w.ByTable)
}

// Expiry returns when a record expires, or the zero time.
func (t *Txn) Expiry(keyspace string, key []byte) (at time.Time, err error) {
	if ttl, ok := t.TTL[ID{keyspace, string(key)}]; ok {
		at = t.Now.Add(ttl).Truncate(time.Millisecond)
	}
	return at, nil
}

// Send notes a message.
func (t *Txn) Send(m txn.Message) error {
	codec := shape.CodecJSON
	if m.Raw {
		codec = shape.CodecRaw
	}
	t.Sent = append(t.Sent, shape.Message{
		Keyspace: m.Keyspace, Key: slices.Clone(m.Key), Function: m.Function, Codec: codec,
		Argument: slices.Clone(m.Argument), Delay: m.Delay, Task: string(m.Task), Cancel: m.Cancel,
	})
	return nil
}

// Add adds to a decimal integer. Unlike a cluster, it reports an unsuitable value at once instead of at the commit.
func (t *Txn) Add(keyspace string, key []byte, n int64) (err error) {
	var old int64
	if value, found, _ := t.Get(keyspace, key); found {
		if old, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return t.fail("cannot add to key %s: its value is not a 64-bit decimal integer", shape.QuotedKey(key))
		}
	}
	if (old+n > old) != (n > 0) {
		return t.fail("cannot add to key %s: the sum of %d and %d overflows 64 bits", shape.QuotedKey(key), old, n)
	}
	return t.write(ID{keyspace, string(key)}, strconv.AppendInt(nil, old+n, 10), false)
}

func (t *Txn) write(id ID, value []byte, byTable bool) error {
	if t.Protected[id.Keyspace] && !byTable {
		return t.fail("keyspace %q is protected: write to it through its table, which maintains the indexes", id.Keyspace)
	}
	if t.Writes[id.Keyspace] == nil {
		t.Writes[id.Keyspace] = make(map[string][]byte)
	}
	t.Writes[id.Keyspace][id.Key] = value
	return nil
}

func (t *Txn) fail(format string, args ...any) error {
	if t.failed == nil {
		t.failed = fmt.Errorf(format, args...)
	}
	return t.failed
}
