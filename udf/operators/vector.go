package operators

import (
	"math"

	"github.com/locuskv/locus/internal/record/columns"
)

// chunkLen is the number of records that are evaluated at a time. A few vectors of this length fit the first-level cache.
const chunkLen = 1024

// selection lists rows of a chunk in ascending order.
type selection []uint16

var allRows = func() selection {
	rows := make(selection, chunkLen)
	for i := range rows {
		rows[i] = uint16(i)
	}
	return rows
}()

// kindLarge marks an integer that does not fit into 64 bits in a vector. Its word is the code of its digits.
const kindLarge = kindJSON + 1

// vector holds the values of an expression for the selected rows of a chunk. Its other rows are undefined.
type vector struct {
	// constant says that all rows have the same value, and that kinds and words are undefined. All vectors of a single
	// record are constant.
	constant bool
	value    value

	// The word of a value with a text is a code in the dictionary of column or, if that is nil, a position in texts.
	column *columns.Column
	texts  [][]byte

	kinds [chunkLen]kind
	words [chunkLen]int64
	rows  [chunkLen]uint16 // room for a selection that lives as long as the vector
}

func (v *vector) setConstant(x value) { v.constant, v.value = true, x }

// reset prepares a vector for calls of put.
func (v *vector) reset() {
	clear(v.texts)
	v.constant = false
	v.column = nil
	v.texts = v.texts[:0]
}

func (v *vector) at(i uint16) value {
	if v.constant {
		return v.value
	}
	switch k := v.kinds[i]; {
	case k < kindText:
		return value{kind: k, bits: uint64(v.words[i])}
	case k == kindLarge:
		return large(v.text(i))
	default:
		return value{kind: k, text: v.text(i)}
	}
}

func (v *vector) text(i uint16) []byte {
	if v.column != nil {
		return v.column.Text(int(v.words[i]))
	}
	return v.texts[v.words[i]]
}

func (v *vector) put(i uint16, x value) {
	switch {
	case x.kind >= kindText:
		v.putText(i, x.kind, x.text)
	case len(x.text) > 0:
		v.putText(i, kindLarge, x.text)
	default:
		v.kinds[i], v.words[i] = x.kind, int64(x.bits)
	}
}

// putText gives consecutive equal texts one code, which matters for prefixes of sorted texts, such as months.
func (v *vector) putText(i uint16, k kind, text []byte) {
	if n := len(v.texts); n == 0 || string(v.texts[n-1]) != string(text) {
		v.texts = append(v.texts, text)
	}
	v.kinds[i], v.words[i] = k, int64(len(v.texts)-1)
}

// spread writes the value of a constant vector to its first n rows, for a loop that reads kinds and words. The vector
// remains constant.
func (v *vector) spread(n int) {
	if v.constant && v != noOperand {
		v.reset()
		v.put(0, v.value)
		v.constant = true
		fill(v.kinds[:n], v.kinds[0])
		fill(v.words[:n], v.words[0])
	}
}

// copyRows sets some rows to those of another vector.
func (v *vector) copyRows(from *vector, rows selection) {
	if len(rows) == 0 {
		return
	}
	if from.constant {
		v.put(rows[0], from.value)
		k, word := v.kinds[rows[0]], v.words[rows[0]]
		for _, i := range rows {
			v.kinds[i], v.words[i] = k, word
		}
		return
	}
	for _, i := range rows {
		if k := from.kinds[i]; k < kindText {
			v.kinds[i], v.words[i] = k, from.words[i]
		} else {
			v.put(i, from.at(i))
		}
	}
}

// exactFloat returns a row as a float, if it is a number that a float represents exactly.
func (v *vector) exactFloat(i uint16) (float64, bool) {
	word := v.words[i]
	if v.kinds[i] == kindInt {
		return float64(word), uint64(word+1<<53) <= 1<<54
	}
	return math.Float64frombits(uint64(word)), v.kinds[i] == kindFloat
}

// fill sets all elements of a list that is not empty.
func fill[T any](list []T, x T) {
	list[0] = x
	for n := 1; n < len(list); n *= 2 {
		copy(list[n:], list[:n])
	}
}

// matcher finds rows with equal values, so that an operation or the search for a group is done once for all of them.
// It compares kinds and words, and so never reads a text. It may overlook that two rows are equal, which only costs time.
type matcher struct {
	leader  [chunkLen]uint16 // for each row, an earlier row with equal values, or else the row itself
	before  [chunkLen]uint16 // leader, as it was before the current vector
	leaders [chunkLen]uint16
	table   [1 << matcherBits]uint16 // a leader plus 1, by the hash of its values
}

const matcherBits = 12

// match sets the leader of each row by its values in all the vectors, and returns the rows that are their own leaders.
// REQUIRES: some vector is not constant.
func (m *matcher) match(rows selection, vectors ...*vector) (leaders selection) {
	clear(m.leader[:])
	for _, v := range vectors {
		if !v.constant {
			leaders = m.refine(rows, v)
		}
	}
	return leaders
}

func (m *matcher) refine(rows selection, v *vector) selection {
	m.before = m.leader
	clear(m.table[:])
	n := 0
	for _, i := range rows {
		word, before := v.words[i], m.before[i]
		slot := &m.table[(uint64(word)+uint64(before)<<20)*0x9e3779b97f4a7c15>>(64-matcherBits)] // Fibonacci hashing
		j := *slot - 1
		if j >= chunkLen || v.words[j] != word || v.kinds[j] != v.kinds[i] || m.before[j] != before {
			j = i
			*slot = i + 1
			m.leaders[n] = i
			n++
		}
		m.leader[i] = j
	}
	return m.leaders[:n]
}
