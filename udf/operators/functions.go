package operators

import (
	"math"
	"strconv"

	"github.com/expr-lang/expr/ast"
)

// This file has the functions with several arguments. calls.go has those with one.

// callOfSeveral compiles such a call. It returns nil if the call is of another function.
func (k *compiler) callOfSeveral(n ast.Node, name string, args []ast.Node) (expr, types) {
	takes := func(least, most int, what string) {
		if len(args) < least || len(args) > most {
			k.fail(n, "%s() takes %s, not %d arguments", name, what, len(args))
		}
	}
	switch {
	case name == "round" && len(args) > 1:
		takes(2, 2, "a number and optionally a number of digits")
		return k.onTwoNumbers(name, args, roundTo), tNumber
	case name == "pow":
		takes(2, 2, "a base and an exponent")
		return k.onTwoNumbers(name, args, func(_ *evalState, v, w value) value { return number(math.Pow(v.float(), w.float())) }), tNumber
	case name == "regexp_extract":
		takes(2, 3, "a string, a pattern and optionally the number of a group")
		return k.extract(args), tText
	case name == "concat":
		takes(1, maxConcatenated, "1 to "+strconv.Itoa(maxConcatenated)+" values")
		return k.concat(n, args), tText
	}
	return nil, 0
}

func (k *compiler) onTwoNumbers(name string, args []ast.Node, of func(r *evalState, v, w value) value) expr {
	a, _ := k.operand(args[0], name+"()", tNumber)
	b, _ := k.operand(args[1], name+"()", tNumber)
	first, second := siteOf(args[0], tNumber), siteOf(args[1], tNumber)
	return &operation{a: a, b: b, of: func(r *evalState, v, w value) value {
		switch {
		case v.isNumeric() && w.isNumeric():
			return of(r, v, w)
		case v.kind != kindNull && !v.isNumeric():
			return r.mismatch(v, first)
		case w.kind != kindNull && !w.isNumeric():
			return r.mismatch(w, second)
		}
		return null
	}}
}

var noDigits = &site{is: "the number of digits of round() is not an integer"}

// roundTo rounds half away from zero to a number of decimal places, or to tens, hundreds and so on if that is negative.
func roundTo(r *evalState, v, places value) value {
	if places = places.normal(); places.kind != kindInt {
		return r.mismatch(places, noDigits)
	}
	digits := int(min(max(places.int(), -400), 400)) // beyond the range of floats
	switch {
	case digits >= 0 && v.isWhole():
		return v
	case digits >= 0:
		scale := math.Pow10(digits)
		if x := number(math.Round(v.float()*scale) / scale); x.kind != kindNull {
			return x
		}
		return v
	case digits < -308:
		return integer(0)
	case v.kind == kindInt && digits >= -18:
		unit := int64(math.Pow10(-digits))
		if x, ok := onIntegers(v.int()/unit+v.int()%unit/(unit/2), unit, '*'); ok {
			return x
		}
	}
	unit := math.Pow10(-digits)
	return number(math.Round(v.float()/unit) * unit)
}

// extract compiles regexp_extract(x, pattern, group). As in DuckDB, the result is empty if nothing matches.
func (k *compiler) extract(args []ast.Node) expr {
	x, _ := k.operand(args[0], "regexp_extract()", tText)
	at := siteOf(args[0], tText)
	re := k.pattern(args[1], "regexp_extract()")
	group := 0
	if len(args) == 3 {
		i, ok := args[2].(*ast.IntegerNode)
		if !ok || i.Value > re.NumSubexp() {
			k.fail(args[2], "the group must be a constant from 0 to %d, which is the number of groups in the pattern", re.NumSubexp())
		}
		group = i.Value
	}
	return re.apply(x, at, func(text []byte) value {
		if m := re.FindSubmatchIndex(text); m != nil && m[2*group] >= 0 {
			return textOf(text[m[2*group]:m[2*group+1]])
		}
		return textOf(empty)
	})
}

// maxConcatenated bounds the arguments of all calls of concat in an expression, and so the size of its texts.
const maxConcatenated = 32

func (k *compiler) concat(n ast.Node, args []ast.Node) expr {
	if k.concatenated += len(args); k.concatenated > maxConcatenated {
		k.fail(n, "the expression concatenates more than %d values", maxConcatenated)
	}
	var e concatExpr
	for _, arg := range args {
		x, _ := k.node(arg)
		e = append(e, x)
	}
	return e
}

// concatExpr joins the texts of values. As in SQL's concat, nulls are left out.
type concatExpr []expr

func (e concatExpr) eval(f *frame, rows selection, out *vector) {
	first := f.depth
	for _, x := range e {
		f.evaluate(x, rows)
	}
	out.reset()
	for _, i := range rows {
		from := f.state.beginText()
		for _, v := range f.stack[first:f.depth] {
			f.state.scratch = v.at(i).appendString(f.state.scratch)
		}
		out.put(i, f.state.endText(from))
	}
	if len(rows) == 1 {
		out.setConstant(out.at(rows[0]))
	}
}

// appendString appends a value as string() writes it. Floats have the form that DuckDB and Python give them.
func (v value) appendString(dst []byte) []byte {
	switch {
	case v.kind == kindNull:
		return dst
	case v.kind >= kindText:
		return append(dst, v.text...)
	case v.kind == kindFloat && !v.isWhole():
		if size := math.Abs(v.float()); size != 0 && (size < 1e-4 || size >= 1e16) {
			return strconv.AppendFloat(dst, v.float(), 'e', -1, 64)
		}
	}
	return v.appendJSON(dst)
}
