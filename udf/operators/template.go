package operators

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
)

// template makes the key of a row: "city/{a.city}/{n:06}".
type template []templatePart

// templatePart is a text, followed by a column.
type templatePart struct {
	text   string
	name   string // as it stands in the braces
	column int    // -1: none
	width  int    // of a number that is filled up with zeros
	// computed says that the column is a sum, a mean or a variance. As a float it may differ when it is computed again.
	computed bool
}

var (
	padding = regexp.MustCompile(`^(?s)(.*):0([1-9][0-9]?)$`)
	// otherWidth is what the keys of an import or other languages would take.
	otherWidth = regexp.MustCompile(`^([^?]*):([1-9][0-9]*)$`)
)

// parseTemplate parses a template. column finds the position of a column in a row.
func (p *plan) parseTemplate(text string, column func(name string) (int, error)) (t template, err error) {
	if text == "" {
		return nil, fmt.Errorf("it is empty; names in braces stand for columns, as in %q", "{"+p.columnNames()[0]+"}")
	}
	if len(text) > MaxSource {
		return nil, fmt.Errorf("it has %d bytes, more than %d", len(text), MaxSource)
	}
	part := templatePart{column: -1}
	for {
		i := strings.IndexAny(text, "{}")
		if i < 0 {
			part.text += text
			return append(t, part), nil
		}
		part.text, text = part.text+text[:i], text[i:]
		if len(text) > 1 && text[1] == text[0] {
			part.text, text = part.text+text[:1], text[2:]
			continue
		}
		name, rest, closed := strings.Cut(text[1:], "}")
		if text[0] == '}' || !closed {
			return nil, fmt.Errorf("a %c is unmatched; write a literal brace twice", text[0])
		}
		if m := padding.FindStringSubmatch(name); m != nil {
			name = m[1]
			part.width, _ = strconv.Atoi(m[2]) // it has two digits at most
		}
		if m := otherWidth.FindStringSubmatch(name); m != nil {
			return nil, fmt.Errorf("{%s}: a number is padded with zeros by {%s:0%s}, and a string is cut by {%[2]s[0:%[3]s]}", name, m[1], m[2])
		}
		if part.column, err = column(name); err != nil {
			return nil, fmt.Errorf("{%s}: %w", name, err)
		}
		if c := p.columnAt(part.column); c != nil {
			part.computed = c.rounded
			if c.rounded && c.derived != nil { // rule H3; rounding would hide that it has floats
				return nil, fmt.Errorf("{%s}: an expression over sums or means can't be a part of the key, because it may differ when a lost part is recomputed", name)
			}
		}
		part.name = name
		t = append(t, part)
		part = templatePart{column: -1}
		text = rest
	}
}

// append appends the key of a row.
func (t template) append(dst []byte, row []value) ([]byte, error) {
	for i := range t {
		part := &t[i]
		dst = append(dst, part.text...)
		if part.column < 0 {
			continue
		}
		v := row[part.column]
		why := part.refuse(v)
		if why == "" && len(dst)+len(v.text) > keys.MaxKeyLen { // a template can repeat a large value hundreds of times
			why = fmt.Sprintf("it is longer than %d bytes", keys.MaxKeyLen)
		}
		if why != "" {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the key of the row %s can't be made: %s", describeRow(row), why)}
		}
		switch v = v.normal(); {
		case part.width > 0:
			dst = fmt.Appendf(dst, "%0*d", part.width, v.int())
		case v.kind == kindText:
			dst = append(dst, v.text...)
		default:
			dst = v.appendJSON(dst)
		}
	}
	return dst, nil
}

// refuse says why a value can't be this part of a key; "" if it can.
func (part *templatePart) refuse(v value) string {
	switch n := v.normal(); {
	case v.kind == kindNull:
		return fmt.Sprintf("%s is null or missing; check its name, select only records that have it, or give it another value with ??", part.name)
	case v.kind == kindJSON:
		return part.name + " is an object or a list"
	case part.computed && !v.isWhole(): // rule H3
		return part.name + " is computed with floats, whose last digits may differ when a lost part is recomputed"
	case part.width > 0 && (n.kind != kindInt || n.int() < 0):
		return fmt.Sprintf("%s must be a non-negative integer, because it is padded with zeros", part.name)
	}
	return ""
}

// describeRow returns the beginning of a row, for a message.
func describeRow(row []value) string {
	const most = 4
	cells := lists.Map(row[:min(len(row), most)], value.example)
	if len(row) > most {
		cells = append(cells, "...")
	}
	return "[" + strings.Join(cells, ", ") + "]"
}
