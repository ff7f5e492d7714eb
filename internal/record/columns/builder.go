package columns

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/locuskv/locus/internal/record/packed"
)

// Builder makes columns of records. It keeps its buffers from one block to the next, and is not safe for concurrent
// use. REQUIRES: the records of a block have less than 4 GiB.
type Builder struct {
	extractor *Extractor
	n         int
	drafts    []draft
	borrowed  []*Column // points to the column of each draft
}

// draft is a column that is being built.
type draft struct {
	kinds   []Kind
	words   []int64
	rounded bool
	dictionary
	column Column // shares the buffers of the draft
}

// NewBuilder returns a builder of one column for each field.
func NewBuilder(fields []Field) *Builder {
	b := &Builder{extractor: NewExtractor(fields), drafts: make([]draft, len(fields))}
	for i := range b.drafts {
		b.drafts[i].unique = fields[i] == WholeKey() || fields[i] == WholeValue()
		b.borrowed = append(b.borrowed, &b.drafts[i].column)
	}
	b.Reset()
	return b
}

// Add appends the records of a packed batch with user keys. It does not retain the batch. If the batch is corrupt, it
// appends the records before the damage and returns a *packed.FormatError.
func (b *Builder) Add(batch []byte) error {
	var list [64]record
	r := packed.NewReader(batch)
	for n := len(list); n == len(list); {
		for n = 0; n < len(list) && r.Next(); n++ {
			list[n].key, list[n].value = r.Key(), r.Value()
		}
		b.add(list[:n])
	}
	return r.Err()
}

// AddRecord appends one record, which it does not retain.
func (b *Builder) AddRecord(key, value []byte) { b.add([]record{{key, value}}) }

type record struct{ key, value []byte }

// add reads each field that is not JSON in a loop of its own, and then all others together.
func (b *Builder) add(list []record) {
	e, first := b.extractor, b.n
	b.n += len(list)
	for i := range b.drafts {
		d := &b.drafts[i]
		d.kinds, d.words = slices.Grow(d.kinds, len(list))[:b.n], slices.Grow(d.words, len(list))[:b.n]
	}
	for _, i := range e.plain {
		b.drafts[i].read(&e.fields[i], list, first)
	}
	for n := 0; n < len(list) && len(e.json) > 0; n++ {
		e.extractJSON(list[n].value)
		for _, i := range e.json {
			v, d := &e.values[i], &b.drafts[i]
			d.kinds[first+n], d.words[first+n] = v.Kind, v.Word
			if v.Kind.HasText() {
				d.words[first+n] = int64(d.code(v.Text))
			} else if v.Rounded {
				d.rounded = true
			}
		}
	}
}

// read sets the rows from first on to a field that is not JSON.
func (d *draft) read(f *Field, list []record, first int) {
	kinds, words := d.kinds[first:], d.words[first:]
	var prefix, text []byte
	for i := range list {
		switch r := &list[i]; {
		case prefix != nil && bytes.HasPrefix(r.key, prefix): // keys are sorted, so their first parts rarely change
			kinds[i], words[i] = String, words[i-1]
			continue
		case f.source == fromBinary:
			kinds[i], words[i], text = f.readBinary(r.value)
		case f.source == fromKeyPart:
			kinds[i], text, prefix = f.readPart(r.key)
			words[i] = 0
		case f.source == fromKey:
			kinds[i], text = String, r.key
		default:
			kinds[i], text = String, r.value
		}
		if kinds[i].HasText() {
			words[i] = int64(d.code(text))
		}
	}
}

// Len returns the number of records since the last Reset or Finish.
func (b *Builder) Len() int { return b.n }

// Borrow returns the columns without allocating. They have no bounds, and are valid until the builder is used again.
func (b *Builder) Borrow() []*Column {
	for i := range b.drafts {
		d := &b.drafts[i]
		d.column = Column{n: b.n, words: words{w64: d.words}, texts: d.texts, offsets: d.offsets, rounded: d.rounded}
		d.column.setKinds(d.kinds)
	}
	return b.borrowed
}

// Finish returns compact columns that the caller owns, and resets the builder.
func (b *Builder) Finish() []*Column {
	out := make([]*Column, len(b.drafts))
	for i, c := range b.Borrow() {
		out[i] = c.compact()
	}
	b.Reset()
	return out
}

// Reset discards the records.
func (b *Builder) Reset() {
	b.n = 0
	for i := range b.drafts {
		d := &b.drafts[i]
		d.kinds = d.kinds[:0]
		d.words = d.words[:0]
		d.rounded = false
		d.texts, d.offsets = d.texts[:0], append(d.offsets[:0], 0)
		clear(d.slots)
	}
}

// Bounds on the search for repeated texts.
const (
	maxShared = 256 // bytes of a text
	slotBits  = 11
	maxProbes = 4
)

// dictionary assigns codes to texts. Its hash table has a fixed size, and forgets a text when it needs the slot. That
// bounds the time and memory for a column of unique texts, and only costs a second code if the text appears again.
type dictionary struct {
	unique  bool // repetitions are too unlikely to search for them
	texts   []byte
	offsets []uint32
	slots   []slot
}

type slot struct {
	tag  uint64 // 0 if the slot is free
	code uint32
}

var seed = maphash.MakeSeed()

func (d *dictionary) code(text []byte) uint32 {
	if d.unique || len(text) > maxShared {
		return d.append(text)
	}
	if d.slots == nil {
		d.slots = make([]slot, 1<<slotBits)
	}
	// The tag of a short text is the text itself, and that of a longer one is a hash with the highest bit set.
	tag, short := uint64(1), len(text) < 8
	if short {
		for _, c := range text {
			tag = tag<<8 | uint64(c)
		}
	} else {
		tag = maphash.Bytes(seed, text) | 1<<63
	}
	home := tag * 0x9e3779b97f4a7c15 >> (64 - slotBits) // Fibonacci hashing
	var s *slot
	for probe := range uint64(maxProbes) {
		if s = &d.slots[(home+probe)%(1<<slotBits)]; s.tag == 0 {
			break
		}
		if s.tag == tag && (short || string(d.texts[d.offsets[s.code]:d.offsets[s.code+1]]) == string(text)) {
			return s.code
		}
	}
	s.tag, s.code = tag, d.append(text)
	return s.code
}

func (d *dictionary) append(text []byte) uint32 {
	d.texts = append(d.texts, text...)
	d.offsets = append(d.offsets, uint32(len(d.texts)))
	return uint32(len(d.offsets) - 2)
}
