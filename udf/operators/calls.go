package operators

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/expr-lang/expr/ast"
)

// function is a function that expressions may call. It takes one value, which is not null.
type function struct {
	takes, gives types
	of           func(r *evalState, v value) value
}

var functions = map[string]function{
	"lower":   {tText, tText, func(r *evalState, v value) value { return r.mapCase(v, bytes.ToLower, 'A', 'Z', 'a'-'A') }},
	"upper":   {tText, tText, func(r *evalState, v value) value { return r.mapCase(v, bytes.ToUpper, 'a', 'z', -('a' - 'A')) }},
	"len":     {tText, tNumber, func(_ *evalState, v value) value { return integer(int64(utf8.RuneCount(v.text))) }},
	"abs":     {tNumber, tNumber, absolute},
	"floor":   {tNumber, tNumber, func(_ *evalState, v value) value { return rounded(v, math.Floor) }},
	"ceil":    {tNumber, tNumber, func(_ *evalState, v value) value { return rounded(v, math.Ceil) }},
	"round":   {tNumber, tNumber, func(_ *evalState, v value) value { return rounded(v, math.Round) }},
	"int":     {tNumber | tText, tNumber, toInteger},
	"float":   {tNumber | tText, tNumber, toFloat},
	"seconds": {tNumber | tText, tNumber, seconds},
	// size is not a part of len, because nodes of earlier versions have a len that takes a list for missing. They refuse
	// size, so that an answer never mixes both.
	"size":   {tJSON, tNumber, size},
	"sqrt":   {tNumber, tNumber, func(_ *evalState, v value) value { return number(math.Sqrt(v.float())) }},
	"string": {tAny, tText, toString},
}

// aggregateHint is appended to the error if an expression calls an aggregate.
const aggregateHint = "; an aggregate such as count, sum or mean can't be used for a single record: a condition on groups is --having"

func (k *compiler) call(n ast.Node, name string, args []ast.Node) (expr, types) {
	if lower := strings.ToLower(name); lower != name { // as in SQL
		name, k.extended = lower, true
	}
	if name == inTable {
		return k.inTable(n, args)
	}
	if e, t := k.callOfSeveral(n, name, args); e != nil {
		k.extended = true
		return e, t
	}
	k.extended = k.extended || name == "sqrt" || name == "string"
	f, ok := functions[name]
	if !ok {
		if hint := k.sliceHint(name, args); hint != "" {
			k.fail(n, "there is no function %s(); %s", name, hint)
		}
		hint := ""
		if isAggregate(name) {
			hint = aggregateHint
		} else if name == "coalesce" || name == "ifnull" {
			hint = "; a ?? b is b if a is null"
		}
		k.fail(n, "there is no function %s(); the functions are abs, ceil, concat, float, floor, in_table, int, len, lower, pow, regexp_extract, round, "+
			"seconds, size, sqrt, string and upper%s", name, hint)
	}
	if len(args) != 1 {
		k.fail(n, "%s() takes one argument, not %d", name, len(args))
	}
	x, _ := k.operand(args[0], name+"()", f.takes)
	at := siteOf(args[0], f.takes)
	at.counts = name == "len"
	return unaryOf(x, func(r *evalState, v, _ value) value {
		if v.kind == kindNull {
			return null
		}
		if f.takes&(1<<v.kind) == 0 {
			return r.mismatch(v, at)
		}
		return f.of(r, v)
	}), f.gives
}

// maxScratch is the size at which the scratch buffer is replaced, so that texts that are not in use can be freed.
const maxScratch = 256 << 10

// beginText returns the position in the scratch buffer at which a new text begins.
func (r *evalState) beginText() int {
	if len(r.scratch) > maxScratch {
		r.scratch = nil
	}
	return len(r.scratch)
}

// endText returns what was appended to the scratch buffer since beginText.
func (r *evalState) endText(from int) value {
	return textOf(r.scratch[from:len(r.scratch):len(r.scratch)])
}

func toString(r *evalState, v value) value {
	if v.kind >= kindText {
		return textOf(v.text)
	}
	from := r.beginText()
	r.scratch = v.appendString(r.scratch)
	return r.endText(from)
}

// mapCase changes the case of a text. Pure ASCII is converted in the scratch buffer, without an allocation.
func (r *evalState) mapCase(v value, general func([]byte) []byte, first, last byte, shift int) value {
	from := r.beginText()
	for _, c := range v.text {
		if c >= utf8.RuneSelf {
			r.scratch = r.scratch[:from]
			return textOf(general(v.text))
		}
		if c >= first && c <= last {
			c = byte(int(c) + shift)
		}
		r.scratch = append(r.scratch, c)
	}
	return r.endText(from)
}

func absolute(_ *evalState, v value) value {
	if v.kind == kindInt && v.int() >= 0 || v.kind == kindFloat && v.float() >= 0 {
		return v
	}
	return negate(v)
}

func rounded(v value, f func(float64) float64) value {
	if v.isWhole() {
		return v
	}
	return number(f(v.float())).normal()
}

// toInteger parses the digits in a text, or drops the fraction of a float. It does not read "1e2" or "2.5", as the int()
// of the expression language and SQL's casts don't. A text of digits is an exact integer or none.
func toInteger(r *evalState, v value) value {
	if v.kind == kindText {
		text := bytes.TrimSpace(v.text)
		if i, err := strconv.ParseInt(stringOf(text), 10, 64); err == nil {
			return integer(i)
		}
		digits, negative := bytes.CutPrefix(text, []byte("-"))
		digits = bytes.TrimLeft(digits, "0")
		if !isLarge(stringOf(digits)) {
			return r.mismatch(v, noInteger)
		}
		x := large(digits)
		if negative && x.kind != kindNull {
			return negateLarge(x)
		}
		return x
	}
	return rounded(v, math.Trunc)
}

func toFloat(r *evalState, v value) value {
	if v.kind != kindText {
		return number(v.float())
	}
	text := strings.TrimSpace(stringOf(v.text))
	f, err := strconv.ParseFloat(text, 64)
	if strings.ContainsAny(text, "_xX") { // 12_34 and 0x1p4 are numbers in programs only
		return r.mismatch(v, noNumber)
	}
	if x := number(f); err == nil && x.kind != kindNull {
		return x
	}
	return r.mismatch(v, noNumber)
}

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
