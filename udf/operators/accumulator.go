package operators

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/packed"
	"github.com/locuskv/locus/udf"
)

// accumulator is the state of a query over a part of the data.
type accumulator struct {
	plan   *plan
	record record
	index  map[string]*group
	groups []*group // in order of first appearance
	// last is the group of the previous record, and lastText the text that identifies it, if it is a single text.
	// Records come in key order, so most belong to the same group as the previous one.
	last     *group
	lastText []byte
	buf      []byte // scratch for the key of a group

	records, matched uint64
	mistyped         []uint64 // for each of plan.expressions, how many records had a value of the wrong type
	memory           int

	runs  *runs  // nil: the query has no fast path
	notes *notes // nil: the query asks for none
}

type group struct {
	key   string // the group's values, encoded by appendValue
	rows  uint64
	cells []cell // one for each of plan.arguments
}

func newAccumulator(p *plan) *accumulator {
	a := &accumulator{plan: p, index: map[string]*group{}, mistyped: make([]uint64, p.expressionCount())}
	if len(p.groups) == 0 {
		a.last = a.group(nil)
	}
	if p.canUseRuns() {
		a.runs = new(runs)
	}
	if p.notes {
		a.notes = newNotes(p)
	}
	return a
}

var _ udf.Fold = (*accumulator)(nil)

// Add adds the records of a packed batch.
func (a *accumulator) Add(_ context.Context, batch []byte) error {
	if a.notes != nil {
		a.notes.observe(batch)
	}
	if a.runs != nil {
		err := a.addRuns(batch)
		if errors.As(err, new(*packed.FormatError)) {
			return udf.DamagedBatch(api.FunctionQuery, err)
		}
		return err
	}
	r := packed.NewReader(batch)
	if a.plan.where == nil && len(a.plan.groups) == 0 && len(a.plan.arguments) == 0 {
		n := uint64(0)
		for r.Next() {
			n++
		}
		a.records, a.matched, a.last.rows = a.records+n, a.matched+n, a.last.rows+n
	} else {
		for r.Next() {
			a.record.key, a.record.value = r.Key(), r.Value()
			a.add()
			if a.memory > MaxMemory || len(a.groups) > MaxGroups {
				return a.checkSize()
			}
		}
	}
	if err := r.Err(); err != nil {
		return udf.DamagedBatch(api.FunctionQuery, err)
	}
	return nil
}

// add adds the current record.
func (a *accumulator) add() {
	a.record.scratch = a.record.scratch[:0]
	a.records++
	if a.plan.where == nil || a.fits() {
		a.addToGroup()
	}
}

// fits reports whether the condition is true of the current record. REQUIRES: there is one.
func (a *accumulator) fits() bool {
	r := &a.record
	ok := a.plan.where.eval(r)
	if ok.kind != kindBool && ok.kind != kindNull {
		r.mismatch(ok, aBool)
	}
	if r.mistyped {
		a.countMistyped(0)
	}
	return ok.isTrue()
}

// addToGroup adds the current record to its group.
func (a *accumulator) addToGroup() {
	a.matched++
	g := a.currentGroup()
	g.rows++
	for i := range a.plan.arguments {
		a.addArgument(g, i)
	}
}

// addArgument adds the value that an argument has in the current record to a group.
func (a *accumulator) addArgument(g *group, i int) {
	arg, r := &a.plan.arguments[i], &a.record
	if arg.useIntEval {
		if x, ok := arg.intEval(r); ok {
			a.memory += g.cells[i].addInteger(arg.features, x)
			return
		}
	}
	if v := arg.eval(r); v.kind != kindNull {
		a.memory += g.cells[i].add(arg.features, r, v)
	}
	if r.mistyped {
		a.countMistyped(1 + len(a.plan.groups) + i)
	}
}

// countMistyped counts a record in which an expression had a value of the wrong type.
func (a *accumulator) countMistyped(expression int) {
	if a.notes != nil && a.notes.reasons[expression] == "" {
		a.notes.reasons[expression] = a.record.reason(a.plan.expressions()[expression])
	}
	a.record.mistyped = false
	a.mistyped[expression]++
}

// currentGroup returns the group of the current record.
func (a *accumulator) currentGroup() *group {
	p, r := a.plan, &a.record
	switch len(p.groups) {
	case 0:
		return a.last
	case 1:
		if n := len(a.lastText); p.groups[0].part == 0 && a.last != nil && len(r.key) > n && r.key[n] == p.delimiter && string(r.key[:n]) == string(a.lastText) {
			return a.last
		}
		v := p.groups[0].eval(r)
		if v.kind == kindJSON || r.mistyped {
			v = a.noGroup(0, v)
		}
		if v.kind != kindText {
			a.buf = appendValue(a.buf[:0], v.normal())
			return a.group(a.buf)
		}
		if a.last != nil && string(v.text) == string(a.lastText) {
			return a.last
		}
		a.buf = appendValue(a.buf[:0], v)
		a.last = a.group(a.buf)
		a.lastText = append(a.lastText[:0], v.text...)
		return a.last
	}
	a.buf = a.buf[:0]
	for i := range p.groups {
		a.buf = appendValue(a.buf, a.groupValue(i))
	}
	return a.group(a.buf)
}

// groupValue returns the normalized value that an expression of the groups has in the current record.
func (a *accumulator) groupValue(i int) value {
	v := a.plan.groups[i].eval(&a.record)
	if v.kind == kindJSON || a.record.mistyped {
		return a.noGroup(i, v)
	}
	return v.normal()
}

// noGroup counts a value of the wrong type in an expression of the groups, and returns null.
func (a *accumulator) noGroup(i int, v value) value {
	a.record.mismatch(v, aScalar) // unless an operation has noted one
	a.countMistyped(1 + i)
	return null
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
