package importer

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/text/rawjson"
)

// converter applies Options.Null, Types and Text to the top-level fields of JSON and of lines of text, as a table
// applies them to its columns.
type converter struct {
	recordReader
	options Options
	typed   map[string]*column // by looseName
	fields  fieldReader
}

func newConverter(in recordReader, o Options) *converter {
	r := &converter{recordReader: in, options: o, typed: map[string]*column{}}
	for name, kind := range o.Types {
		r.typed[looseName(name)] = &column{name: name, kind: kind, seen: &profile{}}
	}
	return r
}

func (r *converter) next() (Record, error) {
	rec, err := r.recordReader.next()
	if err != nil {
		return rec, err
	}

	object := []byte("{")
	for name, value := range rawjson.Members(rec.Value) {
		if value, err = r.convert(string(name), value); err != nil {
			return rec, fmt.Errorf("line %d: %w", rec.Line, err)
		}
		if value != nil {
			object = fmt.Appendf(rawjson.AppendQuoted(object, string(name)), ":%s,", value)
		}
	}

	rec.Value = append(bytes.TrimSuffix(object, []byte(",")), '}')
	rec.object, err = r.fields.read(rec.Value)
	return rec, err
}

// convert returns the JSON that the value of a field becomes, or nil if the field is left out.
func (r *converter) convert(name string, value []byte) ([]byte, error) {
	text := value
	quoted := value[0] == '"'
	if quoted {
		text = rawjson.Unquote(value)
	}

	// A type that the user has named comes first. Otherwise, Options.Text turns each scalar value into text.
	c := r.typed[looseName(name)]
	if c != nil {
		c.seen.values++
	} else if r.options.Text && value[0] != '{' && value[0] != '[' {
		c = &column{kind: Text}
	}

	trimmed := string(bytes.TrimSpace(text))
	switch {
	case slices.Contains(r.options.Null, trimmed):
		return nil, nil
	case c == nil, string(value) == "null":
		return value, nil
	case c.kind == Comma && !quoted && isNumber(trimmed): // in a JSON number, a point never separates thousands
		return value, nil
	case c.kind != Text && trimmed == "":
		return nil, nil
	}
	return c.appendValue(nil, text)
}

func (r *converter) close() error {
	for _, c := range r.typed {
		if c.seen.values == 0 {
			r.options.Columns.warn("warning: --types: no record has the top-level field %q", c.name)
		}
	}
	return r.recordReader.close()
}
