package udf

import (
	"context"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf/internal/shape"
)

// This file lets native functions take blocks of columns from the scan cache instead of packed batches. Functions with a
// row type do so through their schema, and the built-in operators take the blocks themselves.

var (
	_ columns.Accumulator = (*nativeAccumulator)(nil)
	_ columns.Mapping     = (*nativeMapping)(nil)
)

// BlockMapper is a run of a built-in map function that can take blocks of columns. Other programs use MapRows.
type BlockMapper interface {
	columns.Consumer
	Map(ctx context.Context, packed []byte, emit func([]byte) error) error
	MapBlock(ctx context.Context, b *columns.Block, emit func([]byte) error) error
}

// MapOfBlocks is MapOf for a BlockMapper.
func MapOfBlocks(name string, begin func(arg []byte) (BlockMapper, error), options ...Option) Function {
	n := declare(name, KindMap, options)
	n.refuseNil(begin == nil)
	n.blockMapping = begin
	return n
}

func (a *nativeAccumulator) Needs() (columns.Needs, bool) {
	if fold, ok := a.fold.(columns.Accumulator); ok && !a.n.can.Reads.Restricted {
		return fold.Needs()
	}
	return a.n.schema.Needs()
}

func (a *nativeAccumulator) AddBlock(ctx context.Context, b *columns.Block) error {
	if err := a.checkBlock(b); err != nil {
		return err
	}
	_, err := a.step(ctx, func() ([]byte, error) {
		if fold, ok := a.fold.(columns.Accumulator); ok {
			return nil, fold.AddBlock(ctx, b)
		}
		return nil, a.n.schema.Parts(shape.LogOf(ctx), b, nil, func(input []byte) error { return a.fold.Add(ctx, input) })
	})
	return err
}

func (m *nativeMapping) Needs() (columns.Needs, bool) {
	if m.blocks != nil && !m.n.can.Reads.Restricted {
		return m.blocks.Needs()
	}
	return m.n.schema.Needs()
}

func (m *nativeMapping) MapBlock(ctx context.Context, b *columns.Block) ([][]byte, error) {
	if err := m.checkBlock(b); err != nil {
		return nil, err
	}
	return m.collect(ctx, func(emit func([]byte) error) error {
		if m.blocks != nil {
			return m.blocks.MapBlock(ctx, b, emit)
		}
		return m.n.schema.Block(shape.LogOf(ctx), b, func(input []byte) error { return m.mapBatch(ctx, input, emit) })
	})
}

// checkBlock is CheckBatch for a block. A function without a schema gets blocks only if it may read all keys.
func (a *nativeRun) checkBlock(b *columns.Block) error {
	if a.n.schema == nil {
		return nil
	}
	return CheckBatch(a.n.name, &a.n.can, a.n.schema.Denied(b))
}
