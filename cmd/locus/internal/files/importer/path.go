package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// path leads to a nested field. Each step is the name of a field, or the position of an element in an array.
type path []string

// valueWord stands for the whole record at the beginning of a path, as it does in queries.
const valueWord = "value"

// The patterns of the steps of a path.
const (
	nameStep    = `[^.\[\]/:]+`
	bracketStep = `\[(?:\d+|"(?:[^"\\]|\\.)*"|'[^'\\]*')\]`
)

var (
	// pathStart matches a path of two steps or more at the beginning of a template.
	pathStart  = regexp.MustCompile(`^` + nameStep + `(?:\.` + nameStep + `|` + bracketStep + `)+`)
	pathStep   = regexp.MustCompile(nameStep + `|` + bracketStep)
	identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)
)

// parsePath parses the first part of a template as queries write a field: address.city, tags[0], value["km/h"]. It
// returns the path and the length of its text, or nil if the part is a plain name.
func parsePath(s string) (path, int) {
	text := pathStart.FindString(s)
	if rest := s[len(text):]; text == "" || rest != "" && rest[0] != '/' && rest[0] != ':' {
		return nil, 0
	}
	p := path(pathStep.FindAllString(text, -1))
	for i, step := range p {
		if step[0] != '[' {
			continue
		}
		p[i] = step[1 : len(step)-1]
		switch step[1] {
		case '\'':
			p[i] = step[2 : len(step)-2]
		case '"':
			var err error
			if p[i], err = strconv.Unquote(p[i]); err != nil {
				return nil, 0
			}
		}
	}
	if p[0] == valueWord {
		p = p[1:]
	}
	return p, len(text)
}

// String writes the path as a part of a template.
func (p path) String() string {
	if len(p) == 1 {
		return Quote(p[0])
	}
	var b strings.Builder
	for i, step := range p {
		_, notPosition := strconv.ParseUint(step, 10, 31)
		switch {
		case i == 0 && identifier.MatchString(step) && step != valueWord:
			b.WriteString(step)
		case i == 0:
			fmt.Fprintf(&b, "%s[%q]", valueWord, step)
		case notPosition == nil:
			b.WriteString("[" + step + "]")
		case identifier.MatchString(step):
			b.WriteString("." + step)
		default:
			fmt.Fprintf(&b, "[%q]", step)
		}
	}
	return b.String()
}

// members returns the fields of an object, or the elements of an array by their positions. Other values have none.
// REQUIRES: valid JSON without white space.
func members(value []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if value[0] != '{' && value[0] != '[' {
			return
		}
		for at, n := 1, 0; at < len(value)-1; n++ {
			var name string
			if value[0] == '[' {
				name = strconv.Itoa(n)
			} else {
				end := quoteEnd(value, at+1)
				name, _ = scalarText("", value[at:end]) // it is a valid string
				at = end + 1
			}
			end, err := valueEnd(value, at)
			if err != nil || !yield(name, value[at:end]) {
				return
			}
			at = end + 1
		}
	}
}

// follow returns the value at the end of a path and its number of steps, or else the last value on the way and the number
// of steps that lead to it. Of duplicate nested fields it takes the first, as queries do.
func (r Record) follow(p path) (value []byte, steps int) {
	value, ok := r.object[p[0]]
	if !ok {
		return nil, 0
	}
next:
	for steps = 1; steps < len(p); steps++ {
		for name, member := range members(value) {
			if name == p[steps] {
				value = member
				continue next
			}
		}
		break
	}
	return value, steps
}

// part returns the text of the field that a part of a template names. A top-level field whose name is the whole text of
// a path, such as "a.b", takes precedence over the nested field.
func (r Record) part(p *part) (string, error) {
	if r.table != nil {
		return r.table.field(r.table.columnOf(p))
	}
	if _, top := r.object[p.field]; !top && p.path != nil {
		if value, steps := r.follow(p.path); steps == len(p.path) {
			return scalarText(p.field, value)
		}
	}
	return r.Field(p.field)
}

// columnOf returns the name of the column that a part names. A table has no nested fields, but value["a-b"] is a path too.
func (t *table) columnOf(p *part) string {
	if len(p.path) != 1 {
		return p.field
	}
	if _, known := t.byName[p.field]; !known {
		if _, err := t.find(p.field); err != nil {
			at, err := t.find(p.path[0])
			if err != nil {
				return p.path[0]
			}
			t.byName[p.field] = at // the next rows need no search
		}
	}
	return p.field
}

// Bounds of the search for nested fields, which serves only proposals and messages.
const (
	maxNestedDepth  = 8
	maxNestedFields = 200
)

// leaves returns the strings, numbers and booleans within a value, which is at a path. The first element of an array
// represents all of them.
func leaves(at path, value []byte) iter.Seq2[path, []byte] {
	return func(yield func(path, []byte) bool) {
		left := maxNestedFields
		var walk func(path, []byte) bool
		walk = func(at path, value []byte) bool {
			if !strings.ContainsRune("{[n", rune(value[0])) {
				left--
				return yield(at, value) && left > 0
			}
			for name, member := range members(value) {
				if len(at) < maxNestedDepth && !walk(append(slices.Clip(at), name), member) {
					return false
				}
				if value[0] == '[' {
					break
				}
			}
			return true
		}
		walk(at, value)
	}
}

// Nested returns the JSON of the nested fields that can be part of a key, by their names in a template.
func (r Record) Nested() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for p, value := range leaves(nil, r.Value) {
			if len(p) == 1 {
				continue
			}
			name := p.String()
			if _, hidden := r.object[name]; !hidden && !yield(name, value) {
				return
			}
		}
	}
}

// instead names the fields that the user may have meant by a part that is missing, or is an object or an array: those
// within the part or within its longest existing beginning, or else those that have its name at another level.
func (r Record) instead(p *part) string {
	const most = 5
	if r.table != nil || r.holder != "" {
		return ""
	}
	want := p.path
	if _, top := r.object[p.field]; top || want == nil {
		want = path{p.field}
	}
	within, steps := r.follow(want)
	if steps == 0 {
		within = r.Value
	}
	var names []string
	for at, value := range leaves(want[:steps], within) {
		elsewhere := len(at) > 1 && slices.Contains(at, want[0]) && !slices.Contains(at, "0") // objects in arrays are other records
		if (steps > 0 || elsewhere) && !bytes.Equal(value, []byte(`""`)) && len(names) < most {
			names = append(names, at.String())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; --key can name " + strings.Join(names, " or ")
}

// scalarText returns the text of the value of a field: the decoded string, or the literal of a number or boolean.
func scalarText(field string, value json.RawMessage) (string, error) {
	switch value[0] {
	case '"':
		if bytes.IndexByte(value, '\\') < 0 {
			return string(value[1 : len(value)-1]), nil
		}
		var s string
		if err := json.Unmarshal(value, &s); err != nil {
			return "", fmt.Errorf("field %q: %w", field, err)
		}
		return s, nil
	case 'n':
		return "", fmt.Errorf("field %q is null and can't be part of a key", field)
	case '{', '[':
		return "", fmt.Errorf("field %q is not a string, number or boolean and can't be part of a key", field)
	}
	return string(value), nil
}
