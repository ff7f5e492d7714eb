package shape

import (
	"context"
	"errors"
	"iter"
	"math"
	"math/rand/v2"
	"time"
)

// Kind says what data a function may access.
type Kind uint8

// The kinds. Formats contain their names (String), never their numbers.
const (
	KindPure      Kind = 1 // accesses no data: any node may run it
	KindReadOnly  Kind = 2 // reads one key or group
	KindReadWrite Kind = 3 // reads and writes one key or group, atomically and exactly once
	KindRange     Kind = 4 // aggregates all records of a span, at one timestamp, into one result
	KindMap       Kind = 5 // computes a stream of outputs from all records of a span, at one timestamp
	KindProcedure Kind = 6 // is a transaction over any keys of the keyspaces that it declares
	KindView      Kind = 7 // reads any keys of the keyspaces that it declares, on one snapshot
)

var kindNames = [...]string{
	KindPure: "pure", KindReadOnly: "read-only", KindReadWrite: "read-write", KindRange: "range", KindMap: "map",
	KindProcedure: "procedure", KindView: "view",
}

// HasKeyspaces reports whether functions of this kind declare keyspaces, and access them through a transaction.
func (k Kind) HasKeyspaces() bool { return k == KindProcedure || k == KindView }

// String returns the kind's name in manifests, listings and errors.
func (k Kind) String() string {
	if k == 0 || int(k) >= len(kindNames) {
		return "unknown"
	}
	return kindNames[k]
}

// ParseKind is the inverse of String.
func ParseKind(s string) (Kind, bool) {
	for k, name := range kindNames {
		if name != "" && name == s {
			return Kind(k), true
		}
	}
	return 0, false
}

// Codec says how the argument and the result of a function are encoded.
type Codec uint8

// The codecs. The numbers are part of the wire format.
const (
	CodecRaw   Codec = 0 // the bytes themselves
	CodecJSON  Codec = 1
	CodecProto Codec = 2
)

var codecNames = [...]string{CodecRaw: "raw", CodecJSON: "json", CodecProto: "proto"}

// String returns the codec's name in manifests, listings and errors.
func (c Codec) String() string {
	if int(c) >= len(codecNames) {
		return "unknown"
	}
	return codecNames[c]
}

// ParseCodec is the inverse of String.
func ParseCodec(s string) (Codec, bool) {
	for c, name := range codecNames {
		if name == s {
			return Codec(c), true
		}
	}
	return 0, false
}

// Timestamp is a hybrid logical timestamp: 48 bits of milliseconds since the Unix epoch, then a 16-bit counter.
// Timestamps are ordered as integers.
type Timestamp uint64

// Time returns the physical part as wall-clock time.
func (t Timestamp) Time() time.Time { return time.UnixMilli(int64(t >> 16)) }

// CallID identifies a call uniquely. A retry of the call has the same one.
type CallID [24]byte

// Info describes a call to the function that serves it.
type Info struct {
	// ID identifies the call.
	ID CallID
	// Timestamp is the time of a read-write call's writes, or the time that a read-only call reads at. It is
	// the only clock that a function sees.
	Timestamp Timestamp
	// Key is the key, or the group's prefix, that the call names.
	Key []byte
	// Keys are those of a call on several keys, as the caller has named them; Key is the first. Other calls have none.
	Keys [][]byte
	// Caller is the name of the user who has called a procedure. It is empty for other kinds of functions, and in a
	// cluster without permissions.
	Caller string
}

// Span is the half-open interval [Start, End) of keys. An empty End means the end of the key space.
type Span struct{ Start, End []byte }

// Batch is a run of records in key order.
type Batch interface {
	// Len returns the number of records.
	Len() int
	// All yields keys and values. The slices are valid until the loop's body returns: copy what you keep. Never
	// change them: a native function shares the memory with other readers.
	All() iter.Seq2[[]byte, []byte]
}

// Reader is the data that a read-only call sees. If a Reader returns an error, the call ends with that error,
// whatever the function itself returns.
type Reader interface {
	// Get returns a key's value, and whether it exists. The value is the function's own.
	Get(key []byte) (value []byte, found bool, err error)
	// GetMany returns the values of the keys, in the same order. The value of a key that does not exist is nil.
	GetMany(keys [][]byte) ([][]byte, error)
	// Scan yields the records of a span in key order, in batches that are valid until the loop's body returns. If it
	// fails, the error is the last thing that it yields. In a read-write call each batch includes the writes that the
	// call itself made before the batch was read.
	Scan(Span) iter.Seq2[Batch, error]
	// Call describes the call.
	Call() Info
}

// Tx is what a read-write call reads and writes. Its reads include the call's own writes. Either all writes of a call
// are committed, or none.
type Tx interface {
	Reader
	Put(key, value []byte) error
	// PutTTL writes a value that expires ttl after the call's timestamp, rounded up to milliseconds. With 0 it never
	// expires; with KeepTTL the expiry of the existing record stays.
	PutTTL(key, value []byte, ttl time.Duration) error
	Delete(key []byte) error
	// Rand is a random source that callers cannot predict. A retried call draws the same numbers.
	Rand() *rand.Rand
}

// Aggregate is a range function, in four parts. Each range of the span is folded into an accumulator of its own, by
// Init and Add, on the node that holds the data. The accumulators are sent to one node, which merges them and
// computes the result.
//
// Init must return a neutral element, and Merge must be associative and commutative: how many accumulators there are,
// and in which order they are merged, depends on how the data is split into ranges.
type Aggregate[In, Acc, Out any] struct {
	Init   func(In) (Acc, error)
	Add    func(context.Context, Acc, Batch) (Acc, error)
	Merge  func(a, b Acc) (Acc, error)
	Result func(Acc) (Out, error)
}

// Error is an error that the function itself returns.
type Error struct {
	Code    int
	Message string
	Data    string // JSON for the caller, or empty
}

const (
	CodeData     = -100     // with this code, the import error takes the data of the error that its next call reports
	MaxErrorData = 16 << 10 // in bytes
)

func (e *Error) Error() string { return e.Message }

// Option is an optional part of a function's declaration: its codec, the keys it may access, or a limit.
type Option func(*Options)

// Options are the values that Option functions set.
type Options struct {
	Codec Codec
	// Deterministic says that a native range function makes equal accumulators of equal records and arguments.
	Deterministic bool
	Capabilities
	Columns []Column
}

// Check returns what is wrong with the options of a function, or "". A function of a kind may have the options that a
// manifest may declare for that kind.
func (o Options) Check(name string, kind Kind) string {
	_, err := ParseManifest(string(AppendManifest(nil, []Entry{{Name: name, Kind: kind, Codec: o.Codec, Capabilities: o.Capabilities}})))
	var bad *ManifestError
	if errors.As(err, &bad) {
		return bad.Reason
	}
	return ""
}

// Restrict adds prefixes to a set of keys. Without any prefix the set is empty.
func (a *Access) Restrict(prefixes []string) {
	a.Restricted = true
	a.Prefixes = append(a.Prefixes, prefixes...)
}

// Collect applies the options to the default ones.
func Collect(options []Option) Options {
	o := Options{Codec: CodecJSON}
	for _, f := range options {
		f(&o)
	}
	return o
}

// CodeBadArgument is the code with which a guest refuses an argument that it can't decode. The host converts it into
// an invalid-argument error.
const CodeBadArgument = -2

// KeepTTL, as a time to live, keeps the expiry of the existing record. It is a value that no computed remaining time
// can equal: a function that puts a record whose time has already run out gets an error instead.
const KeepTTL time.Duration = math.MinInt64

// TTLMillis encodes a time to live for the ABI: in milliseconds, rounded up because 0 would mean never. KeepTTL is
// -1. The host refuses any other negative time; those above -3 ms are -2, because they must not become -1 or 0.
func TTLMillis(ttl time.Duration) int64 {
	switch {
	case ttl == KeepTTL:
		return -1
	case ttl < 0:
		return min(-2, ttl.Milliseconds())
	case ttl > math.MaxInt64-time.Millisecond: // 292 years
		return ttl.Milliseconds()
	}
	return (ttl + time.Millisecond - 1).Milliseconds()
}
