package operators

import (
	"bytes"
	"math"
	"math/bits"
	"regexp"
	"regexp/syntax"
	"slices"

	"github.com/expr-lang/expr/ast"
)

func (k *compiler) unary(n *ast.UnaryNode) (expr, types) {
	switch n.Operator {
	case "!", "not":
		x, _ := k.operand(n.Node, n.Operator, tBool)
		at := siteOf(n.Node, tBool)
		return unaryOf(x, func(r *evalState, v, _ value) value {
			switch v.kind {
			case kindBool:
				return boolean(v.bits == 0)
			case kindNull:
				return null
			}
			return r.mismatch(v, at)
		}), tBool
	case "-", "+":
		x, _ := k.operand(n.Node, n.Operator, tNumber)
		at := siteOf(n.Node, tNumber)
		plus := n.Operator == "+"
		return unaryOf(x, func(r *evalState, v, _ value) value {
			switch {
			case v.kind == kindNull:
				return null
			case !v.isNumeric():
				return r.mismatch(v, at)
			case plus:
				return v
			}
			return negate(v)
		}), tNumber
	}
	k.fail(n, "the operator %s can't be used here", n.Operator)
	return nil, 0
}

func negate(v value) value {
	if v.kind == kindInt && v.int() != math.MinInt64 {
		return integer(-v.int())
	}
	if len(v.text) > 0 {
		return negateLarge(v)
	}
	return number(-v.float())
}

// comparisons are the operators whose result is true or false, whatever their operands are.
var comparisons = []string{"==", "!=", "<", "<=", ">", ">=", "in", "matches", "contains", "startsWith", "endsWith"}

func (k *compiler) binary(n *ast.BinaryNode) (expr, types) {
	switch n.Operator {
	case "==", "!=", "<", "<=", ">", ">=":
		return k.comparison(n)
	case "in":
		return k.in(n)
	case "matches":
		return k.matches(n)
	}
	both := func(t types) (a, b expr, sites [2]*site) {
		a, _ = k.operand(n.Left, n.Operator, t)
		b, _ = k.operand(n.Right, n.Operator, t)
		return a, b, [2]*site{siteOf(n.Left, t), siteOf(n.Right, t)}
	}
	switch n.Operator {
	case "&&", "and", "||", "or":
		a, b, sites := both(tBool)
		decides := boolean(n.Operator == "||" || n.Operator == "or")
		return &logicExpr{a: a, b: b, sites: sites, decides: decides.int()}, tBool
	case "+", "-", "*", "/", "%":
		a, b, sites := both(tNumber)
		return arithmetic(a, b, sites, n.Operator[0]), tNumber
	case "??":
		a, ta := k.node(n.Left)
		b, tb := k.node(n.Right)
		return &defaultExpr{a, b}, ta | tb
	case "contains", "startsWith", "endsWith":
		a, b, sites := both(tText)
		test := map[string]testKernel{"contains": bytes.Contains, "startsWith": bytes.HasPrefix, "endsWith": bytes.HasSuffix}[n.Operator]
		return &operation{a: a, b: b, onTexts: test, of: func(r *evalState, v, w value) value {
			switch {
			case v.kind == kindText && w.kind == kindText:
				return boolean(test(v.text, w.text))
			case v.kind == kindNull || w.kind == kindNull:
				return null
			case v.kind != kindText:
				return r.mismatch(v, sites[0])
			}
			return r.mismatch(w, sites[1])
		}}, tBool
	}
	k.fail(n, "the operator %s can't be used here", n.Operator)
	return nil, 0
}

// comparison compiles the comparison of numbers with numbers, of texts with texts byte by byte, and of booleans. A
// comparison with null is null, but x == null and x != null check whether there is a value.
func (k *compiler) comparison(n *ast.BinaryNode) (expr, types) {
	left := n.Left
	right := n.Right
	op := n.Operator
	if isNull(left) {
		left, right = right, left
	}
	if isNull(right) {
		if op != "==" && op != "!=" {
			k.fail(n, "null can only be compared with == and !=")
		}
		x, _ := k.node(left)
		absent := op == "=="
		return unaryOf(x, func(_ *evalState, v, _ value) value { return boolean((v.kind == kindNull) == absent) }), tBool
	}
	a, ta := k.node(left)
	b, tb := k.node(right)
	if f := k.jsonFieldIfMeant(left, ta, tb); f != nil {
		a, ta = f, tAny
	} else if f := k.jsonFieldIfMeant(right, tb, ta); f != nil {
		b, tb = f, tAny
	}
	k.maybeText(left, right)
	k.maybeText(right, left)
	sites := [2]*site{siteOf(left, tb), siteOf(right, ta)}
	for _, t := range []types{tNumber, tText, tBool} {
		if ta != tNothing && ta&^t == 0 {
			k.want(right, "a comparison with "+ta.String(), tb, t)
		}
		if tb != tNothing && tb&^t == 0 {
			k.want(left, "a comparison with "+tb.String(), ta, t)
		}
	}
	want := outcomes(op)
	oneNull := null
	bothNull := null
	if slices.Contains(k.is, n.Location().From) { // IS and IS NOT never return null: null equals only null
		oneNull, bothNull = want[0], want[1]
	}
	_, blameRight := literal(left)
	if k.declaredOf(a) == "time" || k.declaredOf(b) == "time" {
		k.timeTests = append(k.timeTests, n)
		if isBound := op != "==" && op != "!="; isBound && (isEmptyText(a) || isEmptyText(b)) {
			k.remark("the empty string is no time, and sorts before all of them")
		}
	}
	a, b = k.comparable(a, b)
	compare := &operation{a: a, b: b, of: func(r *evalState, v, w value) value {
		if v.kind == kindNull && w.kind == kindNull {
			return bothNull
		}
		if v.kind == kindNull || w.kind == kindNull {
			return oneNull
		}
		if v.kind.class() != w.kind.class() || v.kind == kindJSON {
			if blameRight {
				r.mismatch(w, sites[1])
			} else {
				r.mismatch(v, sites[0])
			}
			return oneNull
		}
		return want[compareValues(v, w)+1]
	}}
	if ta&tNumber != 0 && tb&tNumber != 0 {
		compare.onNumbers = compareKernel(want[0].bits | want[1].bits<<1 | want[2].bits<<2)
	}
	compare.onTexts = testKernel(func(a, b []byte) bool { return want[bytes.Compare(a, b)+1].bits != 0 })
	return withBounds(compare, left, right, want), tBool
}

// withBounds lets a comparison use the bounds of a column, if it compares a field with a constant.
func withBounds(compare *operation, left, right ast.Node, want [3]value) expr {
	field, isField := compare.a.(fieldExpr)
	constant, isConstant := literal(right)
	if !isField {
		field, isField = compare.b.(fieldExpr)
		constant, isConstant = literal(left)
		slices.Reverse(want[:])
	}
	if !isField || !isConstant {
		return compare
	}
	return &boundedExpr{comparison: compare, field: field, constant: constant, want: want}
}

// outcomes returns the results of a comparison operator for less, equal and greater.
func outcomes(op string) [3]value {
	switch op {
	case "==":
		return [3]value{no, yes, no}
	case "!=":
		return [3]value{yes, no, yes}
	case "<":
		return [3]value{yes, no, no}
	case "<=":
		return [3]value{yes, yes, no}
	case ">":
		return [3]value{no, no, yes}
	}
	return [3]value{no, yes, yes}
}

// in compiles x in a field, or x in [...]. The latter list has only constants, so it is sorted once and searched by binary
// search.
func (k *compiler) in(n *ast.BinaryNode) (expr, types) {
	x, t := k.node(n.Left)
	list, ok := n.Right.(*ast.ArrayNode)
	if !ok {
		return k.inField(n, x)
	}
	var set []value
	classes := types(0)
	for _, item := range list.Nodes {
		k.nodes++
		if k.nodes > MaxNodes {
			k.fail(item, "the expression has more than %d parts"+longList, MaxNodes)
		}
		v, ok := literal(item)
		if !ok {
			k.fail(item, "a list can only contain constants; a field that is a list has no parentheses or brackets around it")
		}
		classes |= 1 << v.kind.class()
		set = append(set, v)
	}
	kinds := classes
	if kinds&tNumber != 0 {
		kinds |= tNumber
	}
	if f := k.jsonFieldIfMeant(n.Left, t, kinds); f != nil && len(set) > 0 {
		x = f
	} else if len(set) > 0 {
		k.want(n.Left, "in, with this list,", t, kinds)
	}
	if d := k.declaredOf(x); d != "" && d != "integer" {
		x = k.sortKeys(d, x)
		for i, v := range set {
			if d.fits(v) {
				set[i] = d.sortKey(new(evalState), v)
			}
		}
	}
	slices.SortFunc(set, compareValues)
	at := siteOf(n.Left, kinds)
	return unaryOf(x, func(r *evalState, v, _ value) value {
		if v.kind == kindNull {
			return null
		}
		if len(set) > 0 && classes&(1<<v.kind.class()) == 0 {
			return r.mismatch(v, at)
		}
		_, found := slices.BinarySearchFunc(set, v, compareValues)
		return boolean(found)
	}), tBool
}

// matches compiles a match with a regular expression. It takes time linear in the length of the text for any pattern
// (RE2).
func (k *compiler) matches(n *ast.BinaryNode) (expr, types) {
	x, _ := k.operand(n.Left, "matches", tText)
	re := k.pattern(n.Right, "matches")
	return re.apply(x, siteOf(n.Left, tText), func(text []byte) value { return boolean(re.Match(text)) }), tBool
}

// pattern is a regular expression within the limits.
type pattern struct {
	*regexp.Regexp
	instructions int64
}

func (k *compiler) pattern(n ast.Node, operation string) pattern {
	text, ok := n.(*ast.StringNode)
	if !ok {
		k.fail(n, "%s takes a constant pattern", operation)
	}
	if len(text.Value) > MaxPattern {
		k.fail(n, "the pattern has %d bytes, more than %d", len(text.Value), MaxPattern)
	}
	parsed, err := syntax.Parse(text.Value, syntax.Perl)
	if err != nil {
		k.fail(n, "%v", err)
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		k.fail(n, "%v", err)
	}
	if len(program.Inst) > MaxInstructions {
		k.fail(n, "the pattern has %d instructions, more than %d", len(program.Inst), MaxInstructions)
	}
	re, err := regexp.Compile(text.Value)
	if err != nil {
		k.fail(n, "%v", err)
	}
	return pattern{re, int64(len(program.Inst))}
}

// apply returns the operation that passes each text of an operand to a function that runs the pattern.
func (p pattern) apply(x expr, at *site, run func(text []byte) value) expr {
	return unaryOf(x, func(r *evalState, v, _ value) value {
		switch v.kind {
		case kindText:
			if r.patternWork += int64(len(v.text)) * p.instructions; r.patternLimit > 0 && r.patternWork > r.patternLimit {
				return null
			}
			return run(v.text)
		case kindNull:
			return null
		}
		return r.mismatch(v, at)
	})
}

// arithmetic compiles arithmetic. On integers it is exact, and switches to floats if the result does not fit an
// integer; / always returns a float. If the result is not a number, as in a division by zero, it is null.
func arithmetic(a, b expr, sites [2]*site, op byte) expr {
	return &operation{a: a, b: b, onNumbers: arithmeticKernel(op), of: func(r *evalState, v, w value) value {
		if !v.isNumeric() || !w.isNumeric() {
			switch {
			case v.kind != kindNull && !v.isNumeric():
				return r.mismatch(v, sites[0])
			case w.kind != kindNull && !w.isNumeric():
				return r.mismatch(w, sites[1])
			}
			return null
		}
		if v.kind == kindInt && w.kind == kindInt && op != '/' {
			if x, ok := onIntegers(v.int(), w.int(), op); ok {
				return x
			}
		}
		if len(v.text)+len(w.text) > 0 && op != '/' && v.isWhole() && w.isWhole() {
			return onLarge(v, w, op)
		}
		x, y := v.float(), w.float()
		switch op {
		case '+':
			return number(x + y)
		case '-':
			return number(x - y)
		case '*':
			return number(x * y)
		case '/':
			return number(x / y)
		}
		return number(math.Mod(x, y))
	}}
}

// onIntegers returns false if the result does not fit an integer.
func onIntegers(x, y int64, op byte) (value, bool) {
	switch op {
	case '+':
		s := x + y
		return integer(s), (s > x) == (y > 0)
	case '-':
		d := x - y
		return integer(d), (d < x) == (y > 0)
	case '*':
		hi, lo := bits.Mul64(magnitude(x), magnitude(y))
		if hi != 0 || lo > math.MaxInt64 {
			return null, false
		}
		if (x < 0) != (y < 0) {
			return integer(-int64(lo)), true
		}
		return integer(int64(lo)), true
	}
	if y == 0 {
		return null, true
	}
	if y == -1 {
		return integer(0), true
	}
	return integer(x % y), true
}

func magnitude(x int64) uint64 {
	if x < 0 {
		return -uint64(x)
	}
	return uint64(x)
}
