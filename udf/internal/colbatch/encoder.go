package colbatch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/internal/shape"
)

// encoder holds the buffers for encoding one batch at a time.
type encoder struct {
	schema  *Schema
	builder *columns.Builder
	out     []byte

	// These describe the current column.
	words  []int64
	states []byte
	codes  []uint32 // for each code of the source, its code in the batch, or 0 if it has none yet
	ends   []uint32 // of the dictionary's entries in out
}

// encode returns the column batch of the rows [from, to) of a block.
func (e *encoder) encode(log Log, b *columns.Block, from, to int) []byte {
	declared, n := e.schema.declared, to-from
	e.out = zeroed(e.out, shape.BatchHeaderLen+len(declared)*shape.ColumnHeaderLen)
	e.put(0, n)
	e.put(4, len(declared))
	for i, d := range declared {
		header := shape.BatchHeaderLen + i*shape.ColumnHeaderLen
		c := b.Columns[e.schema.source[i]].Slice(from, to)
		e.words, e.states = zeroed(e.words, n), zeroed(e.states, n)
		c.Words(e.words, 0)
		if d.Type.HasDictionary() {
			e.texts(header, d.Type, c)
		} else {
			e.numbers(header, d.Type, c)
		}
		copy(e.array(header+shape.StatesAt, n), e.states)
		if first := bytes.IndexByte(e.states, shape.StateMismatch); first >= 0 && log != nil {
			text := fmt.Sprintf("%s is not of type %s and is treated as missing", strings.Join(d.Path, "."), d.Type)
			log.Warn(text, bytes.Count(e.states, []byte{shape.StateMismatch}), func() string {
				return describeValue(c.At(first)) + describeKey(b, from+first)
			})
		}
	}
	return e.out
}

func (e *encoder) numbers(header int, t shape.ColumnType, c *columns.Column) {
	values, states := e.array(header+shape.ValuesAt, 8*len(e.words)), e.states
	kind, lo, hi := unconverted(t)
	uniform := c.KindSet() == 1<<kind
	for i, word := range e.words {
		states[i] = shape.StatePresent
		if !uniform && c.Kind(i) != kind || word < lo || word > hi {
			var ok bool
			if word, ok = convert(t, c.ValueOf(c.Kind(i), word)); !ok {
				word, states[i] = 0, absence(c.Kind(i))
			}
		}
		binary.LittleEndian.PutUint64(values[8*i:], uint64(word))
	}
}

// texts builds a new dictionary, because that of the source also has the strings of records outside the batch, which the
// function may not be allowed to read. Entry 0 is the empty string of rows without a value.
func (e *encoder) texts(header int, t shape.ColumnType, c *columns.Column) {
	e.codes = zeroed(e.codes, c.Texts())
	e.ends = append(e.ends[:0], uint32(len(e.out)), uint32(len(e.out)))
	words := e.words
	states := e.states
	codes := e.codes
	kind := columns.String
	if t == shape.TypeJSON {
		kind = columns.JSON
	}
	uniform := c.KindSet() == 1<<kind
	for i, word := range words {
		if !uniform && c.Kind(i) != kind {
			words[i], states[i] = 0, absence(c.Kind(i))
			continue
		}
		if codes[word] == 0 {
			e.out = append(e.out, c.Text(int(word))...)
			codes[word] = e.endEntry()
		}
		words[i], states[i] = int64(codes[word]), shape.StatePresent
	}
	values := e.array(header+shape.ValuesAt, 4*len(words))
	for i, code := range words {
		binary.LittleEndian.PutUint32(values[4*i:], uint32(code))
	}
	offsets := e.array(header+shape.DictionaryAt, 4*len(e.ends))
	for i, end := range e.ends {
		binary.LittleEndian.PutUint32(offsets[4*i:], end)
	}
	e.put(header+shape.EntriesAt, len(e.ends)-1)
}

// endEntry makes the bytes since the previous entry an entry of the dictionary, and returns its code.
func (e *encoder) endEntry() uint32 {
	e.ends = append(e.ends, uint32(len(e.out)))
	return uint32(len(e.ends) - 2)
}

// array appends an aligned array of zero bytes, and stores its offset in a header field. It is valid until out grows.
func (e *encoder) array(field, size int) []byte {
	at := (len(e.out) + 7) &^ 7
	e.out = append(e.out, make([]byte, at+size-len(e.out))...)
	e.put(field, at)
	return e.out[at:]
}

func (e *encoder) put(at, v int) { binary.LittleEndian.PutUint32(e.out[at:], uint32(v)) }

func zeroed[T any](s []T, n int) []T {
	s = slices.Grow(s[:0], n)[:n]
	clear(s)
	return s
}

func describeValue(v columns.Value) string {
	if v.Kind == columns.NotObject {
		return "in a value that is not a JSON object"
	}
	return fmt.Sprintf("%.64s", display(v))
}

// describeKey names the key of a row, or nothing if the records can't be read again.
func describeKey(b *columns.Block, row int) string {
	records := b.Records
	if records == nil && b.Load != nil {
		var err error
		if records, err = b.Load(); err != nil {
			return ""
		}
	}
	for r := packed.NewReader(records); r.Next(); row-- {
		if row == 0 {
			return " (key " + shape.QuotedKey(r.Key()) + ")"
		}
	}
	return ""
}
