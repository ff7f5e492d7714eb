package operators

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// Integers that don't fit into 64 bits, such as hashes, are floats that know their digits. So they are compared exactly, and
// so is what is computed of them if it fits into 64 bits, as in hash % 16. Other results are floats.

// large returns the value of such an integer. Its digits may have a minus sign, but no leading zeros.
func large(digits []byte) value {
	f, _ := strconv.ParseFloat(stringOf(digits), 64)
	v := number(f)
	if v.kind != kindNull {
		v.text = digits
	}
	return v
}

// isWhole reports whether a value is an integer of any size.
func (v value) isWhole() bool { return v.kind == kindInt || v.kind == kindFloat && len(v.text) > 0 }

// isHuge reports whether a value is a number whose nearest float may be that of such an integer.
func (v value) isHuge() bool { return v.isNumeric() && math.Abs(v.float()) >= 1<<63 }

func (v value) big() *big.Int { // REQUIRES: isWhole
	if v.kind == kindInt {
		return big.NewInt(v.int())
	}
	x, _ := new(big.Int).SetString(string(v.text), 10)
	return x
}

// onLarge computes with integers of which at least one does not fit into 64 bits.
func onLarge(v, w value, op byte) value {
	x, y := v.big(), w.big()
	switch op {
	case '+':
		x.Add(x, y)
	case '-':
		x.Sub(x, y)
	case '*':
		x.Mul(x, y)
	case '%':
		if y.Sign() == 0 {
			return null
		}
		x.Rem(x, y)
	}
	if x.IsInt64() {
		return integer(x.Int64())
	}
	f, _ := new(big.Float).SetInt(x).Float64()
	return number(f)
}

// Constants can be such integers, too. The parser knows none, so rewriteSQL makes floats of them, and restoreLarge gives
// them their digits back.

// largeInteger is the value of a constant that is such an integer: its digits.
type largeInteger string

func (l largeInteger) value() value { return large([]byte(l)) }

// isLarge reports whether a text is an integer without a sign that does not fit into 64 bits.
func isLarge(digits string) bool {
	digits = strings.TrimLeft(digits, "0")
	if digits == "" || strings.Trim(digits, "0123456789") != "" {
		return false
	}
	_, err := strconv.ParseInt(digits, 10, 64)
	return err != nil
}

// asFloat is the end that makes a float of an integer.
const asFloat = ".0"

// restoreLarge replaces the floats that stand for large integers.
func (s *rewritten) restoreLarge(root *ast.Node) { ast.Walk(root, largeRestorer{s}) }

type largeRestorer struct{ *rewritten }

func (l largeRestorer) Visit(n *ast.Node) {
	at := (*n).Location()
	if _, ok := (*n).(*ast.FloatNode); !ok || at.From < 0 || at.From >= len(l.text) {
		return
	}
	end := at.From
	for end < len(l.text) && (l.text[end] == '.' || l.text[end] >= '0' && l.text[end] <= '9') {
		end++
	}
	if digits, ok := strings.CutSuffix(string(l.text[at.From:end]), asFloat); ok && isLarge(digits) {
		constant := &ast.ConstantNode{Value: largeInteger(strings.TrimLeft(digits, "0"))}
		constant.SetLocation(at)
		*n = constant
	}
}

// negateLarge returns the negative of a value with digits.
func negateLarge(v value) value {
	digits, negative := strings.CutPrefix(string(v.text), "-")
	if !negative {
		digits = "-" + digits
	}
	if i, err := strconv.ParseInt(digits, 10, 64); err == nil { // the least integer of 64 bits
		return integer(i)
	}
	return value{kind: kindFloat, bits: math.Float64bits(-v.float()), text: []byte(digits)}
}
