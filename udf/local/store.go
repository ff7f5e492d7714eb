package local

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
	"github.com/locuskv/locus/udf/internal/shape"
)

// batchBytes is the approximate size of a batch: the record that reaches it is the last one.
const batchBytes = 64 << 10

// Record is a key and its value.
type Record struct{ Key, Value []byte }

// row is a record with its expiry; 0: it never expires.
type row struct {
	key, value []byte
	expires    hlc.Timestamp
}

// Write is the final change that a call made to a key.
type Write struct {
	Key, Value []byte
	Deleted    bool
	TTL        time.Duration // 0: the record never expires
	Keyspace   string        // set only by procedures
}

// Message is a call that a function has sent to another key:
//
//	Keyspace string
//	Key      []byte
//	Function string
//	Codec    udf.Codec
//	Argument []byte
type Message = shape.Message

// table is a list of records in key order, with unique keys.
type table []row

// newTable leaves out what has expired.
func newTable(o Options) (table, error) {
	sorted := slices.Clone(o.Records)
	slices.SortStableFunc(sorted, func(a, b Record) int { return bytes.Compare(a.Key, b.Key) })
	t := make(table, 0, len(sorted))
	for i, r := range sorted {
		if err := check(r.Key, r.Value); err != nil {
			return nil, err
		}
		if i+1 < len(sorted) && bytes.Equal(r.Key, sorted[i+1].Key) {
			continue
		}
		at, expires := o.Expires[string(r.Key)]
		switch {
		case !expires:
			t = append(t, row{key: r.Key, value: r.Value})
		case at.After(o.Now):
			t = append(t, row{r.Key, r.Value, timestamp(at)})
		}
	}
	return t, nil
}

func timestamp(at time.Time) hlc.Timestamp { return hlc.Timestamp(at.UnixMilli()) << 16 }

// check refuses a record that no store accepts, with the error that a client of a cluster would get.
func check(key, value []byte) error {
	err := keys.Layout{}.CheckUserKey(key)
	if err == nil {
		err = keys.CheckValue(value)
	}
	return clientError(err)
}

// clientError converts an error into the form in which a client of a cluster gets it.
func clientError(err error) error { return api.FromProto(api.ToProto(err)) }

// find returns the position of a key, or the position to insert it at.
func (t table) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(t, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

// batch packs records from position at on, until the batch is full or end is reached. next is the position of the
// first record that is not in the batch.
func (t table) batch(at, end int, written hlc.Timestamp) (batch []byte, next int) {
	for ; at < end && len(batch) < batchBytes; at++ {
		batch = packed.Append(batch, t[at].key, t[at].value, written, t[at].expires)
	}
	return batch, at
}

func (t table) bounds(s udf.Span) (from, to int) {
	from, _ = t.find(s.Start)
	to = len(t)
	if len(s.End) > 0 {
		to, _ = t.find(s.End)
	}
	return from, max(from, to)
}

// tx is the transaction of one call. Its methods take global keys, as a node's store does. Its records have user
// keys.
type tx struct {
	layout  keys.Layout
	records table
	writes  map[string]Write
	sent    []Message
	size    keys.WriteSet
	now     hlc.Timestamp
}

var _ host.Store = (*tx)(nil)

// Send implements host.Post: it notes the call.
func (t *tx) Send(_ host.Store, keyspace string, key []byte, function string, codec udf.Codec, argument []byte) error {
	if err := keys.CheckName(keyspace); err != nil {
		return &api.InvalidArgumentError{Reason: "a call was sent to an invalid keyspace: " + err.Error()}
	}
	if err := (keys.Layout{}).CheckUserKey(key); err != nil {
		return err
	}
	t.sent = append(t.sent, Message{Keyspace: keyspace, Key: bytes.Clone(key), Function: function, Codec: codec, Argument: bytes.Clone(argument)})
	return nil
}

func (t *tx) Timestamp() hlc.Timestamp { return t.now }
func (t *tx) CallID() [24]byte         { return [24]byte{} }

func (t *tx) Get(key []byte) (value []byte, found bool, err error) {
	user, err := t.layout.Decode(key)
	if err != nil {
		return nil, false, err
	}
	i, found := t.records.find(user)
	if !found {
		return nil, false, nil
	}
	return bytes.Clone(t.records[i].value), true, nil
}

func (t *tx) Put(key, value []byte, ttlMillis int64) error {
	user, err := t.layout.Decode(key)
	if err != nil {
		return err
	}
	if err := t.size.Admit(key, value); err != nil {
		return err
	}
	ttl := time.Duration(ttlMillis) * time.Millisecond
	r := row{key: bytes.Clone(user), value: append([]byte{}, value...)}
	if ttl > 0 {
		r.expires = t.now.Add(ttl)
	}
	i, found := t.records.find(user)
	if found {
		t.records[i] = r
	} else {
		t.records = slices.Insert(t.records, i, r)
	}
	t.writes[string(user)] = Write{Key: r.key, Value: r.value, TTL: ttl}
	return nil
}

// Rewrite keeps the expiry of the record.
func (t *tx) Rewrite(key, value []byte) error {
	user, err := t.layout.Decode(key)
	if err != nil {
		return err
	}
	left := int64(0)
	if i, found := t.records.find(user); found && t.records[i].expires != 0 {
		left = max(1, t.records[i].expires.Sub(t.now).Milliseconds())
	}
	return t.Put(key, value, left)
}

func (t *tx) Delete(key []byte) error {
	user, err := t.layout.Decode(key)
	if err != nil {
		return err
	}
	if err := t.size.Admit(key, nil); err != nil {
		return err
	}
	if i, found := t.records.find(user); found {
		t.records = slices.Delete(t.records, i, i+1)
	}
	t.writes[string(user)] = Write{Key: bytes.Clone(user), Deleted: true}
	return nil
}

func (t *tx) Scan(span keys.Span, strip int, f func(batch []byte) bool) error {
	user := udf.Span{Start: span.Start[strip:], End: span.End[strip:]} // at the end of the keyspace, End is empty
	for at, end := t.records.bounds(user); at < end; {
		var batch []byte
		batch, at = t.records.batch(at, end, t.now-1<<16)
		if !f(batch) {
			return nil
		}
	}
	return nil
}

// list returns the writes in key order.
func (t *tx) list() []Write {
	out := slices.AppendSeq([]Write{}, maps.Values(t.writes))
	slices.SortFunc(out, func(a, b Write) int { return cmp.Compare(string(a.Key), string(b.Key)) })
	return out
}
