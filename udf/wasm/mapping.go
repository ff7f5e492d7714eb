package wasm

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/shape"
)

// mapping computes one page of outputs of a map function, on one instance.
type mapping struct{ *accumulator }

var _ columns.Mapping = (*mapping)(nil)

func (m *mapping) Map(ctx context.Context, batch []byte) (list [][]byte, err error) {
	m.startInput(batch)
	if err := m.check(batch); err != nil {
		return nil, err
	}
	err = m.schema.Batch(shape.LogOf(ctx), batch, func(input []byte) (err error) {
		list, err = m.run(ctx, input)
		return err
	})
	return list, err
}

func (m *mapping) MapBlock(ctx context.Context, b *columns.Block) (list [][]byte, err error) {
	m.startInput(b.Start)
	if err := m.check(m.schema.Denied(b)); err != nil {
		return nil, err
	}
	err = m.schema.Block(shape.LogOf(ctx), b, func(input []byte) (err error) {
		list, err = m.run(ctx, input)
		return err
	})
	return list, err
}

// run passes a batch to the guest and returns its outputs: first those that the guest emitted, then those in the
// bytes that it returned.
func (m *mapping) run(ctx context.Context, batch []byte) (list [][]byte, err error) {
	err = m.enter(ctx, env{mapping: true}, func(ctx context.Context) error {
		i := m.instance
		ptr, n, err := i.copyIn(ctx, batch)
		if err != nil {
			return err
		}
		at, err := i.call(ctx, &exportMap, ptr, n)
		if err != nil {
			return err
		}
		b, err := i.copyOut(at, "outputs for one batch")
		if err == nil {
			list, err = i.env.outputs.cut(b)
		}
		return err
	})
	return list, err
}

// outputs collects the outputs of a map function for one batch.
type outputs struct {
	function string
	can      *udf.Capabilities
	list     [][]byte
	size     int // total length, plus udf.OutputOverhead for each output
}

// add adds a copy of an output.
func (o *outputs) add(output []byte) error {
	if err := o.count(output); err != nil {
		return err
	}
	o.list = append(o.list, bytes.Clone(output))
	return nil
}

func (o *outputs) count(output []byte) error {
	if err := udf.CheckResult(o.function, "output", o.can, len(output)); err != nil {
		return err
	}
	if o.size += len(output) + udf.OutputOverhead; o.size > udf.MaxOutputBytes {
		return udf.TooManyOutputs(o.function, o.size)
	}
	return nil
}

// cut splits the bytes that the guest returned into outputs, and returns all outputs of the batch. It retains b,
// which is the host's copy.
func (o *outputs) cut(b []byte) ([][]byte, error) {
	for n := 1; len(b) > 0; n++ {
		output, rest, whole := cutLengthPrefixed(b)
		if !whole {
			return nil, &api.FunctionError{
				Function: o.function, Code: udf.CodeCrashed,
				Message: fmt.Sprintf("the last of the %d outputs that it returned is truncated", n),
			}
		}
		if err := o.count(output); err != nil {
			return nil, err
		}
		o.list = append(o.list, output)
		b = rest
	}
	return o.list, nil
}

// cutLengthPrefixed splits off the first item of a list in which each item follows its length in 4 bytes. whole is
// false if the item is truncated.
func cutLengthPrefixed(b []byte) (item, rest []byte, whole bool) {
	const header = 4
	if len(b) < header {
		return nil, nil, false
	}
	n := binary.LittleEndian.Uint32(b)
	if b = b[header:]; uint64(n) > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:n:n], b[n:], true
}
