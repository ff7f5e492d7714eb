package udf

import (
	"context"
	"time"
)

// Runnable is a function as the server sees it. A method that does not fit the function's kind returns an
// *api.InvalidArgumentError. All methods are safe for concurrent use.
type Runnable interface {
	Name() string
	Kind() Kind
	Codec() Codec
	Caller
	Aggregator
	Mapper
}

// TimeLimited is a Runnable that ends its calls at a time limit of its own, with an *api.FuelError, as WebAssembly
// guests do. The time that a call waits before the function begins does not count.
type TimeLimited interface {
	Runnable
	// TimeLimit returns the limit of one call on a key.
	TimeLimit(optimistic bool) time.Duration
}

// Caller runs calls. codec is the codec that the caller encoded arg with; it must be the function's own.
type Caller interface {
	// CallPure runs a pure function.
	CallPure(ctx context.Context, codec Codec, arg []byte) (Outcome, error)
	// CallRead runs a pure or read-only function.
	CallRead(ctx context.Context, store StoreView, info Info, codec Codec, arg []byte) (Outcome, error)
	// CallWrite runs a pure, read-only or read-write function. If it returns an error, the caller must discard the
	// writes that tx holds.
	CallWrite(ctx context.Context, tx StoreTx, info Info, codec Codec, arg []byte) (Outcome, error)
}

// Aggregator runs range functions: one Accumulator for each part of a range, on the node that holds the data; Merge
// on the gateway as accumulators arrive; and Result at the end.
type Aggregator interface {
	// NewAccumulator begins a run over one range. It may block until an instance is free, and the accumulator
	// occupies that instance until it is closed, so close it soon.
	NewAccumulator(ctx context.Context, codec Codec, arg []byte) (Accumulator, error)
	// Merge merges encoded accumulators into one. It does not retain any of them. It needs the run's argument because
	// the result of merging no accumulators is the neutral one, which depends on the argument.
	Merge(ctx context.Context, codec Codec, arg []byte, accs [][]byte) (Outcome, error)
	// Result merges the remaining accumulators and computes the result of the run.
	Result(ctx context.Context, codec Codec, arg []byte, accs [][]byte) (Outcome, error)
}

// Accumulator aggregates the batches of one range. It is not safe for concurrent use.
type Accumulator interface {
	// Add adds the records of a packed batch, whose keys are user keys. It neither changes nor retains the batch.
	Add(ctx context.Context, batch []byte) error
	// Encode returns the accumulator in the form that Merge and Result take. The caller owns the bytes.
	Encode(ctx context.Context) ([]byte, error)
	// Fuel returns the cost of the accumulator so far, in the unit of Outcome.Fuel.
	Fuel() uint64
	// Close releases the accumulator's resources. It must be called after an error too, and may be called twice.
	Close()
}

// Mapper runs map functions: one Mapping for each page of outputs of a range.
type Mapper interface {
	// NewMapping begins a page of outputs. It may block until an instance is free, and the mapping occupies that
	// instance until it is closed, so close it soon.
	NewMapping(ctx context.Context, codec Codec, arg []byte) (Mapping, error)
}

// Mapping computes the outputs of batches. It is not safe for concurrent use.
type Mapping interface {
	// Map returns the outputs of a packed batch, whose keys are user keys. Outputs of more than MaxOutputBytes in all
	// are an *api.LimitError. Map neither changes nor retains the batch. The caller owns the outputs.
	Map(ctx context.Context, batch []byte) (outputs [][]byte, err error)
	// Fuel returns the cost of the mapping so far, in the unit of Outcome.Fuel.
	Fuel() uint64
	// Close releases the mapping's resources. It must be called after an error too, and may be called twice.
	Close()
}

// MaxOutputBytes limits the outputs of a map function for one batch (up to 64 KiB of records, or one larger record).
// Each output counts as its length plus OutputOverhead.
const (
	MaxOutputBytes = 4 << 20
	OutputOverhead = 24
)

// Outcome is the result of a call and its cost.
type Outcome struct {
	Result []byte
	// Fuel is the cost of the call. For a guest it is the number of instructions that it executed, plus the price of
	// the host's work for it (docs/reference/abi.md lists the prices). For a native function it is the running time in
	// nanoseconds, including the time of its reads unless it is a procedure.
	Fuel uint64
}

// StoreView is the data that the server lets a call read. Keys are user keys.
type StoreView interface {
	// Get returns a value that the caller owns.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls f with packed batches in key order until f returns false. The batch is valid until f returns
	// and must not be changed.
	Scan(span Span, f func(batch []byte) bool) error
}

// StoreTx is a StoreView that can also be written. Later reads of the same call see the writes.
type StoreTx interface {
	StoreView
	// Put writes a value. It expires after ttl, or never if ttl is 0. Put does not retain key and value.
	Put(key, value []byte, ttl time.Duration) error
	Delete(key []byte) error
}
