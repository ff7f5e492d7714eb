package operators

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
)

// slice compiles x[from:to], a part of a text. Positions count characters from 0, and negative ones count from the
// end. What lies outside of the text is cut off. The part aliases the text, so it costs no allocation.
func (k *compiler) slice(n *ast.SliceNode) (expr, types) {
	x, _ := k.operand(n.Node, partOfText, tText)
	at := siteOf(n.Node, tNothing) // there is no cure to suggest
	from, to := k.position(n.From, 0), k.position(n.To, math.MaxInt64)
	begin, fixedBegin := from.(*constantExpr)
	end, fixedEnd := to.(*constantExpr)
	if !fixedBegin || !fixedEnd {
		return &sliceExpr{text: x, from: from, to: to, site: at}, tText
	}
	ends := sliceKernel{begin.value.int(), end.value.int()}
	return &operation{a: x, onTexts: ends, of: func(r *evalState, v, _ value) value {
		switch v.kind {
		case kindNull:
			return null
		case kindText:
			return textOf(between(v.text, ends.from, ends.to))
		}
		return r.mismatch(v, at)
	}}, tText
}

const partOfText = "a substring"

// position compiles one end of a slice, which is an integer or null; absent is its value if it is left out.
func (k *compiler) position(n ast.Node, absent int64) expr {
	if n == nil {
		return &constantExpr{integer(absent)}
	}
	x, _ := k.operand(n, partOfText, tNumber)
	if v, ok := literal(n); ok && v.kind == kindInt {
		return &constantExpr{v}
	}
	at := siteOf(n, tNumber)
	return unaryOf(x, func(r *evalState, v, _ value) value {
		switch v.kind {
		case kindInt, kindNull:
			return v
		case kindFloat:
			const far = 1 << 62 // beyond any text, and safe to convert
			return integer(int64(min(max(v.float(), -far), far)))
		}
		return r.mismatch(v, at)
	})
}

// sliceExpr is a substring whose positions are computed.
type sliceExpr struct {
	text, from, to expr
	site           *site
}

func (e *sliceExpr) eval(f *frame, rows selection, out *vector) {
	x := f.evaluate(e.text, rows)
	out.reset()
	texts := x.rows[:0]
	for _, i := range rows {
		out.put(i, null)
		if v := x.at(i); v.kind == kindText {
			texts = append(texts, i)
		} else if v.kind != kindNull {
			f.mismatch(v, e.site, i)
		}
	}
	from, to := f.evaluate(e.from, texts), f.evaluate(e.to, texts)
	for _, i := range texts {
		if begin, end := from.at(i), to.at(i); begin.kind != kindNull && end.kind != kindNull {
			out.put(i, textOf(between(x.at(i).text, begin.int(), end.int())))
		}
	}
	if len(rows) == 1 {
		out.setConstant(out.at(rows[0]))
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
	if to <= int64(len(text)) && beginsWithASCII(text, int(to)) {
		return text[from:to]
	}
	text = text[lengthOf(text, from):]
	return text[:lengthOf(text, to-from)]
}

// beginsWithASCII returns true only if the first n bytes of a text are ASCII. It tests eight at a time, and may look
// beyond n.
func beginsWithASCII(text []byte, n int) bool {
	if len(text) < 8 {
		return false
	}
	var all uint64
	for i := 0; i < n; i += 8 {
		all |= binary.LittleEndian.Uint64(text[min(i, len(text)-8):])
	}
	return all&0x8080808080808080 == 0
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
