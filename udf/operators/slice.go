package operators

import (
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
)

// slice compiles x[from:to], a part of a text. Positions count characters from 0, and negative ones count from the
// end. What lies outside of the text is cut off. The part aliases the text, so it costs no allocation.
func (k *compiler) slice(n *ast.SliceNode) (eval, types) {
	x, _ := k.operand(n.Node, partOfText, tText)
	at := siteOf(n.Node, tNothing) // there is no cure to suggest
	from, to := k.position(n.From, 0), k.position(n.To, math.MaxInt64)
	return func(r *record) value {
		v := x(r)
		switch v.kind {
		case kindNull:
			return null
		case kindText:
		default:
			return r.mismatch(v, at)
		}
		begin, ok1 := from(r)
		end, ok2 := to(r)
		if !ok1 || !ok2 {
			return null
		}
		return textOf(between(v.text, begin, end))
	}, tText
}

const partOfText = "a substring"

// position compiles one end of a slice; absent is its value if it is left out. The closure returns false for null.
func (k *compiler) position(n ast.Node, absent int64) intEval {
	if n == nil {
		return func(*record) (int64, bool) { return absent, true }
	}
	x, _ := k.operand(n, partOfText, tNumber)
	at := siteOf(n, tNumber)
	return func(r *record) (int64, bool) {
		v := x(r)
		switch v.kind {
		case kindInt:
			return v.int(), true
		case kindFloat:
			const far = 1 << 62 // beyond any text, and safe to convert
			return int64(min(max(v.float(), -far), far)), true
		case kindNull:
			return 0, false
		}
		r.mismatch(v, at)
		return 0, false
	}
}

// between returns the characters of a text from one position to before another one. As in len(), a byte that is not
// UTF-8 is one character.
func between(text []byte, from, to int64) []byte {
	if from < 0 || to < 0 {
		n := int64(utf8.RuneCount(text))
		if from < 0 {
			from = max(from+n, 0)
		}
		if to < 0 {
			to = max(to+n, 0)
		}
	}
	if from >= to {
		return text[:0]
	}
	text = text[lengthOf(text, from):]
	return text[:lengthOf(text, to-from)]
}

// lengthOf returns the length in bytes of the first n characters of a text, or of all if it has fewer.
func lengthOf(text []byte, n int64) int {
	i := 0
	for ; n > 0 && i < len(text); n-- {
		if text[i] < utf8.RuneSelf {
			i++
			continue
		}
		_, size := utf8.DecodeRune(text[i:])
		i += size
	}
	return i
}

// sliceHint returns the end of the error for the functions that SQL has for a part of a text: how to write it here.
// They are not functions here because they count from 1, and everything else counts from 0.
func (k *compiler) sliceHint(name string, args []ast.Node) string {
	if !slices.Contains([]string{"substr", "substring", "left"}, name) {
		return ""
	}
	text, ends := "x", "from:to"
	if len(args) > 0 {
		k.node(args[0]) // bounds the size of the operand before it is printed
		if text = args[0].String(); len(text) > maxNoteText {
			text = "x"
		}
	}
	var numbers []int64
	for _, arg := range args[min(len(args), 1):] {
		const long = 1 << 32 // no text has as many characters
		if v, ok := literal(arg); ok && v.kind == kindInt && v.int() > 0 && v.int() < long {
			numbers = append(numbers, v.int())
		}
	}
	switch {
	case len(numbers) != len(args)-1:
	case name == "left" && len(numbers) == 1:
		ends = fmt.Sprintf("0:%d", numbers[0])
	case name != "left" && len(numbers) == 1:
		ends = fmt.Sprintf("%d:", numbers[0]-1)
	case name != "left" && len(numbers) == 2:
		ends = fmt.Sprintf("%d:%d", numbers[0]-1, numbers[0]-1+numbers[1])
	}
	return fmt.Sprintf("a substring is written %s[%s], and its characters are counted from 0", text, ends)
}
