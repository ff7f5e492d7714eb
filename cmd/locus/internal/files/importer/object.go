package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
)

const (
	// maxDepth bounds the nesting of objects and arrays, because programs that read the value later may need memory for
	// each level.
	maxDepth = 1000
	// maxNames bounds the number of field names that are cached, so that records share them.
	maxNames = 4096
)

// fieldReader splits objects into fields. It allocates nothing for field names that it has seen before.
type fieldReader struct {
	fields map[string]json.RawMessage
	names  map[string]string
}

// read returns the fields of a valid JSON object without white space. The fields share its memory and are valid until
// the next call. A duplicate name is an error, because readers of the value would disagree on which one counts.
func (r *fieldReader) read(object []byte) (map[string]json.RawMessage, error) {
	if r.fields == nil {
		r.fields, r.names = map[string]json.RawMessage{}, map[string]string{}
	}
	clear(r.fields)
	for at := 1; object[at] != '}'; {
		if object[at] == ',' {
			at++
		}
		end := quoteEnd(object, at+1)
		name := r.name(object[at:end])
		at = end + 1 // after the ':'
		end, err := valueEnd(object, at)
		if err != nil {
			return nil, err
		}
		if _, ok := r.fields[name]; ok {
			return nil, fmt.Errorf("field %q occurs twice", name)
		}
		r.fields[name] = object[at:end:end]
		at = end
	}
	return r.fields, nil
}

// name decodes a JSON string.
func (r *fieldReader) name(quoted []byte) string {
	if name, ok := r.names[string(quoted)]; ok {
		return name
	}
	name := string(quoted[1 : len(quoted)-1])
	if bytes.IndexByte(quoted, '\\') >= 0 {
		_ = json.Unmarshal(quoted, &name) // the string is valid JSON
	}
	if len(r.names) < maxNames {
		r.names[string(quoted)] = name
	}
	return name
}

// quoteEnd returns the index after the quote that ends the string whose content begins at from, or -1 if there is none.
func quoteEnd(text []byte, from int) int {
	for at := from; ; at++ {
		n := bytes.IndexByte(text[at:], '"')
		if n < 0 {
			return -1
		}
		at += n
		escapes := 0
		for at-escapes > from && text[at-escapes-1] == '\\' {
			escapes++
		}
		if escapes%2 == 0 {
			return at + 1
		}
	}
}

// valueEnd returns the index after the value that begins at at. REQUIRES: a valid object without white space.
func valueEnd(text []byte, at int) (int, error) {
	switch text[at] {
	case '"':
		return quoteEnd(text, at+1), nil
	case '{', '[':
		b := bracket{at: at}
		b.find(text)
		if b.deepest >= maxDepth { // the outer object is a level too
			return 0, fmt.Errorf("objects and arrays are nested more than %d levels deep", maxDepth)
		}
		return b.at, nil
	}
	for text[at] != ',' && text[at] != '}' && text[at] != ']' {
		at++
	}
	return at, nil
}

// bracket finds the end of an object or array in a text that may arrive in pieces. If the text is not valid JSON, the
// end that it finds is not meaningful, and parsing the piece fails.
type bracket struct {
	at             int // position up to which the text was examined
	depth, deepest int
	quoted         bool
}

// find continues the search. It returns true when at is behind the end.
func (b *bracket) find(text []byte) bool {
	for b.at < len(text) {
		c := text[b.at]
		if b.quoted {
			if c == '\\' {
				if b.at+1 == len(text) {
					return false
				}
				b.at++
			}
			b.quoted = c != '"'
			b.at++
			continue
		}
		b.at++
		switch c {
		case '"':
			b.quoted = true
		case '{', '[':
			b.depth++
			b.deepest = max(b.deepest, b.depth)
		case '}', ']':
			b.depth--
			if b.depth <= 0 {
				return true
			}
		}
	}
	return false
}

// Objects makes records of JSON objects that were read elsewhere, so that a Keyer can use their fields.
type Objects struct{ fields fieldReader }

// Record returns the record of an object, which is valid until the next call. It refuses an object that a JSON file can't
// have either. REQUIRES: a valid object without white space.
func (o *Objects) Record(number int64, object []byte) (Record, error) {
	fields, err := o.fields.read(object)
	return Record{Number: number, Value: object, object: fields}, err
}
