package udf

import (
	"bytes"
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf/internal/shape"
)

// MapBatch computes the outputs of one packed batch and passes each to emit.
type MapBatch func(ctx context.Context, packed []byte, emit func([]byte) error) error

// BeginMap decodes the argument of a map function and returns the function for its batches.
type BeginMap func(arg []byte) (MapBatch, error)

// newMapping wraps a typed map function into one that takes and returns bytes.
func newMapping[In, Out any](n *native, f func(context.Context, In, []byte, func(Out) error) error) BeginMap {
	in, out := argumentOf[In](n), resultOf[Out](n, "output")
	return func(arg []byte) (MapBatch, error) {
		v, err := decodeArgument(n, in, arg)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context, batch []byte, emit func([]byte) error) error {
			var failed error
			err := f(ctx, v, batch, func(o Out) error {
				if failed != nil {
					return failed
				}
				var encoded []byte
				if encoded, failed = out.Encode(o); failed != nil {
					return failed
				}
				return emit(encoded)
			})
			if err == nil {
				err = failed // the function ignored it, and an output is missing
			}
			return err
		}, nil
	}
}

// nativeMapping is the Mapping of a native map function.
type nativeMapping struct {
	nativeRun
	mapBatch MapBatch
	blocks   BlockMapper // nil unless MapOfBlocks declared the function
}

// NewMapping begins a page of outputs.
func (n *native) NewMapping(ctx context.Context, codec Codec, arg []byte) (Mapping, error) {
	if err := CheckCall(n, KindMap, codec); err != nil {
		return nil, err
	}
	m := &nativeMapping{nativeRun: nativeRun{n: n}}
	_, err := m.step(ctx, func() (_ []byte, err error) {
		// The function may retain parts of the argument until the page ends.
		if n.blockMapping == nil {
			m.mapBatch, err = n.mapping(bytes.Clone(arg))
		} else if m.blocks, err = n.blockMapping(bytes.Clone(arg)); err == nil {
			m.mapBatch = m.blocks.Map
		}
		return nil, err
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (m *nativeMapping) Map(ctx context.Context, b []byte) ([][]byte, error) {
	if err := CheckBatch(m.n.name, &m.n.can, b); err != nil {
		return nil, err
	}
	return m.collect(ctx, func(emit func([]byte) error) error {
		return m.n.schema.Batch(shape.LogOf(ctx), b, func(input []byte) error { return m.mapBatch(ctx, input, emit) })
	})
}

// collect runs one step of the function, and returns what it emits.
func (m *nativeMapping) collect(ctx context.Context, f func(emit func([]byte) error) error) ([][]byte, error) {
	out := outputs{ctx: ctx, name: m.n.name, can: &m.n.can}
	_, err := m.step(ctx, func() ([]byte, error) { return nil, f(out.emit) })
	if out.failed != nil {
		return nil, out.failed // even if the function ignored the error
	}
	return out.list, err
}

// outputs collects the outputs of one batch. After the first error every emit returns it again.
type outputs struct {
	ctx    context.Context
	name   string
	can    *Capabilities
	list   [][]byte
	bytes  int
	failed error
}

func (o *outputs) emit(encoded []byte) error {
	if o.failed != nil {
		return o.failed
	}
	if o.failed = o.ctx.Err(); o.failed != nil {
		return o.failed
	}
	if o.failed = CheckResult(o.name, "output", o.can, len(encoded)); o.failed != nil {
		return o.failed
	}
	if o.bytes += len(encoded) + OutputOverhead; o.bytes > MaxOutputBytes {
		o.failed = TooManyOutputs(o.name, o.bytes)
		return o.failed
	}
	// Clone: a raw output may alias the batch, or a buffer that the function reuses.
	o.list = append(o.list, bytes.Clone(encoded))
	return nil
}

// TooManyOutputs returns the error for a map function whose outputs for one batch exceed MaxOutputBytes.
func TooManyOutputs(function string, got int) error {
	return &api.LimitError{
		What: fmt.Sprintf("outputs of function %q for one batch", function), Limit: MaxOutputBytes, Got: int64(got),
	}
}
