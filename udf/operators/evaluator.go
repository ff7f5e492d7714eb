package operators

import "github.com/locuskv/locus/internal/record/columns"

// expr is a node of a compiled expression. It is immutable.
//
// Invariant: a row has the value and the first mismatch that it would have if it were evaluated alone. So a node
// evaluates its operands from left to right, and each only for the rows whose result depends on it.
type expr interface {
	// eval sets some rows of out, of which there is at least one. The vectors that it pushes are released after it.
	eval(f *frame, rows selection, out *vector)
}

type constantExpr struct{ value value }

func (e *constantExpr) eval(_ *frame, _ selection, out *vector) { out.setConstant(e.value) }

// operation is an operator or function that always evaluates all its operands.
type operation struct {
	a, b expr // b is nil if there is one operand
	// of defines the operation. It is called once for each different combination of operands in a chunk, so for a string
	// field at most about once for each entry of its dictionary.
	of func(r *evalState, v, w value) value
	// The kernels, which may be nil, take the place of that for common types: onNumbers in all rows, and onTexts once
	// for each different combination.
	onNumbers, onTexts kernel
}

func unaryOf(x expr, of func(r *evalState, v, _ value) value) expr { return &operation{a: x, of: of} }

func (e *operation) eval(f *frame, rows selection, out *vector) {
	a := f.evaluate(e.a, rows)
	b := noOperand
	if e.b != nil {
		b = f.evaluate(e.b, rows)
	}
	if a.constant && b.constant {
		out.setConstant(e.of(&f.state, a.value, b.value))
		f.attribute(rows...)
		return
	}
	out.reset()
	a.spread(f.n)
	b.spread(f.n)
	if e.onNumbers != nil {
		rows = e.onNumbers.run(out, a, b, rows, a.rows[:0])
	}
	if len(rows) > 0 {
		e.evalDistinct(f, rows, out, a, b)
	}
}

// evalDistinct computes one of the rows that have equal operands, and copies its result to the others.
func (e *operation) evalDistinct(f *frame, rows selection, out, a, b *vector) {
	leaders := f.matcher.match(rows, a, b)
	if e.onTexts != nil {
		leaders = e.onTexts.run(out, a, b, leaders, leaders[:0])
	}
	var failed [chunkLen]bool
	for _, i := range leaders {
		out.put(i, e.of(&f.state, a.at(i), b.at(i)))
		if failed[i] = f.state.mistyped; failed[i] {
			f.attribute(i)
		}
	}
	for _, i := range rows {
		leader := f.matcher.leader[i]
		out.kinds[i], out.words[i] = out.kinds[leader], out.words[leader]
		if failed[leader] {
			f.mismatch(null, nil, i) // only the first row needs the details, and the leader precedes this one
		}
	}
}

// noOperand is the second operand of operations that have one. It is never changed.
var noOperand = &vector{constant: true}

// boundedExpr is the comparison of a field with a constant. It does not read a column whose bounds decide it.
type boundedExpr struct {
	comparison expr
	field      fieldExpr
	constant   value
	want       [3]value // for a field that is less, equal and greater
}

func (e *boundedExpr) eval(f *frame, rows selection, out *vector) {
	if f.n > 1 {
		if v := e.decide(f.block.Columns[e.field]); v.kind != kindNull {
			out.setConstant(v)
			return
		}
	}
	e.comparison.eval(f, rows, out)
}

// decide returns the result that all records of a column have, or null if its bounds don't tell.
func (e *boundedExpr) decide(c *columns.Column) value {
	least, greatest, ok := c.Bounds()
	if !ok || c.KindSet().Has(columns.Missing) || c.KindSet().Has(columns.Null) ||
		fieldKinds[least.Kind].class() != e.constant.kind.class() {
		return null
	}
	possible := e.want[compareValues(fieldValue(&least), e.constant)+1 : compareValues(fieldValue(&greatest), e.constant)+2]
	for _, v := range possible {
		if v.bits != possible[0].bits {
			return null
		}
	}
	return possible[0]
}

// logicExpr is "and" or "or", with SQL's three-valued logic: null means unknown, and "false and null" is false.
type logicExpr struct {
	a, b    expr
	sites   [2]*site
	decides int64 // the operand that decides the result: 0 for "and", 1 for "or"
}

func (e *logicExpr) eval(f *frame, rows selection, out *vector) {
	e.a.eval(f, rows, out)
	open := rows
	if !out.constant {
		open = e.undecided(f, rows, out)
	} else if out.value = f.truth(out.value, e.sites[0], rows); e.isDecisive(out.value) {
		return
	}
	if len(open) == 0 {
		return
	}
	b := f.evaluate(e.b, open)
	if b.constant {
		w := f.truth(b.value, e.sites[1], open)
		if e.isDecisive(w) || out.constant && out.value.kind == kindBool {
			out.setConstant(w)
		}
		if out.constant {
			return
		}
	}
	b.spread(f.n)
	out.spread(f.n)
	out.constant = false
	for _, i := range open {
		k := b.kinds[i]
		if k == kindBool && (out.kinds[i] == kindBool || b.words[i] == e.decides) {
			out.kinds[i], out.words[i] = kindBool, b.words[i]
		} else {
			out.kinds[i] = kindNull
			if k > kindBool {
				f.mismatch(b.at(i), e.sites[1], i)
			}
		}
	}
}

func (e *logicExpr) isDecisive(v value) bool { return v.kind == kindBool && v.int() == e.decides }

// undecided returns the rows whose result depends on the second operand.
func (e *logicExpr) undecided(f *frame, rows selection, a *vector) selection {
	open := &f.push().rows
	n := 0
	decides := e.decides
	for _, i := range rows {
		open[n] = i
		if a.kinds[i] == kindBool {
			n += int(a.words[i] ^ decides)
		} else {
			n++
			if a.kinds[i] != kindNull {
				f.mismatch(a.at(i), e.sites[0], i)
			}
		}
	}
	return open[:n]
}

// conditionalExpr is cond ? yes : no.
type conditionalExpr struct {
	cond, yes, no expr
	site          *site
}

func (e *conditionalExpr) eval(f *frame, rows selection, out *vector) {
	c := f.evaluate(e.cond, rows)
	if c.constant {
		switch {
		case c.value.kind > kindBool:
			out.setConstant(f.truth(c.value, e.site, rows))
		case c.value.isTrue():
			e.yes.eval(f, rows, out)
		default:
			e.no.eval(f, rows, out)
		}
		return
	}
	out.reset()
	yes := &c.rows
	no := &f.push().rows
	y := 0
	n := 0
	for _, i := range rows {
		yes[y], no[n] = i, i
		switch c.kinds[i] {
		case kindBool:
			y, n = y+int(c.words[i]), n+1-int(c.words[i])
		case kindNull:
			n++
		default:
			f.mismatch(c.at(i), e.site, i)
			out.put(i, null)
		}
	}
	out.copyRows(f.evaluate(e.yes, yes[:y]), yes[:y])
	out.copyRows(f.evaluate(e.no, no[:n]), no[:n])
}

// defaultExpr is a ?? b.
type defaultExpr struct{ a, b expr }

func (e *defaultExpr) eval(f *frame, rows selection, out *vector) {
	a := f.evaluate(e.a, rows)
	if a.constant {
		out.setConstant(a.value)
		if a.value.kind == kindNull {
			e.b.eval(f, rows, out)
		}
		return
	}
	absent := a.rows[:0]
	for _, i := range rows {
		if a.kinds[i] == kindNull {
			absent = append(absent, i)
		}
	}
	out.reset()
	out.copyRows(a, rows)
	out.copyRows(f.evaluate(e.b, absent), absent)
}
