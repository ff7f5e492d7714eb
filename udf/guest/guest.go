package guest

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/coder"
	"github.com/locuskv/locus/udf/internal/shape"
)

// The types that guests and native functions share.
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
	// Span is the half-open interval [Start, End) of keys: struct{ Start, End []byte }. An empty End is the end of all keys.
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
// Init and Add fold each range into an accumulator of its own, on the node that holds the data. One node merges the
// accumulators and computes the result. Init must return a neutral element, and Merge must be associative and
// commutative: how many accumulators there are, and in which order they are merged, depends on how the data is split.
//
// Accumulators are sent between nodes as Range says. Exported fields are kept, whatever their tags say. Unexported fields
// are not kept: they are zero when Merge gets the accumulator. So keep in them only what Add needs while it works. A type
// that would lose more is refused, unless it has methods of its own that encode it: a struct without any exported field, and
// one that embeds a type such as time.Time, whose methods would encode the whole struct.
type Aggregate[In, Acc, Out any] = shape.Aggregate[In, Acc, Out]

// JSON encodes arguments and results as encoding/json does. It is the default codec.
//
// In JSON every text is UTF-8. A call fails if its argument, result or output has a text with other bytes, such as some
// keys have, because JSON would replace them. Keep them in a []byte, which JSON carries as base64, or use Raw.
//
// A number in an any is a float64. Only an integer that a float64 would change, which is above 2^53, is a json.Number. The
// same holds for accumulators.
func JSON() Option { return func(o *shape.Options) { o.Codec = shape.CodecJSON } }

// Raw passes bytes through unchanged. Argument and result must be []byte or string, or implement
// encoding.BinaryMarshaler and encoding.BinaryUnmarshaler.
func Raw() Option { return func(o *shape.Options) { o.Codec = shape.CodecRaw } }

// Reads restricts the keys that a function may read to those that begin with one of the prefixes; without any, it may
// read nothing. A range or map function can be run over such records only. Any other read fails the call.
func Reads(prefixes ...string) Option { return func(o *shape.Options) { o.Reads.Restrict(prefixes) } }

// Writes restricts the keys that a function may put and delete to those that begin with one of the prefixes; without
// any, it may write nothing.
func Writes(prefixes ...string) Option { return func(o *shape.Options) { o.Writes.Restrict(prefixes) } }

// MaxFuel limits the fuel (instructions) of one entry into the function. It can only lower the node's limit.
func MaxFuel(fuel uint64) Option { return func(o *shape.Options) { o.Limits.Fuel = fuel } }

// MaxMemory limits the memory of an instance, in bytes. A guest in Go needs about 4 MiB to start.
func MaxMemory(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Memory = bytes } }

// MaxResult limits the size of a result, an encoded accumulator, or each output of a map function, in bytes.
func MaxResult(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Result = bytes } }

// MaxReads limits the total size of the keys and values that a call reads, in bytes.
func MaxReads(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Reads = bytes } }

// MaxWrites limits the total size of the keys and values that a call writes, in bytes.
func MaxWrites(bytes uint64) Option { return func(o *shape.Options) { o.Limits.Writes = bytes } }

// Commutative declares that the order of a read-write function's calls on one key does not change the outcome.
func Commutative() Option { return func(o *shape.Options) { o.Commutative = true } }

// PrefixSpan returns the span of all keys that begin with prefix.
func PrefixSpan(prefix []byte) Span { return shape.PrefixSpan(prefix) }

// Error returns an error that aborts the call: the call writes nothing, and its caller gets the code and the message.
// A function chooses its own codes; by convention they are above 0.
func Error(code int, msg string) error { return bare.Error(code, msg) }

// ErrorWithData is Error with a value that the caller gets as JSON, of up to 16 KiB.
func ErrorWithData(code int, msg string, data any) error { return coder.Error(code, msg, data) }

// Log writes a line to the log of the call, which "locus fn logs" shows. The caller of a failed call gets the last
// lines. A log holds 32 lines of up to 1 KiB: if more are written, the first 8 and the last 24.
func Log(msg string) { bare.Log(msg) }

// Logf is Log for a line formatted by fmt.Sprintf, and also works in a function that is compiled into nodes: there
// ctx, which must be the context that the function got, identifies the call.
func Logf(ctx context.Context, format string, args ...any) {
	bare.LogIn(ctx, fmt.Sprintf(format, args...))
}

// Pure registers a function that accesses no data.
func Pure[In, Out any](name string, f func(context.Context, In) (Out, error), options ...Option) {
	refuseNil(name, f == nil)
	handle(name, shape.KindPure, options, func(_ *bare.Tx, in In) (Out, error) { return f(context.Background(), in) })
}

// ReadOnly registers a function that reads one key or group.
func ReadOnly[In, Out any](name string, f func(context.Context, Reader, In) (Out, error), options ...Option) {
	refuseNil(name, f == nil)
	handle(name, shape.KindReadOnly, options, func(tx *bare.Tx, in In) (Out, error) { return f(context.Background(), tx, in) })
}

// ReadWrite registers a function that reads and writes one key or group, atomically and exactly once.
func ReadWrite[In, Out any](name string, f func(context.Context, Tx, In) (Out, error), options ...Option) {
	refuseNil(name, f == nil)
	handle(name, shape.KindReadWrite, options, func(tx *bare.Tx, in In) (Out, error) { return f(context.Background(), tx, in) })
}

func handle[In, Out any](name string, kind shape.Kind, options []Option, f func(*bare.Tx, In) (Out, error)) {
	codec := shape.Collect(options).Codec
	call := withCodec(name, codec, func(_ context.Context, tx *bare.Tx, in In) (Out, error) { return f(tx, in) })
	bare.Handle(name, kind, codec, func(tx *bare.Tx, arg []byte) ([]byte, error) { return call(context.Background(), tx, arg) }, options...)
}

// Range registers a function that aggregates the records of a span. Accumulators are sent as Acc's MarshalBinary
// encodes them if it has that method, unchanged if Acc is []byte or string, and otherwise in a compact binary form.
//
// A type with an interface in it, with methods that encode it as JSON or text (time.Time), or with itself in it is sent as
// JSON. That takes about ten times the fuel, and a text that is not UTF-8 fails the run: keep such bytes in a []byte, or
// write them in hex.
func Range[In, Acc, Out any](name string, a Aggregate[In, Acc, Out], options ...Option) {
	handleRange(name, a, a.Add != nil, options, func(acc Acc, batch []byte) (Acc, error) {
		b := &bare.Visited{Batch: batch}
		acc, err := a.Add(context.Background(), acc, b)
		logRecord(b, err)
		return acc, err
	})
}

// handleRange registers a range function whose batches go to add instead of a.Add.
func handleRange[In, Acc, Out any](name string, a Aggregate[In, Acc, Out], hasAdd bool, options []Option, add func(Acc, []byte) (Acc, error)) {
	if a.Init == nil || !hasAdd || a.Merge == nil || a.Result == nil {
		panic("locus guest: function " + name + ": Init, Add, Merge and Result must all be set")
	}
	codec := shape.Collect(options).Codec
	in, out := argumentOf[In](name, codec), resultOf[Out](name, codec)
	acc, err := coder.GuestAccumulator[Acc]()
	refuse(name, err)
	bare.HandleRange(name, codec, func(arg []byte) (bare.Fold, error) {
		begin := func() (first Acc, err error) {
			v, err := decodeArgument(name, in, arg)
			if err != nil {
				return first, err
			}
			return a.Init(v)
		}
		first, err := begin()
		if err != nil {
			return nil, err
		}
		return &fold[In, Acc, Out]{a: a, add: add, acc: first, begin: begin, code: acc, out: out}, nil
	}, options...)
}

// fold is one accumulator of a running range function.
type fold[In, Acc, Out any] struct {
	a   Aggregate[In, Acc, Out]
	add func(Acc, []byte) (Acc, error)
	acc Acc
	// begin returns a new neutral accumulator.
	begin func() (Acc, error)
	code  coder.AccumulatorCoder[Acc]
	out   coder.Coder[Out]
	// used says that acc holds more than Init's neutral value, so Merge must merge into it instead of replacing it.
	used bool
}

func (f *fold[In, Acc, Out]) Add(batch []byte) (err error) {
	f.used = true
	f.acc, err = f.add(f.acc, batch)
	return err
}

// logRecord notes in the log at which record of a batch a function has failed.
func logRecord(b *bare.Visited, err error) {
	if err != nil && b.Left != nil {
		Log("in the record " + shape.QuotedKey(b.Left))
	}
}

func (f *fold[In, Acc, Out]) Merge(encoded []byte) error {
	if f.code.IsNeutral(encoded) {
		return nil
	}
	// Clone: a decoded accumulator may alias the bytes it was decoded from, which belong to the host.
	acc, err := f.code.Decode(append([]byte(nil), encoded...))
	if err != nil {
		return err
	}
	if f.used {
		if acc, err = f.a.Merge(f.acc, acc); err != nil {
			return err
		}
	}
	f.acc, f.used = acc, true
	return nil
}

func (f *fold[In, Acc, Out]) Encode() ([]byte, error) {
	return f.code.Encode(f.acc, f.used, f.begin)
}

func (f *fold[In, Acc, Out]) Result() ([]byte, error) {
	out, err := f.a.Result(f.acc)
	if err != nil {
		return nil, err
	}
	return f.out.Encode(out)
}

// Map registers a function that computes any number of outputs from each batch of records of a span. f must return
// the error of emit, if there is one; emit does not retain its argument. How records are grouped into batches depends
// on how the data is stored, so the outputs must not depend on it. All outputs of one batch together are limited to 4
// MiB.
func Map[In, Out any](name string, f func(ctx context.Context, in In, b Batch, emit func(Out) error) error, options ...Option) {
	refuseNil(name, f == nil)
	handleMap(name, options, func(in In, batch []byte, emit func(Out) error) error {
		b := &bare.Visited{Batch: batch}
		err := f(context.Background(), in, b, emit)
		logRecord(b, err)
		return err
	})
}

func handleMap[In, Out any](name string, options []Option, f func(in In, batch []byte, emit func(Out) error) error) {
	codec := shape.Collect(options).Codec
	in, out := argumentOf[In](name, codec), resultOf[Out](name, codec)
	bare.HandleMap(name, codec, func(arg []byte) (bare.MapFunc, error) {
		v, err := decodeArgument(name, in, arg)
		if err != nil {
			return nil, err
		}
		return func(batch []byte, emit func([]byte)) error {
			var failed error
			err := f(v, batch, func(o Out) error {
				if failed != nil {
					return failed
				}
				var encoded []byte
				if encoded, failed = out.Encode(o); failed == nil {
					emit(encoded)
				}
				return failed
			})
			if err == nil {
				err = failed // the function ignored it, and an output is missing
			}
			return err
		}, nil
	}, options...)
}

// KeepTTL, passed to Tx.PutTTL, keeps the expiry of the existing record. Use it to change a record in place: Put
// would make the record permanent. If the key does not exist, or never expires, KeepTTL acts like Put.
const KeepTTL = shape.KeepTTL
