package operators

import (
	"math"
	"slices"
)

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
		if a.plan.arguments[i].second != nil {
			a.addPairs(f, i, rows)
			a.countMistyped(f, 1+len(a.plan.groups)+i)
			continue
		}
		v := f.evaluate(a.plan.arguments[i].expr, rows)
		v.spread(f.n)
		for rest := rows; len(rest) > 0; {
			rest = a.addValues(f, i, v, rest)
			if a.memory <= a.limit {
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
	if features != 0 && features&^(featDistinct|featFrequent) == 0 && !v.constant {
		return a.addToSketches(f, argument, v, rows)
	}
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

// addToSketches is addValues for distinct and topk. It does not hash a value again if the previous row with that value
// was in the same group.
func (a *accumulator) addToSketches(f *frame, argument int, v *vector, rows selection) selection {
	var previous [chunkLen]struct { // by the leader of the value
		cell    *cell
		counter int
		lost    uint64 // changes when a reduction moves the counters
	}
	f.matcher.match(rows, v)
	for n, i := range rows {
		c, p := &f.groups[i].cells[argument], &previous[f.matcher.leader[i]]
		switch top := c.frequent; {
		case v.kinds[i] == kindNull:
		case p.cell == c && v.kinds[i] != kindJSON && (top == nil || top.lost == p.lost):
			c.values++
			if top != nil {
				top.counters[p.counter].n++
			}
			if c.distinct != nil {
				a.memory += c.distinct.charge(distinctValueSize)
			}
		default:
			p.cell = c
			if top != nil {
				p.lost = top.lost
			}
			a.memory += c.add(a.plan.arguments[argument].features, &f.state, v.at(i))
			f.attribute(i)
			if top != nil {
				p.counter = top.last
			}
		}
		if a.memory > a.limit {
			return rows[n+1:]
		}
	}
	return nil
}
