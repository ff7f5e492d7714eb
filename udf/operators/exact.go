package operators

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/base/wire"
)

// tally counts each different value. Values that it does not find are appended, and sorted in whenever the list has
// doubled. That takes less than half the memory of a map, and the encoding needs the order anyway.
type tally[T int64 | float64 | string] struct {
	list   []counted[T]
	sorted int // so many of the first values are in order and different
}

type counted[T any] struct {
	value T
	n     uint64
}

// Approximate sizes in bytes, for the accounting of memory.
const (
	exactSize       = 112
	exactNumberSize = 16
	exactTextSize   = 32 // besides its bytes
)

// add counts a value n times, and returns by how many bytes the memory grew. It copies a text that it keeps.
func (t *tally[T]) add(v T, n uint64) (grown int) {
	if i, ok := slices.BinarySearchFunc(t.list[:t.sorted], v, func(c counted[T], v T) int { return cmp.Compare(c.value, v) }); ok {
		t.list[i].n += n
		return 0
	}
	size, before := exactNumberSize, cap(t.list)
	if text, ok := any(&v).(*string); ok {
		*text, size = strings.Clone(*text), exactTextSize
	}
	t.list = append(t.list, counted[T]{v, n})
	grown = (cap(t.list)-before)*size + textSize(&v)
	if len(t.list) > 2*t.sorted {
		grown -= t.settle()
	}
	return grown
}

func textSize[T any](v *T) int {
	if text, ok := any(v).(*string); ok {
		return len(*text)
	}
	return 0
}

// settle sorts the values and merges equal ones. It returns the bytes that this has freed.
func (t *tally[T]) settle() (freed int) {
	if t.sorted == len(t.list) {
		return 0
	}
	slices.SortFunc(t.list, func(a, b counted[T]) int { return cmp.Compare(a.value, b.value) })
	out := t.list[:0]
	for i, next := range t.list {
		if last := len(out) - 1; last >= 0 && out[last].value == next.value {
			out[last].n += next.n
			freed += textSize(&t.list[i].value)
		} else {
			out = append(out, next)
		}
	}
	clear(t.list[len(out):])
	t.list, t.sorted = out, len(out)
	return freed
}

// cut removes values of about the given memory from the end, and returns them with the memory that is left to take.
func (t *tally[T]) cut(memory int) (part tally[T], left int) {
	t.settle()
	i := len(t.list)
	for ; i > 0 && memory > 0; i-- {
		memory -= exactTextSize + textSize(&t.list[i-1].value)
	}
	part = tally[T]{t.list[i:], len(t.list) - i}
	t.list, t.sorted = t.list[:i], i
	return part, memory
}

// exact holds all different values of an expression, for exact distinct counts and quantiles. The values are normalized,
// so no float equals an integer.
type exact struct {
	ints   tally[int64]
	floats tally[float64]
	texts  tally[string]
	truths byte // a bit for false and one for true
}

// add adds a scalar value, and returns by how many bytes the memory grew.
func (e *exact) add(v value) int {
	switch v = v.normal(); v.kind {
	case kindInt:
		return e.ints.add(v.int(), 1)
	case kindFloat:
		return e.floats.add(v.float(), 1)
	case kindText:
		return e.texts.add(stringOf(v.text), 1)
	}
	e.truths |= 1 << v.bits
	return 0
}

func (e *exact) settle() {
	e.ints.settle()
	e.floats.settle()
	e.texts.settle()
}

// distinct returns the number of different values.
func (e *exact) distinct() int64 {
	e.settle()
	return int64(len(e.ints.list)+len(e.floats.list)+len(e.texts.list)) + int64(e.truths&1+e.truths>>1)
}

// quantile interpolates linearly between the two numbers around the rank p*(n-1), counted from 0, as percentile_cont
// of SQL does. It returns nil if there are no numbers.
func (e *exact) quantile(p float64) any {
	e.settle()
	var n uint64
	for _, count := range e.numbers {
		n += count
	}
	if n == 0 {
		return nil
	}
	whole, share := math.Modf(p * float64(n-1))
	rank := uint64(whole)
	seen := uint64(0)
	low := 0.0
	for x, count := range e.numbers {
		if seen <= rank {
			low = x
		}
		if seen += count; seen <= rank+1 {
			continue
		}
		if math.IsInf(x-low, 0) {
			return low*(1-share) + x*share
		}
		return low + float64((x-low)*share) // the conversion forbids a fused operation, which only some processors have
	}
	return low
}

// numbers yields the numbers in ascending order, with their counts. REQUIRES: e is settled.
func (e *exact) numbers(yield func(float64, uint64) bool) {
	ints, floats := e.ints.list, e.floats.list
	for more := true; more && len(ints)+len(floats) > 0; {
		if len(floats) == 0 || len(ints) > 0 && float64(ints[0].value) < floats[0].value {
			more, ints = yield(float64(ints[0].value), ints[0].n), ints[1:]
		} else {
			more, floats = yield(floats[0].value, floats[0].n), floats[1:]
		}
	}
}

// cut removes values of about the given memory, and returns them with the memory that is left to take.
func (e *exact) cut(memory int) (part *exact, left int) {
	part = new(exact)
	part.ints, memory = e.ints.cut(memory)
	part.floats, memory = e.floats.cut(memory)
	part.texts, memory = e.texts.cut(memory)
	return part, memory
}

// append encodes the truths and the three lists, each with its length. An integer is its distance from the one before.
// Only quantiles need the counts.
func (e *exact) append(dst []byte, f features) []byte {
	e.settle()
	count := func(dst []byte, n uint64) []byte {
		if f&featExactQuantiles == 0 {
			return dst
		}
		return binary.AppendUvarint(dst, n)
	}
	dst = binary.AppendUvarint(append(dst, e.truths), uint64(len(e.ints.list)))
	before := int64(0)
	for _, c := range e.ints.list {
		dst, before = count(binary.AppendVarint(dst, c.value-before), c.n), c.value
	}
	dst = binary.AppendUvarint(dst, uint64(len(e.floats.list)))
	for _, c := range e.floats.list {
		dst = count(appendFloat(dst, c.value), c.n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(e.texts.list)))
	for _, c := range e.texts.list {
		dst = wire.AppendBytes(dst, c.value)
	}
	return dst
}

// read adds encoded values, and returns by how many bytes the memory grew.
func (e *exact) read(d *decoder, f features) (grown int) {
	count := func() uint64 {
		if f&featExactQuantiles == 0 {
			return 1
		}
		return d.Uvarint()
	}
	e.truths |= d.Byte() & 3
	for n, x := d.Uvarint(), int64(0); n > 0 && !d.Failed(); n-- {
		x += d.Varint()
		grown += e.ints.add(x, count())
	}
	for n := d.Uvarint(); n > 0 && !d.Failed(); n-- {
		x := d.float()
		grown += e.floats.add(x, count())
	}
	for n := d.Uvarint(); n > 0 && !d.Failed(); n-- {
		grown += e.texts.add(stringOf(d.Bytes()), 1)
	}
	return grown
}

// exactRowBytes bounds the values of exact aggregates in one row of a pipeline, which has room for 2 MiB.
const exactRowBytes = 512 << 10

// cutExact moves some exact values of a group to an otherwise empty group, if they are too many for one row. It returns
// nil if the rest fits.
func (p *plan) cutExact(g *group) *group {
	memory := 0
	for i := range g.cells {
		if e := g.cells[i].exact; e != nil {
			memory += exactTextSize * (len(e.ints.list) + len(e.floats.list))
			for j := 0; j < len(e.texts.list) && memory <= exactRowBytes; j++ {
				memory += exactTextSize + len(e.texts.list[j].value)
			}
		}
	}
	if memory <= exactRowBytes {
		return nil
	}
	part, left := new(group), exactRowBytes
	part.reset(p)
	for i := range g.cells {
		if e := g.cells[i].exact; e != nil {
			part.cells[i].exact, left = e.cut(left)
		}
	}
	return part
}
