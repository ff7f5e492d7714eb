package udf

import (
	"context"

	"github.com/locuskv/locus/udf/internal/coder"
	"github.com/locuskv/locus/udf/internal/shape"
)

// The types that native functions and guests share.
type (
	// Reader is the data that a read-only call sees:
	//
	//	// Get returns a key's value, and whether it exists. The value is the function's own.
	//	Get(key []byte) (value []byte, found bool, err error)
	//	// GetMany returns the values of the keys, in the same order. The value of a key that does not exist is nil.
	//	GetMany(keys [][]byte) ([][]byte, error)
	//	// Scan yields the records of a span in key order, in batches that are valid until the loop's body returns.
	//	// If it fails, the error is the last thing that it yields. In a read-write call each batch includes the
	//	// writes that the call itself made before the batch was read.
	//	Scan(Span) iter.Seq2[Batch, error]
	//	// Call describes the call.
	//	Call() Info
	Reader = shape.Reader
	// Tx is what a read-write call sees and changes:
	//
	//	Reader // Get, GetMany, Scan and Call
	//	Put(key, value []byte) error
	//	// PutTTL writes a value that expires ttl after the call's timestamp, rounded up to milliseconds. With 0 it
	//	// never expires; with KeepTTL the expiry of the existing record stays.
	//	PutTTL(key, value []byte, ttl time.Duration) error
	//	Delete(key []byte) error
	//	// Rand is a random source that callers cannot predict. A retried call draws the same numbers.
	//	Rand() *rand.Rand
	Tx = shape.Tx
	// Batch is a run of records in key order:
	//
	//	// Len returns the number of records.
	//	Len() int
	//	// All yields keys and values. The slices are valid until the loop's body returns: copy what you keep. Never
	//	// change them: a native function shares the memory with other readers.
	//	All() iter.Seq2[[]byte, []byte]
	Batch = shape.Batch
	// Span is the half-open interval [Start, End) of user keys. An empty End means the end of the key space. It is a
	// struct{ Start, End []byte }.
	Span = shape.Span
	// Info describes a call to the function that serves it:
	//
	//	// ID identifies the call.
	//	ID CallID
	//	// Timestamp is the time of a read-write call's writes, or the time that a read-only call reads at. It is
	//	// the only clock that a function sees.
	//	Timestamp Timestamp
	//	// Key is the key, or the group's prefix, that the call names.
	//	Key []byte
	//	// Keys are those of a call on several keys, as the caller has named them; Key is the first. Other calls have none.
	//	Keys [][]byte
	//	// Caller is the name of the user who has called a procedure. It is empty for other kinds of functions, and in a
	//	// cluster without permissions.
	//	Caller string
	Info = shape.Info
	// CallID identifies a call uniquely. A retry of the call has the same one.
	CallID = shape.CallID
	// Timestamp is a hybrid logical timestamp: 48 bits of milliseconds since the Unix epoch, then a 16-bit counter.
	Timestamp = shape.Timestamp
	// Kind says what data a function may access.
	Kind = shape.Kind
	// Codec says how the argument and the result of a function are encoded.
	Codec = shape.Codec
	// Option is an optional part of a function's declaration: its codec, the keys it may access, or a limit.
	Option = shape.Option
)

// Aggregate is a range function, in four parts:
//
//	Init   func(In) (Acc, error)
//	Add    func(context.Context, Acc, Batch) (Acc, error)
//	Merge  func(a, b Acc) (Acc, error)
//	Result func(Acc) (Out, error)
//
// Each range of the span is folded into an accumulator of its own, by Init and Add, on the node that holds the data.
// The accumulators are sent to one node, which merges them and computes the result.
//
// Init must return a neutral element, and Merge must be associative and commutative: the number of accumulators, and
// the order in which they are merged, depend on how the data is split into ranges.
//
// Accumulators are sent between nodes as Range says. As JSON, unexported fields are not kept: they are zero when Merge
// gets the accumulator. So keep in them only what Add needs while it works. NewRegistry refuses an accumulator that
// would lose more, unless it has methods of its own that encode it: a struct without any exported field, and an
// exported field that JSON leaves out, because of its tag `json:"-"`, of another field with its name, or of an embedded
// type such as time.Time whose methods encode the whole struct. A string that is not UTF-8 fails the run: keep such
// bytes in a []byte, or write them in hex.
type Aggregate[In, Acc, Out any] = shape.Aggregate[In, Acc, Out]

// The kinds of functions.
const (
	KindPure      = shape.KindPure
	KindReadOnly  = shape.KindReadOnly
	KindReadWrite = shape.KindReadWrite
	KindRange     = shape.KindRange
	KindMap       = shape.KindMap
	KindProcedure = shape.KindProcedure
	KindView      = shape.KindView
)

// The codecs. The numbers are part of the wire format.
const (
	CodecRaw   = shape.CodecRaw
	CodecJSON  = shape.CodecJSON
	CodecProto = shape.CodecProto
)

// JSON encodes arguments and results as encoding/json does. It is the default codec.
//
// JSON strings must be UTF-8. A call fails if its argument, result or output has a string with other bytes, such as a
// binary key, because JSON would corrupt it. Keep them in a []byte, which JSON carries as base64, or use Raw.
//
// A number in an any is a float64. Only an integer that a float64 would change, which is above 2^53, is a json.Number. The
// same holds for accumulators.
func JSON() Option { return func(o *shape.Options) { o.Codec = CodecJSON } }

// Raw passes bytes through unchanged. Argument and result must be []byte or string, or implement
// encoding.BinaryMarshaler and encoding.BinaryUnmarshaler.
func Raw() Option { return func(o *shape.Options) { o.Codec = CodecRaw } }

// Proto encodes protobuf messages. Argument and result must be pointers to generated message types.
func Proto() Option { return func(o *shape.Options) { o.Codec = CodecProto } }

// Error returns an error that aborts the call: a function that returns it writes nothing, and the caller gets the
// code and the message as an *api.FunctionError. A function chooses its own codes; by convention they are above 0.
func Error(code int, msg string) error { return &shape.Error{Code: code, Message: msg} }

// ErrorWithData is Error with a value that the caller gets as JSON, of up to 16 KiB.
func ErrorWithData(code int, msg string, data any) error { return coder.Error(code, msg, data) }

// Function is a native function, made by Pure, ReadOnly, ReadWrite, Procedure, Range, RangeRows, Map or MapRows.
type Function interface{ native() *native }

// Pure declares a function that accesses no data. Any node may run it, any number of times.
func Pure[In, Out any](name string, f func(context.Context, In) (Out, error), options ...Option) Function {
	n := declare(name, KindPure, options)
	n.refuseNil(f == nil)
	n.call = call(n, func(ctx context.Context, _ *storeTx, in In) (Out, error) { return f(ctx, in) })
	return n
}

// ReadOnly declares a function that reads one key or group.
func ReadOnly[In, Out any](name string, f func(context.Context, Reader, In) (Out, error), options ...Option) Function {
	n := declare(name, KindReadOnly, options)
	n.refuseNil(f == nil)
	n.call = call(n, func(ctx context.Context, tx *storeTx, in In) (Out, error) { return f(ctx, tx, in) })
	return n
}

// ReadWrite declares a function that reads and writes one key or group. Each call is atomic, takes effect exactly
// once, and is serialized with all other writes to that key or group.
func ReadWrite[In, Out any](name string, f func(context.Context, Tx, In) (Out, error), options ...Option) Function {
	n := declare(name, KindReadWrite, options)
	n.refuseNil(f == nil)
	n.call = call(n, func(ctx context.Context, tx *storeTx, in In) (Out, error) { return f(ctx, tx, in) })
	return n
}

// ReadWriteOf declares a read-write function that uses the transaction itself, instead of through a Tx. Its batches are
// packed, with the timestamp and the expiry of each record. Argument and result are raw bytes.
func ReadWriteOf(name string, f func(ctx context.Context, tx StoreTx, info Info, arg []byte) ([]byte, error), options ...Option) Function {
	n := declare(name, KindReadWrite, append(options[:len(options):len(options)], Raw()))
	n.refuseNil(f == nil)
	n.call = func(ctx context.Context, tx *storeTx, arg []byte) ([]byte, error) {
		return f(ctx, directTx{tx}, tx.info, arg)
	}
	return n
}

// Range declares a function that aggregates the records of a span. Accumulators are sent between nodes as Acc's
// MarshalBinary and UnmarshalBinary encode them if Acc has these methods, unchanged if Acc is []byte or string, and
// as JSON otherwise.
func Range[In, Acc, Out any](name string, a Aggregate[In, Acc, Out], options ...Option) Function {
	n := declare(name, KindRange, options)
	n.begin = newAggregate(n, a, a.Add != nil, func(ctx context.Context, acc Acc, packed []byte) (Acc, error) {
		b, err := newBatch(packed)
		if err != nil {
			return acc, DamagedBatch(name, err)
		}
		return a.Add(ctx, acc, b)
	})
	return n
}

// Map declares a function that computes outputs from the records of a span: any number of outputs for each batch.
// They are streamed to the caller while the function still runs. How records are grouped into batches depends on how
// the data is stored, so the outputs must not depend on it.
//
// If emit returns an error, f must return it. emit does not retain its argument. All outputs of one batch together
// are limited to MaxOutputBytes.
//
//	delayed := udf.Map("delayed", func(_ context.Context, min int, b udf.Batch, emit func(Flight) error) error {
//		for key, value := range b.All() {
//			if f := parse(key, value); f.Delay >= min {
//				if err := emit(f); err != nil {
//					return err
//				}
//			}
//		}
//		return nil
//	})
func Map[In, Out any](name string, f func(ctx context.Context, in In, b Batch, emit func(Out) error) error, options ...Option) Function {
	n := declare(name, KindMap, options)
	n.refuseNil(f == nil)
	n.mapping = newMapping(n, func(ctx context.Context, in In, packed []byte, emit func(Out) error) error {
		b, err := newBatch(packed)
		if err != nil {
			return DamagedBatch(name, err)
		}
		return f(ctx, in, b, emit)
	})
	return n
}

// RangeOf declares a range function that reads packed batches itself, instead of through an Aggregate. begin decodes
// the argument and returns the neutral accumulator. It is called once for each part of a range, and once for each
// merge.
func RangeOf(name string, begin func(arg []byte) (Fold, error), options ...Option) Function {
	n := declare(name, KindRange, options)
	n.refuseNil(begin == nil)
	n.begin = begin
	return n
}

// MapOf declares a map function that reads packed batches itself. begin decodes the argument and returns the function
// that computes the outputs of a batch, which must be encoded in the function's codec. emit does not retain its
// argument.
func MapOf(name string, begin BeginMap, options ...Option) Function {
	n := declare(name, KindMap, options)
	n.refuseNil(begin == nil)
	n.mapping = begin
	return n
}
