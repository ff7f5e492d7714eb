package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// WriteOption is an option of writes: TTL, ExpiresAt, IfAbsent, IfValue, IfTimestamp or WithRequestID. A write has at
// most one condition.
type WriteOption interface{ applyWrite(*writeOptions) }

type writeOptions struct {
	ttl        time.Duration
	expires    time.Time
	condition  *locuspb.Condition // its key is set by put
	conditions int                // how many were given
	id         *RequestID
}

type writeOptionFunc func(*writeOptions)

func (f writeOptionFunc) applyWrite(o *writeOptions) { f(o) }

// TTL sets the record's time to live: it expires d after the write's timestamp, and from then on does not exist.
// TTL(0) sets none: the record stays until it is written again, as without the option. A negative d, or one below a
// millisecond, is an *InvalidArgumentError.
func TTL(d time.Duration) WriteOption {
	return writeOptionFunc(func(o *writeOptions) { o.ttl = d })
}

// ExpiresAt lets the record expire at a time of the cluster's clock, cut to whole milliseconds. If that time has passed, the
// write deletes the key. The zero time sets no expiry, and neither does that of Timestamp 0: ExpiresAt(item.Expires.Time())
// keeps the expiry of every item.
//
// It takes precedence over TTL. A node of the first release knows only times to live: it takes that of TTL if it is given
// too, and otherwise the time that is left until t on this machine's clock.
func ExpiresAt(t time.Time) WriteOption {
	switch last := hlc.Max.Time(); {
	case t.Equal(Timestamp(0).Time()):
		t = time.Time{}
	case t.After(last), t.Unix() > last.Unix(): // After overflows for the largest Unix times
		t = last
	case !t.IsZero() && t.Before(time.UnixMilli(1)):
		t = time.UnixMilli(1)
	}
	return writeOptionFunc(func(o *writeOptions) { o.expires = t })
}

// IfAbsent writes only if the key does not exist. Otherwise the write fails with *ConditionError.
func IfAbsent() WriteOption {
	return condition(&locuspb.Condition{Kind: locuspb.Condition_ABSENT})
}

// IfValue writes only if the key exists and has the value v. Otherwise the write fails with *ConditionError. A nil v
// stands for an empty value, not for a missing key; for that there is IfAbsent.
func IfValue(v []byte) WriteOption {
	return condition(&locuspb.Condition{Kind: locuspb.Condition_VALUE, Value: bytes.Clone(v)})
}

// IfTimestamp writes only if the key's record was written at t, as Item.Timestamp says. Otherwise the write fails
// with *ConditionError. No record has the timestamp 0, so IfTimestamp(0) is an *InvalidArgumentError; for a key that
// must not exist there is IfAbsent.
//
// t may also be the timestamp that a put, batch or transaction returned, or that of ConditionError.Current. Each names
// one version of the key. The timestamp of a function call does not.
func IfTimestamp(t Timestamp) WriteOption {
	return condition(&locuspb.Condition{Kind: locuspb.Condition_TIMESTAMP, Timestamp: uint64(t)})
}

func condition(c *locuspb.Condition) WriteOption {
	return writeOptionFunc(func(o *writeOptions) {
		o.condition = c
		o.conditions++
	})
}

// RequestID is a permanent name for one write or function call, which makes it safe to repeat after the process has
// crashed. Make it with DB.NewRequestID, store it, and then issue the command with the option WithRequestID. If the
// same command is issued again with the same id, by any process, it changes nothing and returns the first result.
// This holds for the session window, 1 h by default, from the moment at which the id was made. After that the command
// fails with ErrSessionExpired.
//
// An id has to come from NewRequestID, because it contains the time at which the window begins. Without that time a
// cluster could not distinguish a new id from one that it has already deleted, and might apply a command twice.
//
// Each command needs an id of its own. A different command with a used id may do nothing and return the result of the
// first.
//
// A range keeps the results of about 11,900 ids at a time, fewer if functions return large results, each for the
// session window. When this space is full, further commands with an id wait until there is room or their time is up;
// commands without an id are not affected. WithIdempotencyKey has no such limit.
type RequestID struct {
	session      clientcore.SessionID
	firstAttempt hlc.Timestamp
}

// NewRequestID makes an id for a command that is still to be issued.
func (db *DB) NewRequestID(ctx context.Context) (RequestID, error) {
	for {
		if id, ok := db.driver.NewIdentity(); ok {
			return RequestID{id.Session, id.FirstAttempt}, nil
		}
		if _, err := db.Now(ctx); err != nil {
			return RequestID{}, err
		}
	}
}

// String formats the id as 48 hexadecimal digits, which ParseRequestID reads.
func (r RequestID) String() string {
	return fmt.Sprintf("%x%016x", r.session[:], uint64(r.firstAttempt))
}

// ParseRequestID reads an id that String has formatted.
func ParseRequestID(s string) (RequestID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != 24 {
		return RequestID{}, &InvalidArgumentError{Reason: "a request id must have 48 hexadecimal digits"}
	}
	r := RequestID{clientcore.SessionID(b[:16]), hlc.Timestamp(binary.BigEndian.Uint64(b[16:]))}
	if r.firstAttempt == 0 {
		return RequestID{}, &InvalidArgumentError{Reason: "the request id has no timestamp"}
	}
	return r, nil
}

// MarshalText returns the text of String, so that encoding/json and similar packages keep the id. The zero value has no
// text.
func (r RequestID) MarshalText() ([]byte, error) {
	if r == (RequestID{}) {
		return nil, nil
	}
	return []byte(r.String()), nil
}

// UnmarshalText reads what MarshalText returns.
func (r *RequestID) UnmarshalText(text []byte) (err error) {
	*r = (RequestID{})
	if len(text) > 0 {
		*r, err = ParseRequestID(string(text))
	}
	return err
}

// check returns an error for the zero value. It contains no time, and all callers that forget to make an id would
// share it.
func (r *RequestID) check() error {
	if r != nil && (r.firstAttempt == 0 || r.session == clientcore.SessionID{}) {
		return &InvalidArgumentError{Reason: "the request id is empty: create one with DB.NewRequestID"}
	}
	return nil
}

func (r *RequestID) identity() *clientcore.Identity {
	if r == nil {
		return nil
	}
	return &clientcore.Identity{Session: r.session, FirstAttempt: r.firstAttempt}
}

// RequestIDOption is an option of writes and of function calls. WithRequestID returns it.
type RequestIDOption struct{ id RequestID }

// WithRequestID issues a write or a function call under a permanent name. See RequestID.
func WithRequestID(id RequestID) RequestIDOption { return RequestIDOption{id} }

func (o RequestIDOption) applyWrite(w *writeOptions) { w.id = &o.id }

// checkCondition returns an error for a value or a timestamp that no record can have.
func checkCondition(c *locuspb.Condition) error {
	if c.GetKind() == locuspb.Condition_TIMESTAMP && c.GetTimestamp() == 0 {
		return &InvalidArgumentError{Reason: "IfTimestamp needs a nonzero timestamp; use IfAbsent for a key that must not exist"}
	}
	if n := len(c.GetValue()); n > keys.MaxValueLen {
		return &LimitError{What: "length of a condition's value", Limit: keys.MaxValueLen, Got: int64(n)}
	}
	return nil
}

// Put writes one record and returns the timestamp of the write. A key has 1 to 4,096 bytes and a value up to 512 KiB;
// longer ones are a *LimitError. A nil value is stored as an empty one.
func (k *Keyspace) Put(ctx context.Context, key, value []byte, opts ...WriteOption) (Timestamp, error) {
	if err := checkValue(value); err != nil {
		return 0, err
	}
	return k.write(ctx, key, &locuspb.Mutation{Value: bytes.Clone(value)}, opts)
}

// Delete deletes one key and returns the timestamp of the write. It succeeds if the key does not exist.
func (k *Keyspace) Delete(ctx context.Context, key []byte, opts ...WriteOption) (Timestamp, error) {
	return k.write(ctx, key, &locuspb.Mutation{Delete: true}, opts)
}

// CompareAndSwap writes next if the current value of the key is old. Otherwise it fails with *ConditionError, which
// contains the current record. A nil old means that the key must not exist, and a nil next deletes the key. An empty
// slice that is not nil is an empty value. The values that Get, Scan and ConditionError return are never nil for a
// record that exists, so they can be passed as old. The new record has no time to live, whatever the old one had.
//
// Put with IfValue or IfAbsent does the same, and takes further options: TTL sets a time to live, and WithRequestID lets
// another process repeat the write after a crash.
func (k *Keyspace) CompareAndSwap(ctx context.Context, key, old, next []byte) (Timestamp, error) {
	cond := IfAbsent()
	if old != nil {
		cond = IfValue(old)
	}
	if next == nil {
		return k.Delete(ctx, key, cond)
	}
	return k.Put(ctx, key, next, cond)
}

func (k *Keyspace) write(ctx context.Context, key []byte, what *locuspb.Mutation, opts []WriteOption) (at Timestamp, err error) {
	if err := checkKey(key); err != nil {
		return 0, err
	}
	var o writeOptions
	if len(opts) > 0 {
		o = writeOptionsOf(opts)
		if err := o.check(what.Delete); err != nil {
			return 0, err
		}
	}
	err = k.withLayout(ctx, func(l *keys.Layout) (err error) {
		m := &locuspb.Mutation{Key: l.Encode(key), Value: what.Value, Delete: what.Delete}
		w := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}}
		o.put(w, m)
		at, err = k.send(ctx, l, w, o.id)
		return err
	})
	return at, err
}

func (k *Keyspace) send(ctx context.Context, l *keys.Layout, w *locuspb.WriteRequest, id *RequestID) (Timestamp, error) {
	resp, err := k.db.run(ctx, k, &locuspb.Request{Op: &locuspb.Request_Write{Write: w}}, id)
	if err == nil {
		return Timestamp(resp.Timestamp), nil
	}
	if failed := (*ConditionError)(nil); errors.As(err, &failed) {
		global := l.Encode(failed.Key)
		i := slices.IndexFunc(w.Conditions, func(c *locuspb.Condition) bool { return bytes.Equal(c.Key, global) && failed.failedBy(c) })
		if i >= 0 {
			failed.Want = conditionOf(w.Conditions[i])
		}
	}
	return 0, err
}

func writeOptionsOf(opts []WriteOption) writeOptions { return *applyAll(opts, WriteOption.applyWrite) }

// expiring says whether the options let a record expire.
func (o *writeOptions) expiring() bool { return o.ttl != 0 || !o.expires.IsZero() }

// check returns an error for options that are invalid, alone or together.
func (o *writeOptions) check(deletion bool) error {
	switch {
	case o.ttl != 0 && o.ttl < time.Millisecond:
		return &InvalidArgumentError{Reason: fmt.Sprintf("a time to live must be at least a millisecond, not %s", o.ttl)}
	case o.expiring() && deletion:
		return &InvalidArgumentError{Reason: "a deletion can't have a time to live"}
	case o.conditions > 1:
		return &InvalidArgumentError{Reason: fmt.Sprintf("a write accepts one condition, not %d; for more, use a Batch with Require", o.conditions)}
	}
	if err := checkCondition(o.condition); err != nil {
		return err
	}
	return o.id.check()
}

// put adds the options of one mutation to a write.
func (o *writeOptions) put(w *locuspb.WriteRequest, m *locuspb.Mutation) {
	m.TtlMs = o.ttl.Milliseconds()
	if !o.expires.IsZero() {
		m.ExpiresMs = o.expires.UnixMilli()
		m.TtlMs = cmp.Or(m.TtlMs, max(1, time.Until(o.expires).Milliseconds()))
	}
	if c := o.condition; c != nil {
		// The caller may use the option again, so its message must not be changed.
		w.Conditions = append(w.Conditions, &locuspb.Condition{Key: m.Key, Kind: c.Kind, Value: c.Value, Timestamp: c.Timestamp})
	}
}

// Batch collects writes to one group, which Keyspace.Apply makes atomically. The zero value is an empty batch. A
// Batch is not safe for concurrent use.
type Batch struct {
	writes []batchWrite
	size   int
}

type batchWrite struct {
	key  []byte
	m    *locuspb.Mutation // nil: a condition only
	opts writeOptions
}

// Limits of a record: of its key, and of its value, in bytes.
const (
	MaxKeyLen   = keys.MaxKeyLen
	MaxValueLen = keys.MaxValueLen
)

// MaxBatchBytes is the maximum of Batch.Size, 2 MiB: the largest write that a range takes at once.
const MaxBatchBytes = keys.MaxWriteBytes

// Put adds a write. If the batch has several writes to one key, the last one applies. The options TTL, IfAbsent,
// IfValue and IfTimestamp are those of this write; if a condition does not hold, the whole batch fails.
func (b *Batch) Put(key, value []byte, opts ...WriteOption) {
	b.add(key, &locuspb.Mutation{Value: bytes.Clone(value)}, opts)
}

// Delete adds a deletion. It takes the same conditions as Put.
func (b *Batch) Delete(key []byte, opts ...WriteOption) {
	b.add(key, &locuspb.Mutation{Delete: true}, opts)
}

// Require adds a condition (IfAbsent, IfValue or IfTimestamp) on a key of the group, whether the batch writes the key
// or not. A key may have several conditions.
func (b *Batch) Require(key []byte, condition WriteOption) { b.add(key, nil, []WriteOption{condition}) }

// Len returns the number of writes and conditions in the batch.
func (b *Batch) Len() int { return len(b.writes) }

// Size returns what the writes count towards MaxBatchBytes: the bytes of their keys and values, 70 bytes for each
// write, and 64 bytes for the batch.
func (b *Batch) Size() int {
	if b.size == 0 {
		return 0
	}
	return b.size + keys.WriteOverhead
}

// batchOverhead is what a range counts for a write in addition to its key and value, including the bytes that precede
// the user's key in a global key.
const batchOverhead = keys.WriteOverhead + 6

func (b *Batch) add(key []byte, m *locuspb.Mutation, opts []WriteOption) {
	b.writes = append(b.writes, batchWrite{bytes.Clone(key), m, writeOptionsOf(opts)})
	if m != nil {
		b.size += len(key) + len(m.Value) + batchOverhead
	}
}

// Apply makes all writes of a batch atomically, or none of them, and returns their common timestamp. All keys have to
// be in group g; otherwise the error is ErrNotOneGroup and nothing is sent. Of the options only WithRequestID applies
// to a whole batch; pass the others to Batch.Put, Delete and Require.
func (k *Keyspace) Apply(ctx context.Context, g Group, b *Batch, opts ...WriteOption) (Timestamp, error) {
	if err := k.owns("group", g.ks); err != nil {
		return 0, err
	}
	if b == nil || len(b.writes) == 0 {
		return 0, &InvalidArgumentError{Reason: "the batch is empty"}
	}
	o := writeOptionsOf(opts)
	if o.expiring() || o.conditions > 0 {
		return 0, &InvalidArgumentError{Reason: "a time to live and a condition apply to a single write: pass them to the batch's Put, Delete and Require"}
	}
	if err := o.id.check(); err != nil {
		return 0, err
	}
	if err := b.check(); err != nil {
		return 0, err
	}
	var at Timestamp
	err := k.withLayout(ctx, func(l *keys.Layout) error {
		w, err := b.message(l, l.Group.Of(g.key))
		if err != nil {
			return err
		}
		at, err = k.send(ctx, l, w, o.id)
		return err
	})
	return at, err
}

// check returns an error for a batch that is invalid in every keyspace.
func (b *Batch) check() error {
	if !slices.ContainsFunc(b.writes, func(x batchWrite) bool { return x.m != nil }) {
		return &InvalidArgumentError{Reason: "the batch has only conditions: add a Put or a Delete"}
	}
	for i := range b.writes {
		x := &b.writes[i]
		if err := checkRecord(x.key, x.m.GetValue()); err != nil {
			return err
		}
		if err := x.opts.check(x.m.GetDelete()); err != nil {
			return err
		}
		switch {
		case x.opts.id != nil:
			return &InvalidArgumentError{Reason: "a request id applies to a whole batch: pass it to Apply"}
		case x.m == nil && (x.opts.conditions == 0 || x.opts.expiring()):
			return &InvalidArgumentError{Reason: fmt.Sprintf("the option passed to Require for key %s is not a condition", api.Quote(x.key))}
		}
	}
	return nil
}

func (b *Batch) message(l *keys.Layout, group []byte) (*locuspb.WriteRequest, error) {
	w := &locuspb.WriteRequest{}
	size := keys.WriteOverhead
	for i := range b.writes {
		x := &b.writes[i]
		if !bytes.Equal(l.Group.Of(x.key), group) {
			return nil, api.OutsideGroup(x.key, group, l.Group)
		}
		// The caller may apply the batch again, so its messages must not be changed.
		m := &locuspb.Mutation{Key: l.Encode(x.key)}
		if x.m != nil {
			m.Value, m.Delete = x.m.Value, x.m.Delete
			w.Mutations = append(w.Mutations, m)
			size += len(m.Key) + len(m.Value) + keys.WriteOverhead
		}
		x.opts.put(w, m)
	}
	if size > MaxBatchBytes {
		return nil, &LimitError{What: "size of a batch", Limit: MaxBatchBytes, Got: int64(size)}
	}
	return w, nil
}
