package operators

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf"
)

// Functions returns the built-in functions that execute queries. Each call returns functions with plan caches of
// their own, so a node calls it once.
func Functions() []udf.Function {
	queries := &planCache{function: api.FunctionQuery, compile: newPlan}
	projections := &planCache{function: api.FunctionSelect, compile: newProjection}
	query := func(arg []byte) (udf.Fold, error) {
		p, err := queries.get(arg)
		if err != nil {
			return nil, err
		}
		return newAccumulator(p), nil
	}
	project := func(arg []byte) (udf.BlockMapper, error) {
		p, err := projections.get(arg)
		if err != nil {
			return nil, err
		}
		return &projection{plan: p}, nil
	}
	return []udf.Function{
		udf.RangeOf(api.FunctionQuery, query, udf.Deterministic()),
		udf.MapOfBlocks(api.FunctionSelect, project),
		udf.RangeOf(api.FunctionDescribe, newDescriber, udf.Deterministic()),
	}
}

// projection returns a row, as a JSON array, for each record that meets the condition.
type projection struct {
	plan *plan
	row  []byte
}

// Needs returns the fields of the query.
func (p *projection) Needs() (columns.Needs, bool) { return p.plan.inputs.needs() }

// Map emits the rows of a packed batch.
func (p *projection) Map(_ context.Context, batch []byte, emit func([]byte) error) error {
	return p.plan.inputs.visitBatch(api.FunctionSelect, batch, func(f *frame) error { return p.mapChunk(f, emit) })
}

// MapBlock emits the rows of a block.
func (p *projection) MapBlock(_ context.Context, b *columns.Block, emit func([]byte) error) error {
	return visitBlock(b, func(f *frame) error { return p.mapChunk(f, emit) })
}

func (p *projection) mapChunk(f *frame, emit func([]byte) error) error {
	rows := f.filter(p.plan.where)
	first := f.depth
	for i := range p.plan.arguments {
		f.evaluate(p.plan.arguments[i].expr, rows)
	}
	for _, i := range rows {
		p.row = append(p.row[:0], '[')
		for _, v := range f.stack[first:f.depth] {
			p.row = append(v.at(i).appendJSON(p.row), ',')
		}
		p.row[len(p.row)-1] = ']'
		if err := emit(p.row); err != nil {
			return err
		}
	}
	return nil
}
