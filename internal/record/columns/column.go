package columns

import (
	"bytes"
	"math"
	"math/bits"
	"slices"
	"unsafe"
)

// Column holds the values of one field in a sequence of records. It is immutable and safe for concurrent use.
//
// Each record has a kind and a word. The word is Value.Word or, if the kind has a text, a code: the position of the text
// in the column's dictionary. Equal codes mean equal texts. Equal texts usually have equal codes, but long texts and
// those of a column with few repetitions may be in the dictionary more than once.
type Column struct {
	n     int
	set   KindSet
	kinds []Kind // nil if all records have the same kind
	words words

	texts   []byte
	offsets []uint32 // the text with code i is texts[offsets[i]:offsets[i+1]]

	rounded         bool
	bounded         bool
	least, greatest Value
}

// Len returns the number of records.
func (c *Column) Len() int { return c.n }

// KindSet returns exactly the kinds that occur in the column.
func (c *Column) KindSet() KindSet { return c.set }

// Rounded reports whether a number has lost digits in this column, or in the one of which it is a slice.
func (c *Column) Rounded() bool { return c.rounded }

// Kinds returns the kind of each record, or nil if they all have the same. The caller must not change it.
func (c *Column) Kinds() []Kind { return c.kinds }

// Kind returns the kind of record i.
func (c *Column) Kind(i int) Kind {
	if c.kinds == nil {
		return Kind(bits.TrailingZeros16(uint16(c.set)))
	}
	return c.kinds[i]
}

// Words fills dst with the words of len(dst) records, beginning with record from. Records without a value have 0.
func (c *Column) Words(dst []int64, from int) { c.words.read(dst, from) }

// Texts returns the number of texts in the dictionary.
func (c *Column) Texts() int { return max(len(c.offsets)-1, 0) }

// Text returns the text with a code. The caller must not change it.
func (c *Column) Text(code int) []byte {
	end := c.offsets[code+1]
	return c.texts[c.offsets[code]:end:end]
}

// Dictionary returns all texts: the one with code i is texts[offsets[i]:offsets[i+1]]. The caller must not change them.
func (c *Column) Dictionary() (texts []byte, offsets []uint32) { return c.texts, c.offsets }

// At returns the value of record i. Words is faster for many records.
func (c *Column) At(i int) Value {
	var word [1]int64
	c.words.read(word[:], i)
	return c.ValueOf(c.Kind(i), word[0])
}

// ValueOf returns the value of a record with a kind and a word.
func (c *Column) ValueOf(kind Kind, word int64) Value {
	if kind.HasText() {
		return Value{Kind: kind, Text: c.Text(int(word))}
	}
	return Value{Kind: kind, Word: word}
}

// Bounds returns two values between which all values of the column lie, except for Missing and Null. A column from
// Builder.Finish has bounds if the other values are all strings, all integers, or numbers that floats represent exactly.
func (c *Column) Bounds() (least, greatest Value, ok bool) { return c.least, c.greatest, c.bounded }

// Size returns the bytes of memory that a column from Builder.Finish occupies.
func (c *Column) Size() int {
	return int(unsafe.Sizeof(*c)) + cap(c.kinds) + c.words.size() + cap(c.texts) + 4*cap(c.offsets)
}

// Slice returns the records [from, to). They share the memory, the dictionary and the bounds of c.
func (c *Column) Slice(from, to int) *Column {
	s := *c
	s.n, s.words.skip = to-from, c.words.skip+from
	if c.kinds != nil {
		s.setKinds(c.kinds[from:to])
	} else if s.n == 0 {
		s.set = 0
	}
	return &s
}

func (c *Column) setKinds(kinds []Kind) {
	c.set, c.kinds = 0, nil
	if len(kinds) == 0 {
		return
	}
	raw := unsafe.Slice((*byte)(&kinds[0]), len(kinds))
	if bytes.Equal(raw[1:], raw[:len(raw)-1]) {
		c.set = 1 << kinds[0]
		return
	}
	c.kinds = kinds
	for _, k := range kinds {
		c.set |= 1 << k
	}
}

// compact returns a narrow copy of a builder's column, with bounds.
func (c *Column) compact() *Column {
	out := &Column{n: c.n, set: c.set, kinds: slices.Clone(c.kinds), words: narrowWords(c.words.w64), rounded: c.rounded}
	out.texts, out.offsets = append([]byte{}, c.texts...), slices.Clone(c.offsets)
	switch c.set &^ (1<<Missing | 1<<Null) {
	case 1 << Int:
		out.boundIntegers(c.words.w64)
	case 1 << Float, 1<<Float | 1<<Int:
		out.boundFloats(c.words.w64)
	case 1 << String:
		out.boundStrings()
	}
	return out
}

func (c *Column) boundIntegers(words []int64) {
	lo, hi := int64(math.MaxInt64), int64(math.MinInt64)
	for i, w := range words {
		if c.kinds == nil || c.kinds[i] == Int {
			lo, hi = min(lo, w), max(hi, w)
		}
	}
	c.least = Value{Kind: Int, Word: lo}
	c.greatest = Value{Kind: Int, Word: hi}
	c.bounded = true
}

func (c *Column) boundFloats(words []int64) {
	lo, hi := math.Inf(1), math.Inf(-1)
	for i, w := range words {
		f := math.Float64frombits(uint64(w))
		if kind := c.Kind(i); kind == Int {
			if f = float64(w); math.Abs(f) >= 1<<53 {
				return
			}
		} else if kind != Float {
			continue
		}
		lo, hi = min(lo, f), max(hi, f)
	}
	c.least = Value{Kind: Float, Word: int64(math.Float64bits(lo))}
	c.greatest, c.bounded = Value{Kind: Float, Word: int64(math.Float64bits(hi))}, true
}

func (c *Column) boundStrings() {
	lo, hi := c.Text(0), c.Text(0)
	for code := range c.Texts() {
		if text := c.Text(code); bytes.Compare(text, hi) > 0 {
			hi = text
		} else if bytes.Compare(text, lo) < 0 {
			lo = text
		}
	}
	c.least = Value{Kind: String, Text: lo}
	c.greatest = Value{Kind: String, Text: hi}
	c.bounded = true
}
