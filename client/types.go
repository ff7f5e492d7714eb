package client

import (
	"bytes"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
)

// Timestamp is a hybrid logical time of the cluster: 48 bits of milliseconds since the Unix epoch, and 16 bits of a
// counter that orders events of the same millisecond. Later timestamps are greater integers. 0 means that there is no
// timestamp.
type Timestamp uint64

// Time returns the wall time of t, to the millisecond.
func (t Timestamp) Time() time.Time { return hlc.Timestamp(t).Time() }

// Add returns t moved by d, which is rounded down to milliseconds. The result is never below 0.
func (t Timestamp) Add(d time.Duration) Timestamp { return Timestamp(hlc.Timestamp(t).Add(d)) }

// String formats t as milliseconds since the Unix epoch, a point, and the counter.
func (t Timestamp) String() string { return hlc.Timestamp(t).String() }

// Item is one record. The caller owns its slices.
type Item struct {
	Key       []byte
	Value     []byte    // not nil for a record that exists, but possibly empty
	Timestamp Timestamp // when the record was written
	Expires   Timestamp // when the record expires; 0: never
}

// RangeID identifies a range. An id is never reused.
type RangeID uint64

// StoreID identifies a store, the data of one node.
type StoreID uint64

// Key is a key of a keyspace as the target of a function call. Keyspace.Key makes it.
type Key struct {
	ks  *Keyspace
	key []byte
}

// Group is a group of a keyspace: the keys that share a prefix according to the keyspace's GroupRule and are never
// split apart. Without a rule each key is a group. Keyspace.Group makes it.
type Group struct {
	ks  *Keyspace
	key []byte
}

// Keys are several keys of a keyspace as the target of a function call, in whatever ranges they lie. Keyspace.Keys makes them.
type Keys struct {
	ks   *Keyspace
	keys [][]byte
}

// MaxCallKeys bounds the keys of Keyspace.Keys.
const MaxCallKeys = api.MaxCallKeys

// Span is a half-open interval [start, end) of a keyspace's keys. The methods All, Span, Prefix and RangeSpan of
// Keyspace make it, After and Before narrow it.
type Span struct {
	ks     *Keyspace
	start  []byte // nil: from the keyspace's first key
	end    []byte // nil: to its last key
	prefix []byte // if not nil, it is used instead of start and end
	part   *part  // if not nil, it is used instead of start, end and prefix
	after  []byte // if not nil, only keys after this one
	before []byte // if not nil, only keys before this one
	// at is the timestamp of the snapshot that the span is of; 0: it is of the present.
	at Timestamp
}

// owns returns an error if a span or a group, described by what, belongs to another keyspace or is the zero value.
func (k *Keyspace) owns(what string, ks *Keyspace) error {
	switch ks {
	case k:
		return nil
	case nil:
		return &InvalidArgumentError{Reason: fmt.Sprintf("the %s has no keyspace: make it with a method of Keyspace", what)}
	}
	return &InvalidArgumentError{Reason: fmt.Sprintf("the %s belongs to keyspace %s, not %s", what, api.Quote([]byte(ks.name)), api.Quote([]byte(k.name)))}
}

// Key returns a key of the keyspace as a target for Func.Call.
func (k *Keyspace) Key(key []byte) Key { return Key{k, bytes.Clone(key)} }

// Keys returns up to MaxCallKeys keys of the keyspace as a target for Func.Call. The call is a transaction: the function can get,
// put and delete exactly these keys, atomically, and finds them in its Info. It can't scan. Unlike the function of DB.Transact it
// runs on locked keys, so it has no conflicts. The range of the first key runs it, and needs no lock: name the busiest key first.
func (k *Keyspace) Keys(keys ...[]byte) Keys {
	return Keys{k, convert(keys, bytes.Clone)}
}

// Group returns the group that key belongs to. The prefix of the group works as well as a whole key.
func (k *Keyspace) Group(key []byte) Group { return Group{k, bytes.Clone(key)} }

// Span returns the keys from start up to, but not including, end. A nil or empty start or end stands for that of the
// keyspace. In a hash-partitioned keyspace both have to lie in one group, unless the span has only one key: end is then
// start and a zero byte.
func (k *Keyspace) Span(start, end []byte) Span {
	if len(end) == 0 {
		end = nil
	}
	return Span{ks: k, start: bytes.Clone(start), end: bytes.Clone(end)}
}

// Prefix returns the keys that begin with prefix. In a hash-partitioned keyspace the prefix has to include the whole
// prefix of a group.
func (k *Keyspace) Prefix(prefix []byte) Span {
	if len(prefix) == 0 {
		return k.All()
	}
	return Span{ks: k, prefix: bytes.Clone(prefix)}
}

// All returns all keys of the keyspace.
func (k *Keyspace) All() Span { return Span{ks: k} }

// After returns the part of the span that follows key, without key itself. It continues a scan that has reached key:
// pass the key of the last item of a page to get the next page. key need not exist, nor lie in the span. A nil or
// empty key, as before the first page, excludes nothing. After replaces the key of an earlier call of After.
//
// In a hash-partitioned keyspace, too, it returns what a scan of the span yields after key. To continue a scan with
// Reverse use Before.
func (s Span) After(key []byte) Span {
	s.after = cursor(key)
	return s
}

// Before returns the part of the span that precedes key, without key itself. It continues a scan with Reverse, as
// After continues one without. A span may have both limits.
func (s Span) Before(key []byte) Span {
	s.before = cursor(key)
	return s
}

// cursor is a copy of a key at which a page ended; nil if there is none yet. The empty key counts as none: no record
// has it, but in a hash-partitioned keyspace it would have a bucket like any other key, and exclude records.
func cursor(key []byte) []byte {
	if len(key) == 0 {
		return nil
	}
	return bytes.Clone(key)
}

// idsOf converts the ids of a message.
func idsOf[ID StoreID | RangeID](raw []uint64) []ID {
	return convert(raw, func(id uint64) ID { return ID(id) })
}

// convert applies f to each element of a list. The result is nil if the list is empty.
func convert[From, To any](list []From, f func(From) To) (out []To) {
	for _, x := range list {
		out = append(out, f(x))
	}
	return out
}
