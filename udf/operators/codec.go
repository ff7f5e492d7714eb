package operators

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/axiomhq/hyperloglog"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/wire"
)

// The encoding of an accumulator is: version | records | matched | mistyped... | number of groups | groups...
//
// A group is the length and the bytes of its key, its number of rows, and a cell for each argument of the plan. The
// plan determines which parts a cell has. Counts are varints (package encoding/binary), and floats take eight bytes.
// Equal accumulators have equal encodings, unless they contain sketches of distinct values.
//
// If the query asks for notes, they follow at the end, and the version is encodingNotes. Gateways of an earlier
// version refuse that encoding. The client then repeats the query without notes.
const (
	encodingVersion = 1
	encodingNotes   = 2
)

// Encode returns the accumulator in the form that Merge takes.
func (a *accumulator) Encode() ([]byte, error) {
	dst := []byte{encodingVersion}
	if a.notes != nil {
		dst[0] = encodingNotes
	}
	dst = binary.AppendUvarint(dst, a.records)
	dst = binary.AppendUvarint(dst, a.matched)
	for _, n := range a.mistyped {
		dst = binary.AppendUvarint(dst, n)
	}
	dst = binary.AppendUvarint(dst, uint64(len(a.groups)))
	sorted := slices.Clone(a.groups)
	slices.SortFunc(sorted, func(x, y *group) int { return strings.Compare(x.key, y.key) })
	for _, g := range sorted {
		var err error
		if dst, err = a.plan.appendGroup(wire.AppendBytes(dst, g.key), g); err != nil {
			return nil, err
		}
		if len(dst) > MaxEncoded {
			return nil, &api.LimitError{What: "encoded size of " + a.describe(), Limit: MaxEncoded, Got: int64(len(dst))}
		}
	}
	if a.notes != nil {
		dst = a.notes.append(dst)
	}
	return dst, nil
}

// appendGroup encodes a group without its key. accumulator.mergeGroup is the inverse.
func (p *plan) appendGroup(dst []byte, g *group) (_ []byte, err error) {
	dst = binary.AppendUvarint(dst, g.rows)
	for i := range g.cells {
		if dst, err = g.cells[i].append(dst, p.arguments[i].features); err != nil {
			return nil, &api.InternalError{Reason: "a sketch can't be encoded: " + err.Error()}
		}
	}
	return dst, nil
}

func appendFloat(dst []byte, f float64) []byte {
	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f))
}

func (c *cell) append(dst []byte, f features) ([]byte, error) {
	dst = binary.AppendUvarint(dst, c.values)
	if f&featNumbers != 0 {
		dst = c.numbers.append(dst)
	}
	if f&featSquares != 0 {
		dst = c.squares.append(dst)
	}
	if f&featExtremes != 0 {
		dst = appendValue(appendValue(dst, c.extremes.least), c.extremes.greatest)
	}
	if f&featQuantiles != 0 {
		dst = c.quantiles.append(dst)
	}
	if f&featFrequent != 0 {
		dst = c.frequent.append(dst)
	}
	if f&featSessions != 0 {
		dst = c.sessions.append(dst)
	}
	if f&featExact != 0 {
		dst = c.exact.append(dst, f)
	}
	if f&featPairs != 0 {
		dst = c.pairs.append(dst)
	}
	if f&featDistinct != 0 {
		b, err := c.distinct.sketch.MarshalBinary()
		if err != nil {
			return nil, err
		}
		dst = wire.AppendBytes(binary.AppendUvarint(dst, uint64(c.distinct.charged)), b)
	}
	return dst, nil
}

func (n *numbers) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, n.ints)
	dst = binary.AppendUvarint(dst, n.lo<<1^uint64(int64(n.hi)>>63)) // small sums of either sign are short
	dst = binary.AppendUvarint(dst, n.lo>>63)
	dst = binary.AppendVarint(dst, int64(n.hi))
	dst = binary.AppendUvarint(dst, n.floats)
	if n.floats > 0 {
		dst = appendFloat(appendFloat(dst, n.sum), n.carry)
	}
	return dst
}

func (s *squares) append(dst []byte) []byte {
	for _, w := range []uint64{s.lo, s.mid, s.hi, s.n} {
		dst = binary.AppendUvarint(dst, w)
	}
	if s.n > 0 {
		dst = appendFloat(appendFloat(dst, s.mean), s.m2)
	}
	return dst
}

func (q *quantiles) append(dst []byte) []byte {
	flag := byte(0)
	if q.floats {
		flag = 1
	}
	dst = binary.AppendUvarint(append(dst, flag), q.zero)
	return q.positive.append(q.negative.append(dst))
}

// append encodes the number of used bins and, for each of them, its distance from the previous one and its count.
func (b *bins) append(dst []byte) []byte {
	if b.listed != nil {
		return b.appendListed(dst)
	}
	used, before := uint64(0), 0
	for _, c := range b.counts {
		if c > 0 {
			used++
		}
	}
	dst = binary.AppendUvarint(dst, used)
	for i, c := range b.counts {
		if c > 0 {
			dst = binary.AppendVarint(dst, int64(b.first+i-before))
			dst = binary.AppendUvarint(dst, c)
			before = b.first + i
		}
	}
	return dst
}

func (b *bins) appendListed(dst []byte) []byte {
	var counts [maxListed]uint16
	var present [maxListed / 64]uint64
	used, before := uint64(0), 0
	for _, bin := range b.listed {
		i := uint(int(bin) - b.first)
		used += uint64(asByte(counts[i] == 0))
		counts[i]++
		present[i/64] |= 1 << (i % 64)
	}
	dst = binary.AppendUvarint(dst, used)
	for n, word := range present {
		for ; word != 0; word &= word - 1 {
			i := 64*n + bits.TrailingZeros64(word)
			dst = binary.AppendVarint(dst, int64(b.first+i-before))
			dst = binary.AppendUvarint(dst, uint64(counts[i]))
			before = b.first + i
		}
	}
	return dst
}

// errDamaged is the error for bytes that are not a valid accumulator of the query.
type errDamaged struct{}

func (errDamaged) Error() string { return "locus.query: an accumulator can't be read" }

// decoder decodes an accumulator. After its first failure all methods return zero values.
type decoder struct{ wire.Reader }

func newDecoder(b []byte) *decoder { return &decoder{wire.NewReader(b, errDamaged{})} }

// float decodes a number that appendFloat encoded. It may be NaN, if a sum overflowed.
func (d *decoder) float() float64 { return math.Float64frombits(d.LittleUint64()) }

// value decodes a value that appendValue encoded. Its text aliases the encoding.
func (d *decoder) value() value {
	switch k := kind(d.Byte()); k {
	case kindNull:
		return null
	case kindBool:
		return boolean(d.Byte() != 0)
	case kindInt:
		return integer(d.Varint())
	case kindFloat:
		if v := number(d.float()); v.kind != kindNull {
			return v
		}
	case kindText:
		return textOf(d.Bytes())
	}
	d.Fail()
	return null
}

// merge decodes an accumulator and adds it to this one.
func (a *accumulator) merge(encoded []byte) error {
	d := newDecoder(encoded)
	version := d.Byte()
	if version != encodingVersion && (version != encodingNotes || a.notes == nil) {
		return errDamaged{}
	}
	a.records += d.Uvarint()
	a.matched += d.Uvarint()
	for i := range a.mistyped {
		a.mistyped[i] += d.Uvarint()
	}
	n := d.Uvarint()
	if n > MaxGroups {
		return errDamaged{}
	}
	for ; n > 0 && !d.Failed(); n-- {
		key := d.Bytes()
		if !a.plan.isKey(key) {
			return errDamaged{}
		}
		if err := a.mergeGroup(d, a.group(key)); err != nil {
			return err
		}
		if a.memory > MaxMemory {
			return a.checkSize()
		}
	}
	if version == encodingNotes {
		o := newNotes(a.plan)
		o.read(d)
		if !d.Failed() {
			a.notes.merge(o)
		}
	} else if a.notes != nil {
		a.notes.partial = true
	}
	if !d.Done() {
		return errDamaged{}
	}
	return nil
}

// isKey reports whether key is a valid encoding of the values of the plan's groups.
func (p *plan) isKey(key []byte) bool {
	d := newDecoder(key)
	for range p.groups {
		d.value()
	}
	return d.Done()
}

func (a *accumulator) mergeGroup(d *decoder, g *group) error {
	g.rows += d.Uvarint()
	for i := range g.cells {
		if err := a.mergeCell(d, &g.cells[i], a.plan.arguments[i].features); err != nil {
			return err
		}
	}
	return nil
}

func (a *accumulator) mergeCell(d *decoder, c *cell, f features) error {
	o := cell{values: d.Uvarint()}
	if f&featNumbers != 0 {
		o.numbers.read(d)
	}
	if f&featSquares != 0 {
		o.squares = new(squares)
		o.squares.read(d)
	}
	if f&featExtremes != 0 {
		o.extremes = &extremes{least: d.value(), greatest: d.value()}
		if (o.extremes.least.kind == kindNull) != (o.extremes.greatest.kind == kindNull) {
			return errDamaged{}
		}
	}
	if f&featQuantiles != 0 {
		a.memory += c.quantiles.read(d)
	}
	if f&featFrequent != 0 {
		o.frequent = new(frequent)
		o.frequent.read(d)
	}
	if f&featSessions != 0 {
		a.memory += c.sessions.read(d)
	}
	if f&featExact != 0 {
		a.memory += c.exact.read(d, f)
	}
	if f&featPairs != 0 {
		c.pairs.read(d)
	}
	if f&featDistinct != 0 {
		o.distinct = &distinct{charged: int(min(d.Uvarint(), maxDistinctSize)), sketch: new(hyperloglog.Sketch)}
		if b := d.Bytes(); !d.Failed() && !readDistinct(o.distinct.sketch, b) {
			return errDamaged{}
		}
	}
	if d.Failed() {
		return errDamaged{}
	}
	grown, err := c.merge(&o)
	a.memory += grown
	return err
}

// readDistinct decodes a sketch. It returns false if the bytes are not a sketch of the precision that this package
// uses.
func readDistinct(s *hyperloglog.Sketch, b []byte) (ok bool) {
	const precisionAt, precision = 1, 14
	return len(b) > precisionAt && b[precisionAt] == precision && s.UnmarshalBinary(b) == nil
}

func (n *numbers) read(d *decoder) {
	n.ints = d.Uvarint()
	low, top := d.Uvarint(), d.Uvarint()
	n.hi = uint64(d.Varint())
	n.lo = (low^uint64(int64(n.hi)>>63))>>1 | top<<63
	if n.floats = d.Uvarint(); n.floats > 0 {
		n.sum, n.carry = d.float(), d.float()
	}
}

func (s *squares) read(d *decoder) {
	s.lo = d.Uvarint()
	s.mid = d.Uvarint()
	s.hi = d.Uvarint()
	s.n = d.Uvarint()
	if s.n > 0 {
		s.mean, s.m2 = d.float(), d.float()
	}
}

// read adds an encoded sketch, and returns by how many bytes the memory grew.
func (q *quantiles) read(d *decoder) (grown int) {
	q.floats = d.Byte() != 0 || q.floats
	q.zero += d.Uvarint()
	return q.negative.read(d) + q.positive.read(d)
}

func (b *bins) read(d *decoder) (grown int) {
	used := d.Uvarint()
	first := 0
	last := 0
	ahead := *d // to find the last bin first, so that memory is allocated once
	for i := range used {
		step, n := ahead.bin()
		if ahead.Failed() || n == 0 || i > 0 && step <= 0 || step < -1<<20 || step > 1<<20 {
			d.Fail()
			return 0
		}
		if last += int(step); last < firstBin || last > lastBin {
			d.Fail()
			return 0
		}
		if i == 0 {
			first = last
		}
	}
	if used == 0 {
		return 0
	}
	grown = b.cover(first, last)
	b.settle()
	for bin := 0; used > 0; used-- {
		step, n := d.bin()
		bin += int(step)
		b.counts[bin-b.first] += n
	}
	return grown
}

// bin decodes the distance and the count of a bin. Mostly the distance is positive, and both take one byte.
func (d *decoder) bin() (step int64, n uint64) {
	if b := d.Rest(); len(b) >= 2 && b[0]&0x81|b[1]&0x80 == 0 {
		d.Take(2)
		return int64(b[0] >> 1), uint64(b[1])
	}
	return d.Varint(), d.Uvarint()
}
