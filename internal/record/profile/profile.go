package profile

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Bounds of a profile.
const (
	MaxFields   = 256 // fields that are kept, the most frequent ones
	maxExamples = 5
	maxName     = 256 // bytes of a field's name
	sketchSize  = 256 // hashes by which the number of names is estimated
)

// Profile is the summary of a number of records.
type Profile struct {
	Records    uint64 `json:"records"`
	KeyBytes   uint64 `json:"key_bytes"`
	ValueBytes uint64 `json:"value_bytes"`
	// Fields has the fields of values, the parts of keys, and whole values that are no JSON objects, in the order in
	// which records have them.
	Fields []*Field `json:"fields"`
	// Names are the lowest hashes of all field names. They tell how many names there were, even if some were not kept.
	Names []uint64 `json:"names"`

	index map[string]*Field
	last  int // index of the field that was added last
}

// Field is the summary of one field.
type Field struct {
	Name     string          `json:"name"` // as expressions write it
	Role     Role            `json:"role"`
	Records  uint64          `json:"records"` // number of records that have it
	Kinds    map[Kind]uint64 `json:"kinds"`
	Least    *Value          `json:"least,omitempty"`
	Greatest *Value          `json:"greatest,omitempty"`
	Examples []Value         `json:"examples,omitempty"`
}

// Role says where a field was found.
type Role uint8

// The roles, in the order in which they are shown.
const (
	KeyPart    Role = iota
	WholeValue      // a value that is no JSON object
	ValueField
)

// Record begins a record, with the lengths of its key and its value.
func (p *Profile) Record(key, value int) {
	p.Records++
	p.KeyBytes += uint64(key)
	p.ValueBytes += uint64(value)
	p.last = -1
}

// Add adds a field of the current record. text is as in Value, and is not retained.
func (p *Profile) Add(role Role, name string, kind Kind, text []byte) {
	if len(name) > maxName {
		return
	}
	f := p.field(role, name)
	f.Records++
	f.Kinds[kind]++
	if kind == Null {
		return
	}
	if kind.class() > 0 {
		f.bound(Value{Kind: kind, Text: text}, keep)
	}
	if len(f.Examples) < maxExamples && !slices.ContainsFunc(f.Examples, func(v Value) bool { return bytes.HasPrefix(text, v.Text) }) {
		f.Examples = append(f.Examples, keep(kind, text))
	}
	if len(p.Fields) >= 2*MaxFields {
		p.prune()
	}
}

// bound updates the least and the greatest value. keep makes the Value that is stored.
func (f *Field) bound(v Value, keep func(Kind, []byte) Value) {
	if f.Least == nil || compare(v.Kind, v.Text, f.Least.Kind, f.Least.Text) < 0 {
		kept := keep(v.Kind, v.Text)
		f.Least = &kept
	}
	if f.Greatest == nil || compare(v.Kind, v.Text, f.Greatest.Kind, f.Greatest.Text) > 0 {
		kept := keep(v.Kind, v.Text)
		f.Greatest = &kept
	}
}

// field finds a field, or inserts it after the field that precedes it in the current record.
func (p *Profile) field(role Role, name string) *Field {
	if p.index == nil {
		p.index = make(map[string]*Field, len(p.Fields))
		for _, f := range p.Fields {
			p.index[f.id()] = f
		}
	}
	id := string(rune('0'+role)) + name
	if f := p.index[id]; f != nil {
		if p.last+1 < len(p.Fields) && p.Fields[p.last+1] == f {
			p.last++
		} else {
			p.last = slices.Index(p.Fields, f)
		}
		return f
	}
	f := &Field{Name: name, Role: role, Kinds: map[Kind]uint64{}}
	p.index[id] = f
	p.last = min(p.last+1, len(p.Fields))
	p.Fields = slices.Insert(p.Fields, p.last, f)
	if role == ValueField {
		p.named(xxhash.Sum64String(name))
	}
	return f
}

func (f *Field) id() string { return string(rune('0'+f.Role)) + f.Name }

// named adds the hash of a field name, if it is one of the lowest.
func (p *Profile) named(hash uint64) {
	at, found := slices.BinarySearch(p.Names, hash)
	if found || at >= sketchSize {
		return
	}
	p.Names = slices.Insert(p.Names, at, hash)
	p.Names = p.Names[:min(len(p.Names), sketchSize)]
}

// FieldNames is the number of different field names in values. It is exact up to 255. Above that it is estimated from
// the lowest hashes, to within some 12% (Bar-Yossef and others, "Counting distinct elements in a data stream", 2002).
func (p *Profile) FieldNames() uint64 {
	if len(p.Names) < sketchSize {
		return uint64(len(p.Names))
	}
	return uint64((sketchSize - 1) / (float64(p.Names[sketchSize-1]) / math.MaxUint64))
}

// prune keeps MaxFields fields: parts of keys first, then whole values, then the most frequent fields of values.
func (p *Profile) prune() {
	if len(p.Fields) <= MaxFields {
		return
	}
	byCount := slices.Clone(p.Fields)
	slices.SortStableFunc(byCount, func(a, b *Field) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(b.Records, a.Records))
	})
	gone := map[*Field]bool{}
	for _, f := range byCount[MaxFields:] {
		gone[f] = true
	}
	p.Fields = slices.DeleteFunc(p.Fields, func(f *Field) bool { return gone[f] })
	p.index, p.last = nil, len(p.Fields)-1
}

// Merge adds the profile of other records. The caller must not use o afterwards.
func (p *Profile) Merge(o *Profile) {
	p.Records += o.Records
	p.KeyBytes += o.KeyBytes
	p.ValueBytes += o.ValueBytes
	for _, hash := range o.Names {
		p.named(hash)
	}
	p.last = -1
	for _, from := range o.Fields {
		if from != nil {
			p.field(from.Role, from.Name).merge(from)
		}
	}
	p.prune()
}

func (f *Field) merge(o *Field) {
	f.Records += o.Records
	for kind, n := range o.Kinds {
		f.Kinds[kind] += n
	}
	same := func(v *Value) func(Kind, []byte) Value { return func(Kind, []byte) Value { return *v } }
	for _, v := range []*Value{o.Least, o.Greatest} {
		if v != nil {
			f.bound(*v, same(v))
		}
	}
	// Take examples of both in turn, because examples from neighbouring keys resemble each other.
	var examples []Value
	for i := range maxExamples {
		for _, list := range [][]Value{f.Examples, o.Examples} {
			if i < len(list) && len(examples) < maxExamples && !slices.ContainsFunc(examples, func(v Value) bool { return bytes.Equal(v.Text, list[i].Text) }) {
				examples = append(examples, list[i])
			}
		}
	}
	f.Examples = examples
}

// Truncate reduces the profile to MaxFields fields. Call it before sending a profile.
func (p *Profile) Truncate() { p.prune() }
