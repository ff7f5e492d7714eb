package operators

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/columns"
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
	a.mistyped[expression] += uint64(f.mistypedRows)
	f.forgetMismatches()
}

// aggregate adds some rows to their groups.
func (a *accumulator) aggregate(f *frame, rows selection) error {
	if len(rows) == 0 {
		return nil
	}
	a.matched += uint64(len(rows))
	if err := a.assignGroups(f, rows); err != nil {
		return err
	}
	return a.addArguments(f, rows)
}

// assignGroups sets the group of each row in the frame, and counts the row there.
func (a *accumulator) assignGroups(f *frame, rows selection) error {
	values := a.groupValues(f, rows)
	leaders := rows[:1]
	if slices.ContainsFunc(values, func(v *vector) bool { return !v.constant }) {
		leaders = f.matcher.match(rows, values...)
	}
	for _, i := range leaders {
		a.buf = a.buf[:0]
		for _, v := range values {
			a.buf = appendValue(a.buf, v.at(i).normal())
		}
		f.groups[i] = a.group(a.buf)
		if a.spill == nil && (a.memory > a.limit || len(a.groups) > MaxGroups) {
			return a.checkSize()
		}
	}
	if len(leaders) == 1 {
		g := f.groups[rows[0]]
		g.rows += uint64(len(rows))
		fill(f.groups[:f.n], g)
		return nil
	}
	for _, i := range rows {
		g := f.groups[f.matcher.leader[i]]
		g.rows++
		f.groups[i] = g
	}
	return nil
}

// groupValues evaluates the expressions of the groups.
func (a *accumulator) groupValues(f *frame, rows selection) []*vector {
	first := f.depth
	for i := range a.plan.groups {
		f.groupValue(&a.plan.groups[i], rows)
		a.countMistyped(f, 1+i)
	}
	return f.stack[first:f.depth]
}

// groupValue evaluates the expression of a group. It is null where it is an object or a list, or has met a mismatch.
func (f *frame) groupValue(c *compiled, rows selection) *vector {
	v := f.evaluate(c.expr, rows)
	if v.constant && v.value.kind != kindJSON && f.mistypedRows == 0 {
		return v
	}
	v.spread(f.n)
	v.constant = false
	for _, i := range rows {
		if v.kinds[i] == kindJSON || f.mistyped[i] {
			f.mismatch(v.at(i), aScalar, i) // unless an operation has noted one
			v.put(i, null)
		}
	}
	return v
}

// addArguments adds the values of the arguments to the groups that the rows have in the frame.
func (a *accumulator) addArguments(f *frame, rows selection) error {
	for i := range a.plan.arguments {
		v := f.evaluate(a.plan.arguments[i].expr, rows)
		v.spread(f.n)
		for rest := rows; len(rest) > 0; {
			if rest = a.addValues(f, i, v, rest); a.memory <= a.limit {
				continue
			}
			if a.spill == nil {
				return a.checkSize()
			}
			if err := a.spill(); err != nil {
				return err
			}
		}
		f.depth--
		a.countMistyped(f, 1+len(a.plan.groups)+i)
	}
	return nil
}

// addValues adds the values of one argument until the memory exceeds its limit, and returns the remaining rows.
func (a *accumulator) addValues(f *frame, argument int, v *vector, rows selection) selection {
	features := a.plan.arguments[argument].features
	for n, i := range rows {
		c, grown := &f.groups[i].cells[argument], 0
		switch k := v.kinds[i]; {
		case k == kindInt && features == featNumbers:
			c.values++
			c.numbers.addInteger(v.words[i])
		case k == kindInt && features&featLists == 0:
			grown = c.addInteger(features, v.words[i])
		case k == kindFloat && features == featNumbers:
			c.values++
			c.floats++
			c.addFloat(math.Float64frombits(uint64(v.words[i])))
		case k != kindNull:
			grown = c.add(features, &f.state, v.at(i))
			f.attribute(i)
		}
		if grown != 0 {
			if a.memory += grown; a.memory > a.limit {
				return rows[n+1:]
			}
		}
	}
	return nil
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
		return &api.LimitError{What: fmt.Sprintf("memory of the %d groups of a query", len(a.groups)), Limit: MaxMemory, Got: int64(a.memory)}
	}
	return nil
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
