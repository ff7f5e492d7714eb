package operators

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/udf"
)

// accumulator is the state of a query over a part of the data.
type accumulator struct {
	plan   *plan
	index  map[string]*group
	groups []*group // in order of first appearance
	buf    []byte   // scratch for the key of a group

	records, matched uint64
	mistyped         []uint64 // for each of plan.expressions, how many records had a value of the wrong type
	memory           int

	// When memory exceeds limit within a chunk, spill is called to lower it. If spill is nil, the query fails.
	limit int
	spill func() error

	notes *notes // nil: the query asks for none

	onMistyped func(f *frame, expression string) // may be nil
}

type group struct {
	key   string // the group's values, encoded by appendValue
	rows  uint64
	cells []cell // one for each of plan.arguments
}

func newAccumulator(p *plan) *accumulator {
	a := &accumulator{plan: p, limit: MaxMemory, index: map[string]*group{}, mistyped: make([]uint64, p.expressionCount())}
	if len(p.groups) == 0 {
		a.group(nil)
	}
	if p.notes {
		a.notes = newNotes(p)
	}
	return a
}

// noLimit is the limit of an accumulator whose owner bounds its memory.
const noLimit = math.MaxInt

var (
	_ udf.Fold            = (*accumulator)(nil)
	_ columns.Accumulator = (*accumulator)(nil)
)

// Needs returns the fields of the query.
func (a *accumulator) Needs() (columns.Needs, bool) { return a.plan.inputs.needs() }

// Add adds the records of a packed batch.
func (a *accumulator) Add(_ context.Context, batch []byte) error {
	return a.plan.inputs.visitBatch(api.FunctionQuery, batch, a.addChunk)
}

// AddBlock adds the records of a block.
func (a *accumulator) AddBlock(_ context.Context, b *columns.Block) error {
	return visitBlock(b, a.addChunk)
}

func (a *accumulator) addChunk(f *frame) error {
	a.observe(f)
	return a.aggregate(f, a.filter(f))
}

// observe counts the records of a chunk, and takes notes about them.
func (a *accumulator) observe(f *frame) {
	a.records += uint64(f.n)
	if a.notes != nil {
		a.notes.observe(f)
	}
}

// filter returns the rows that meet the condition.
func (a *accumulator) filter(f *frame) selection {
	rows := f.filter(a.plan.where)
	a.countMistyped(f, 0)
	return rows
}

// countMistyped counts the rows in which the expression that was evaluated last had a value of the wrong type.
func (a *accumulator) countMistyped(f *frame, expression int) {
	if f.mistypedRows == 0 {
		return
	}
	if a.notes != nil && a.notes.reasons[expression] == "" {
		a.notes.reasons[expression] = f.firstMismatch.reason(a.plan.expressions()[expression], f.key(f.firstRow))
	}
	if a.onMistyped != nil {
		a.onMistyped(f, a.plan.expressions()[expression])
	}
	a.mistyped[expression] += uint64(f.mistypedRows)
	f.forgetMismatches()
}

// group returns the group with a key, and creates it if it does not exist.
func (a *accumulator) group(key []byte) *group {
	if g := a.index[string(key)]; g != nil {
		return g
	}
	g := &group{key: string(key), cells: make([]cell, len(a.plan.arguments))}
	a.memory += groupSize + len(key)
	for i := range g.cells {
		var size int
		g.cells[i], size = newCell(&a.plan.arguments[i])
		a.memory += size
	}
	a.index[g.key] = g
	a.groups = append(a.groups, g)
	return g
}

// checkSize returns an error if the accumulator exceeds the limits on the number of groups or on their memory.
func (a *accumulator) checkSize() error {
	if n := len(a.groups); n > MaxGroups {
		return &api.LimitError{What: "groups of a query", Limit: MaxGroups, Got: int64(n)}
	}
	if a.memory > MaxMemory {
		return &api.LimitError{What: "memory of " + a.describe(), Limit: MaxMemory, Got: int64(a.memory)}
	}
	return nil
}

// describe names the groups in the error for a limit.
func (a *accumulator) describe() string {
	if slices.ContainsFunc(a.plan.arguments, func(x argument) bool { return x.features&featExact != 0 }) {
		return "the distinct values that the exact aggregates of a query hold (distinct, median and p0 to p100 are approximate and need less)"
	}
	return fmt.Sprintf("the %d groups of a query", len(a.groups))
}

// appendValue encodes a value such that equal values have equal encodings. decoder.value is the inverse. REQUIRES: v
// is normalized (value.normal).
func appendValue(dst []byte, v value) []byte {
	dst = append(dst, byte(v.kind))
	switch v.kind {
	case kindBool:
		return append(dst, byte(v.bits))
	case kindInt:
		return binary.AppendVarint(dst, v.int())
	case kindFloat:
		return binary.LittleEndian.AppendUint64(dst, v.bits)
	case kindText:
		dst = binary.AppendUvarint(dst, uint64(len(v.text)))
		return append(dst, v.text...)
	}
	return dst
}

// Merge adds an encoded accumulator of the same query.
func (a *accumulator) Merge(encoded []byte) error {
	if err := a.merge(encoded); err != nil {
		return err
	}
	return a.checkSize()
}

// Result returns the answer of the query as JSON (api.QueryResult).
func (a *accumulator) Result() ([]byte, error) { return a.plan.result(a) }
