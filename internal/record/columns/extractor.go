package columns

import (
	"encoding/binary"
	"strconv"
	"strings"
)

// Extractor reads several fields of a record in one pass over its value, which ends at the last of them. It is not safe
// for concurrent use.
//
// gjson would make one pass for each field, and encoding/json validates the whole value and allocates.
type Extractor struct {
	fields []Field
	values []Value
	plain  []int // the positions of the fields that are not JSON
	json   []int // and of those that are
	folded []foldedField
	root   member
	record uint64 // counts the records
}

type foldedField struct {
	position int
	names    []string
}

// member is a node in the tree of the JSON fields.
type member struct {
	fields   []int // the positions of the fields whose path ends here
	verbatim []int // those of them that are Verbatim
	children map[string]*member
	elements map[int][]*member // the children whose names are numbers
	seen     uint64            // the last record in which the member was found
	// labels are those of the object that was here last. Objects mostly have the same members in the same order, so
	// comparing a label replaces parsing the name and looking it up.
	labels []label
}

// label is the text between the values of two members, such as `,"delay":`.
type label struct {
	text       []byte
	word, mask [2]uint64 // the first 16 bytes of text, and the bits that it has of them
	member     *member   // nil if no field is in it
}

const (
	maxLabels    = 256 // of one object
	maxLabelText = 128
	maxExample   = 64 // bytes that are kept of a value that is not an object
)

// NewExtractor returns an extractor of some fields.
func NewExtractor(fields []Field) *Extractor {
	e := &Extractor{fields: fields, values: make([]Value, len(fields))}
	for i, f := range fields {
		if f.source != fromJSON {
			e.plain = append(e.plain, i)
			continue
		}
		m := &e.root
		for _, name := range f.names() {
			m = m.child(name)
		}
		m.fields, e.json = append(m.fields, i), append(e.json, i)
		if f.folded {
			e.folded = append(e.folded, foldedField{i, f.names()})
		}
		if f.verbatim {
			m.verbatim = append(m.verbatim, i)
		}
	}
	return e
}

func (m *member) child(name string) *member {
	if m.children == nil {
		m.children, m.elements = map[string]*member{}, map[int][]*member{}
	}
	if m.children[name] == nil {
		m.children[name] = new(member)
		if i, err := strconv.ParseUint(name, 10, 31); err == nil {
			m.elements[int(i)] = append(m.elements[int(i)], m.children[name])
		}
	}
	return m.children[name]
}

// Extract returns the value of each field. The values alias the record, and are valid until the next call.
func (e *Extractor) Extract(key, value []byte) []Value {
	for _, i := range e.plain {
		e.fields[i].read(&e.values[i], key, value)
	}
	if len(e.json) > 0 {
		e.extractJSON(value)
	}
	return e.values
}

func (e *Extractor) extractJSON(value []byte) {
	at := skipSpace(value, 0)
	if at == len(value) || value[at] != '{' {
		for _, i := range e.json {
			e.values[i] = Value{Kind: NotObject, Text: value[:min(len(value), maxExample)]}
		}
		return
	}
	for _, i := range e.json {
		e.values[i] = Value{}
	}
	e.record++
	e.object(&e.root, value[at:])
	for _, f := range e.folded {
		if v := &e.values[f.position]; v.Kind == Missing {
			*v = f.find(value[at:])
		}
	}
}

// find makes another pass over an object that lacks the field under its exact names.
func (f foldedField) find(object []byte) Value {
	for _, name := range f.names {
		if len(object) == 0 || object[0] != '{' {
			return Value{}
		}
		var found []byte
		for at, exact := 1, false; !exact; {
			member, colon := readName(object, at)
			begin := skipSpace(object, colon+1)
			if begin >= len(object) {
				break
			}
			at = skipValue(object, begin)
			if strings.EqualFold(stringOf(member), name) {
				found, exact = object[begin:at], string(member) == name
			}
		}
		object = found
	}
	return Parse(object)
}

// object reads the children of m from the object with which b begins.
func (e *Extractor) object(m *member, b []byte) {
	at := 1
	wanted := len(m.children)
	for n := 0; wanted > 0; n++ {
		var child *member
		known := false
		if n < len(m.labels) {
			l := &m.labels[n]
			if rest := b[at:]; len(l.text) <= 16 && len(rest) >= 16 {
				known = binary.LittleEndian.Uint64(rest)&l.mask[0] == l.word[0] &&
					binary.LittleEndian.Uint64(rest[8:])&l.mask[1] == l.word[1]
			} else {
				known = len(rest) >= len(l.text) && string(rest[:len(l.text)]) == string(l.text)
			}
			if known {
				child, at = l.member, at+len(l.text)
			}
		}
		if !known {
			child, at = m.readLabel(b, at, n)
		}
		if at = skipSpace(b, at); at == len(b) {
			return
		}
		switch {
		case child != nil && child.seen != e.record:
			child.seen = e.record
			wanted--
			if len(child.fields) == 1 && child.children == nil && child.verbatim == nil {
				at = parseValue(&e.values[child.fields[0]], b, at)
			} else {
				at = e.take(child, b, at)
			}
		case b[at] == '"':
			at, _ = skipString(b, at)
		default:
			at = skipValue(b, at)
		}
	}
}

// readLabel parses the label of the n-th member of an object and remembers it. It returns the position after the
// colon, or len(b) if there is no further member.
func (m *member) readLabel(b []byte, begin, n int) (*member, int) {
	name, at := readName(b, begin)
	if at == len(b) {
		return nil, at
	}
	child, text := m.children[string(name)], b[begin:at+1]
	if n <= len(m.labels) && n < maxLabels && len(text) <= maxLabelText {
		if n == len(m.labels) {
			m.labels = append(m.labels, label{})
		}
		m.labels[n].set(text, child)
	}
	return child, at + 1
}

// readName returns the name of the next member and the position of its colon, or len(b) if there is none.
func readName(b []byte, begin int) ([]byte, int) {
	at := skipSpace(b, begin)
	if at < len(b) && b[at] == ',' {
		at = skipSpace(b, at+1)
	}
	if at == len(b) || b[at] != '"' {
		return nil, len(b)
	}
	var name Value
	if at = skipSpace(b, parseValue(&name, b, at)); at == len(b) || b[at] != ':' {
		return nil, len(b)
	}
	return name.Text, at
}

func (l *label) set(text []byte, m *member) {
	l.text, l.member = append(l.text[:0], text...), m
	var head [16]byte
	n := copy(head[:], text)
	l.word = [2]uint64{binary.LittleEndian.Uint64(head[:]), binary.LittleEndian.Uint64(head[8:])}
	l.mask = [2]uint64{1<<(8*n) - 1, 1<<(8*max(n-8, 0)) - 1}
}

const scalars KindSet = 1<<Bool | 1<<Int | 1<<Float | 1<<String | 1<<BigInt

// take reads the value of m, which begins at b[at], and returns the position after it.
func (e *Extractor) take(m *member, b []byte, at int) (end int) {
	if len(m.fields) == 0 {
		end = skipValue(b, at)
	} else {
		v := &e.values[m.fields[0]]
		end = parseValue(v, b, at)
		for _, i := range m.fields[1:] {
			e.values[i] = *v
		}
		for _, i := range m.verbatim {
			if scalars.Has(e.values[i].Kind) {
				e.values[i] = Value{Kind: JSON, Text: b[at:end]}
			}
		}
	}
	if m.children != nil && b[at] == '{' {
		e.object(m, b[at:end])
	} else if m.children != nil && b[at] == '[' {
		e.array(m, b[at:end])
	}
	return end
}

// array reads the children of m from the array b.
func (e *Extractor) array(m *member, b []byte) {
	at := 1
	wanted := len(m.elements)
	for n := 0; wanted > 0; n++ {
		if at = skipSpace(b, at); at == len(b) || b[at] == ']' {
			return
		}
		if children := m.elements[n]; children != nil {
			wanted--
			for _, child := range children {
				e.take(child, b, at)
			}
		}
		if at = skipSpace(b, skipValue(b, at)); at == len(b) || b[at] != ',' {
			return
		}
		at++
	}
}
