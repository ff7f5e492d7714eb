package udf

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf/internal/coder"
	"github.com/locuskv/locus/udf/internal/shape"
)

// beginFold decodes the argument of a range function and returns the neutral accumulator.
type beginFold func(arg []byte) (Fold, error)

// Fold is an accumulator of a range function that works on bytes instead of Go types. An Aggregate is wrapped into
// one; RangeOf takes functions that implement it themselves.
type Fold interface {
	// Add adds the records of a packed batch (docs/reference/abi.md has the format). It must neither change nor retain the
	// batch, and must return an error if the batch is damaged.
	Add(ctx context.Context, packed []byte) error
	// Merge adds an accumulator that Encode returned. The Fold owns the bytes.
	Merge(encoded []byte) error
	Encode() ([]byte, error)
	Result() ([]byte, error)
}

type typedAggregate[In, Acc, Out any] struct {
	n   *native
	a   Aggregate[In, Acc, Out]
	add func(context.Context, Acc, []byte) (Acc, error)
	in  coder.Coder[In]
	acc coder.AccumulatorCoder[Acc]
	out coder.Coder[Out]
}

// newAggregate wraps a typed range function, whose batches go to add instead of a.Add.
func newAggregate[In, Acc, Out any](n *native, a Aggregate[In, Acc, Out], hasAdd bool, add func(context.Context, Acc, []byte) (Acc, error)) beginFold {
	if a.Init == nil || !hasAdd || a.Merge == nil || a.Result == nil {
		n.refuse("aggregate", errors.New("functions Init, Add, Merge and Result must all be set"))
	}
	in, out := argumentOf[In](n), resultOf[Out](n, "result")
	acc, err := coder.Accumulator[Acc]()
	n.refuse("accumulator", err)
	t := &typedAggregate[In, Acc, Out]{n: n, a: a, add: add, in: in, acc: acc, out: out}
	return t.begin
}

func (t *typedAggregate[In, Acc, Out]) begin(arg []byte) (Fold, error) {
	in, err := decodeArgument(t.n, t.in, arg)
	if err != nil {
		return nil, err
	}
	acc, err := t.a.Init(in)
	return &typedFold[In, Acc, Out]{t: t, arg: arg, acc: acc}, err
}

type typedFold[In, Acc, Out any] struct {
	t   *typedAggregate[In, Acc, Out]
	arg []byte
	acc Acc
	// used says that acc holds more than Init's neutral value, so Merge must merge into it instead of replacing it.
	used bool
}

func (f *typedFold[In, Acc, Out]) Add(ctx context.Context, batch []byte) (err error) {
	f.used = true
	f.acc, err = f.t.add(ctx, f.acc, batch)
	return err
}

// DamagedBatch returns the error for a function that was given bytes that are not a valid packed batch.
func DamagedBatch(function string, err error) error {
	return &api.InternalError{Reason: fmt.Sprintf("function %q was given a corrupt batch: %v", function, err)}
}

func (f *typedFold[In, Acc, Out]) Merge(encoded []byte) error {
	if f.t.acc.IsNeutral(encoded) {
		return nil
	}
	acc, err := f.t.acc.Decode(encoded)
	if err != nil {
		return fmt.Errorf("an accumulator can't be read: %w", err)
	}
	if f.used {
		if acc, err = f.t.a.Merge(f.acc, acc); err != nil {
			return err
		}
	}
	f.acc, f.used = acc, true
	return nil
}

func (f *typedFold[In, Acc, Out]) Encode() ([]byte, error) {
	return f.t.acc.Encode(f.acc, f.used, func() (first Acc, err error) {
		in, err := f.t.in.Decode(f.arg)
		if err != nil {
			return first, err
		}
		return f.t.a.Init(in)
	})
}

func (f *typedFold[In, Acc, Out]) Result() ([]byte, error) {
	out, err := f.t.a.Result(f.acc)
	if err != nil {
		return nil, err
	}
	return f.t.out.Encode(out)
}

// nativeAccumulator is the Accumulator of a native range function.
type nativeAccumulator struct {
	nativeRun
	fold Fold
}

// nativeRun runs the steps of one run of a native range or map function, and sums up their cost.
type nativeRun struct {
	n    *native
	fuel uint64
}

// NewAccumulator begins a run over one range.
func (n *native) NewAccumulator(ctx context.Context, codec Codec, arg []byte) (Accumulator, error) {
	if err := CheckCall(n, KindRange, codec); err != nil {
		return nil, err
	}
	a := &nativeAccumulator{nativeRun: nativeRun{n: n}}
	_, err := a.step(ctx, func() (_ []byte, err error) {
		// The accumulator may retain parts of the argument for the whole run.
		a.fold, err = n.begin(bytes.Clone(arg))
		return nil, err
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

func (a *nativeAccumulator) Add(ctx context.Context, b []byte) error {
	if err := CheckBatch(a.n.name, &a.n.can, b); err != nil {
		return err
	}
	_, err := a.step(ctx, func() ([]byte, error) {
		return nil, a.n.schema.Batch(shape.LogOf(ctx), b, func(input []byte) error { return a.fold.Add(ctx, input) })
	})
	return err
}

func (a *nativeAccumulator) Encode(ctx context.Context) ([]byte, error) {
	return a.step(ctx, func() ([]byte, error) {
		b, err := a.fold.Encode()
		if err == nil {
			err = CheckResult(a.n.name, "accumulator", &a.n.can, len(b))
		}
		return bytes.Clone(b), err
	})
}

func (a *nativeRun) Fuel() uint64 { return a.fuel }
func (a *nativeRun) Close()       {}

// step runs one step of the function.
func (a *nativeRun) step(ctx context.Context, f func() ([]byte, error)) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	began := time.Now()
	b, err := a.n.protect(ctx, f)
	a.fuel += nanosSince(began)
	return b, err
}

// Merge merges encoded accumulators into one.
func (n *native) Merge(ctx context.Context, codec Codec, arg []byte, accs [][]byte) (Outcome, error) {
	return n.reduce(ctx, codec, arg, accs, Fold.Encode, "accumulator")
}

// Result merges the remaining accumulators and computes the result of the run.
func (n *native) Result(ctx context.Context, codec Codec, arg []byte, accs [][]byte) (Outcome, error) {
	return n.reduce(ctx, codec, arg, accs, Fold.Result, "result")
}

func (n *native) reduce(ctx context.Context, codec Codec, arg []byte, accs [][]byte, last func(Fold) ([]byte, error), what string) (Outcome, error) {
	acc, err := n.NewAccumulator(ctx, codec, arg)
	if err != nil {
		return Outcome{}, err
	}
	a := acc.(*nativeAccumulator)
	for _, encoded := range accs {
		// Clone: a decoded accumulator may alias the bytes it was decoded from.
		encoded = bytes.Clone(encoded)
		if _, err := a.step(ctx, func() ([]byte, error) { return nil, a.fold.Merge(encoded) }); err != nil {
			return Outcome{}, err
		}
	}
	b, err := a.step(ctx, func() ([]byte, error) { return last(a.fold) })
	if err == nil {
		err = CheckResult(n.name, what, &n.can, len(b))
	}
	if err != nil {
		return Outcome{}, err
	}
	return Outcome{Result: bytes.Clone(b), Fuel: a.fuel}, nil
}
