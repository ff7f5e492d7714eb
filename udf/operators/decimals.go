package operators

import (
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"
)

// Arithmetic on decimal constants is exact, as in SQL, and only its result is rounded to a float. So 0.06 + 0.01 is the
// same float as 0.07 in a record, and not the one below it. As in DuckDB, a division and a constant with an exponent are
// floats from the start.

// decimal is a part of an expression that consists of such constants and integers.
type decimal struct {
	exact    *big.Rat
	float    float64 // what arithmetic on floats makes of it
	fraction bool    // some constant has a decimal point
	from, to int     // its first and last token, without the parentheses around them
}

func (d decimal) rounded() float64 {
	f, _ := d.exact.Float64()
	return f
}

// folder is a visitor that finds the results of arithmetic on decimals.
type folder struct {
	text    []rune
	replace bool // it replaces them by constants
	known   map[ast.Node]decimal
	folded  []decimal // the outermost ones
	differs bool      // floats give another result, or none
}

// foldDecimals computes the arithmetic on decimals in a syntax tree. Unless replace is set, the tree stays as it is.
func (s *rewritten) foldDecimals(root *ast.Node, replace bool) *folder {
	f := &folder{text: s.text, replace: replace, known: map[ast.Node]decimal{}}
	ast.Walk(root, f)
	return f
}

func (f *folder) Visit(node *ast.Node) {
	at := (*node).Location()
	switch n := (*node).(type) {
	case *ast.IntegerNode:
		f.known[n] = decimal{new(big.Rat).SetInt64(int64(n.Value)), float64(n.Value), false, at.From, at.To}
	case *ast.FloatNode:
		if _, done := f.known[n]; done {
			return // a < b < c has b twice
		}
		if digits := strings.ReplaceAll(string(f.text[at.From:at.To]), "_", ""); !strings.ContainsAny(digits, "eE") {
			if x, ok := new(big.Rat).SetString(digits); ok {
				f.known[n] = decimal{x, n.Value, true, at.From, at.To}
			}
		}
	case *ast.UnaryNode:
		if d, ok := f.known[n.Node]; ok && n.Operator == "-" {
			f.known[n] = decimal{new(big.Rat).Neg(d.exact), -d.float, d.fraction, at.From, d.to}
		} else if ok && n.Operator == "+" {
			f.known[n] = decimal{d.exact, d.float, d.fraction, at.From, d.to}
		}
	case *ast.BinaryNode:
		if d, ok := calculate(f.known[n.Left], f.known[n.Right], n.Operator); ok {
			f.fold(node, d)
		}
	case *ast.ArrayNode: // without folding, a list can't contain arithmetic
		f.differs = f.differs || slices.ContainsFunc(f.folded, func(d decimal) bool { return d.from > at.From })
	}
}

func (f *folder) fold(node *ast.Node, d decimal) {
	if !d.fraction {
		d.float = d.rounded() // arithmetic on integers is exact as it is
		f.known[*node] = d
		return
	}
	if math.IsInf(d.rounded(), 0) {
		return
	}
	f.differs = f.differs || d.float != d.rounded()
	f.folded = append(slices.DeleteFunc(f.folded, func(part decimal) bool { return part.from >= d.from && part.to <= d.to }), d)
	if f.replace {
		at := (*node).Location()
		*node = &ast.FloatNode{Value: d.rounded()}
		(*node).SetLocation(at)
	}
	f.known[*node] = d
}

// calculate returns false if an operand is not a decimal, or if the result is not one.
func calculate(a, b decimal, operator string) (decimal, bool) {
	if a.exact == nil || b.exact == nil {
		return decimal{}, false
	}
	d := decimal{exact: new(big.Rat), fraction: a.fraction || b.fraction, from: a.from, to: b.to}
	switch {
	case operator == "+":
		d.exact, d.float = d.exact.Add(a.exact, b.exact), a.float+b.float
	case operator == "-":
		d.exact, d.float = d.exact.Sub(a.exact, b.exact), a.float-b.float
	case operator == "*":
		d.exact, d.float = d.exact.Mul(a.exact, b.exact), a.float*b.float
	case operator == "%" && b.exact.Sign() != 0:
		q := d.exact.Quo(a.exact, b.exact)
		q.SetInt(new(big.Int).Quo(q.Num(), q.Denom()))
		d.exact, d.float = q.Sub(a.exact, q.Mul(q, b.exact)), math.Mod(a.float, b.float)
	default:
		return decimal{}, false
	}
	return d, true
}

// withFoldedDecimals returns an expression in which arithmetic on decimals is replaced by its results, for nodes that do
// not fold it. REQUIRES: the expression is valid or empty.
func withFoldedDecimals(source string) string {
	text, err := rewriteSQL(source)
	if err != nil {
		return source
	}
	tree, err := parser.Parse(string(text.text))
	if err != nil {
		return source
	}
	text.restoreLarge(&tree.Node)
	folded := text.foldDecimals(&tree.Node, false).folded
	slices.SortFunc(folded, func(a, b decimal) int { return b.from - a.from })
	out := []rune(source)
	for _, d := range folded {
		from, to := text.from[d.from], text.from[d.to-1]+1
		closed, open := unmatched(out[from:to])
		constant := strings.Repeat("(", open) + string(appendNumber(nil, d.rounded())) + strings.Repeat(")", closed)
		out = slices.Replace(out, from, to, []rune(constant)...)
	}
	return string(out)
}

// unmatched counts the parentheses that a part of an expression closes without opening them, and those that it leaves open.
func unmatched(text []rune) (closed, open int) {
	for _, t := range tokens(text) {
		switch {
		case t.text == "(":
			open++
		case t.text == ")" && open > 0:
			open--
		case t.text == ")":
			closed++
		}
	}
	return closed, open
}
