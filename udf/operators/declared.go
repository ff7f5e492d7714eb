package operators

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
)

// declared is the type that a table gives to the values of an expression, as in tables.Field. It is empty if they
// have none, and for strings and booleans, which have only one spelling.
//
// Expressions always yield values as they are stored. Code that compares, sorts or groups values uses their sort keys
// instead, which have the same equality and order as the entries of an index.
type declared string

func (t declared) isText() bool { return t == "time" || t == "uuid" || t == "bytes" }

// declaredOf returns the type of an expression that passes on the values of declared fields.
func (s *schema) declaredOf(e expr) declared {
	switch e := e.(type) {
	case fieldExpr:
		return s.declared[s.fields[e]]
	case *partnerExpr:
		return e.declared
	case cellExpr:
		return s.row.plan.declaredAt(int(e))
	case *defaultExpr:
		return s.declaredOfBoth(e.a, e.b)
	case *conditionalExpr:
		return s.declaredOfBoth(e.yes, e.no)
	}
	return ""
}

// declaredOfBoth returns the common type of two expressions: either both have that type, or one has it and the other is
// a constant that fits it. Otherwise the result is empty.
func (s *schema) declaredOfBoth(a, b expr) declared {
	ta := s.declaredOf(a)
	tb := s.declaredOf(b)
	if ta == tb {
		return ta
	}

	t := cmp.Or(ta, tb)
	for _, e := range []expr{a, b} {
		if c, ok := e.(*constantExpr); ok && t.fits(c.value) {
			return t
		}
	}
	return ""
}

// declaredAt returns the type of a cell of a row.
func (p *plan) declaredAt(cell int) declared {
	if cell < len(p.groups) {
		return p.groups[cell].declared
	}
	return p.columnAt(cell).declared
}

// comparable returns the expressions for the sort keys of a comparison's operands. An operand without a type takes the
// type of the other.
func (s *schema) comparable(a, b expr) (expr, expr) {
	ta := s.declaredOf(a)
	tb := s.declaredOf(b)
	t := cmp.Or(ta, tb)

	// With some constants, the operands are compared as they are stored.
	for _, e := range []expr{a, b} {
		c, ok := e.(*constantExpr)
		if !ok {
			continue
		}
		switch {
		case !t.fits(c.value):
			if t.isText() && len(c.value.text) > 0 && !s.refuses {
				s.remark("%s is not of the declared type %s, so it is compared with the stored string",
					c.value.example(), t)
			}
			return a, b
		case t == "float64" && c.value.isNumeric() && math.Abs(c.value.float()) < 1<<53: // rounding changes nothing
			return a, b
		}
	}

	if ta == "integer" || tb == "integer" { // integers are compared exactly
		return a, b
	}
	return s.sortKeys(t, a), s.sortKeys(cmp.Or(tb, ta), b)
}

// sortKeys returns an expression that yields the sort keys of e. A value that does not fit the type is a mismatch.
func (s *schema) sortKeys(t declared, e expr) expr {
	if t == "" {
		s.markCompared(e)
		return e
	}
	at := &site{is: "it is not of the declared type " + string(t)}
	keys := &operation{a: e, of: func(r *evalState, v, _ value) value {
		key := t.sortKey(r, v)
		if key.kind != kindNull || v.kind == kindNull {
			return key
		}
		return r.mismatch(v, at)
	}}
	if t == "integer" || t == "float64" {
		keys.onNumbers = copyKernel{}
	}
	return keys
}

// fits reports whether a value is null or has a sort key in the type.
func (t declared) fits(v value) bool {
	return v.kind == kindNull || t.sortKey(new(evalState), v).kind != kindNull
}

// sortKey returns the sort key of v, or null if v does not fit the type. The key of a float is the number, rounded to
// the type. An integer below 2^63 is its own key, and so comes before the larger ones. All other keys are packed tuple
// elements.
func (t declared) sortKey(r *evalState, v value) value {
	switch {
	case t == "" || v.kind == kindNull:
		return v
	case t == "integer" && v.isNumeric() && len(v.text) == 0: // only a large integer keeps its digits in text
		return v
	case t == "float64" && v.isNumeric():
		return number(v.float())
	case t == "float32" && v.isNumeric() && math.IsInf(float64(float32(v.float())), 0):
		return v
	case t == "float32" && v.isNumeric(): // by way of the shortest decimal, so that 0.1 remains 0.1
		f, _ := strconv.ParseFloat(strconv.FormatFloat(v.float(), 'e', -1, 32), 64)
		return number(f)
	case t.isText() == v.isNumeric(): // a number for a text type, or anything else for a numeric type
		return null
	}

	element, ok := t.element(r, v)
	if !ok {
		return null
	}
	from := r.beginText()
	r.scratch, _ = tuple.Append(r.scratch, element) // Append accepts the elements of all declared types
	return r.endText(from)
}

// element returns the tuple element of a value. Unlike a table, it accepts a time in any form that seconds() reads.
func (t declared) element(r *evalState, v value) (_ any, ok bool) {
	switch {
	case v.kind == kindText && t == "time":
		at, err := time.Parse(time.RFC3339, stringOf(v.text))
		if err != nil {
			at, err = r.times.read(v, "")
		}
		return at, err == nil
	case v.kind == kindText && t == "uuid":
		id, err := uuid.ParseBytes(v.text)
		return tuple.UUID(id), err == nil
	}
	element, err := tables.Field{Type: string(t)}.Element(json.RawMessage(v.appendJSON(nil)))
	return element, err == nil
}

// canonical converts a sort key back to a value. Of all the spellings that have this key, it returns the canonical one.
func (t declared) canonical(key value) value {
	if t == "" || key.kind != kindText {
		return key
	}
	elements, _ := tuple.Unpack(key.text)
	for _, element := range elements {
		switch e := element.(type) {
		case time.Time:
			if e.Year() > 9999 { // the last day of 9999 in a western zone, which RFC 3339 can't express in UTC
				e = e.In(time.FixedZone("", -23*60*60))
			}
			return textOf(e.AppendFormat(nil, time.RFC3339Nano))
		case tuple.UUID:
			return textOf([]byte(e.String()))
		case []byte:
			return textOf(base64.StdEncoding.AppendEncode(nil, e))
		case uint64:
			return large(strconv.AppendUint(nil, e, 10))
		}
	}
	return null
}

// result is exactValue for an aggregate of sort keys.
func (t declared) result(result any) value {
	if top, ok := result.(topValues); ok {
		for i, f := range top.list {
			top.list[i].value = t.canonical(f.value)
		}
	}
	return t.canonical(exactValue(result))
}

// isEmptyText reports whether an expression is the constant "", as from a variable that is not set.
func isEmptyText(e expr) bool {
	c, ok := e.(*constantExpr)
	return ok && c.value.kind == kindText && len(c.value.text) == 0
}
