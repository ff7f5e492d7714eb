package importer

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxPrefixes bounds the number of counters that "seq" keeps: about 1 GiB of memory at 100 bytes each.
const MaxPrefixes = 10_000_000

// seqField is the name of the special part that counts records.
const seqField = "seq"

// defaultSeqWidth is the number of digits that "seq" is padded to. Up to 10,000 records per prefix then sort in file
// order.
const defaultSeqWidth = 4

// maxSeqWidth is the number of digits of the largest count there can be.
const maxSeqWidth = 19

// Template says how a key is made from a record: parts joined by '/'.
type Template struct {
	parts []part
}

// part is one element of a template.
type part struct {
	text  string // as it stands in the template
	field string
	path  path // nil unless field can be read as the path of a nested field
	count bool // it is seq, not a field
	// limit is, for a field, the number of bytes taken (0: all); for a count, the number of digits.
	limit int
}

// ParseTemplate reads a template: parts separated by '/', each one of
//
//	field    the field's value
//	field:N  its first N bytes, for example date:10 of 2001-01-31T17:05
//	seq      how many records before this one had the same preceding parts, in 4 digits or more
//	seq:N    the same in N digits or more
//
// A field may be nested, and is then written as in queries: address.city, tags[0], _id["$oid"].
//
// At most one part is seq. A name in double quotes is always that of a field, whatever characters it has, for example
// "km/h" or "seq". A double quote within it is doubled.
func ParseTemplate(s string) (Template, error) {
	var t Template
	for rest, more := s, true; more; {
		var p part
		var err error
		if p, rest, more, err = parsePart(rest); err != nil {
			return Template{}, fmt.Errorf("key template %q: %w", s, err)
		}
		if p.count && t.counts() >= 0 {
			return Template{}, fmt.Errorf("key template %q: seq may occur only once", s)
		}
		t.parts = append(t.parts, p)
	}
	return t, nil
}

// counts returns the index of the part that is seq, or -1.
func (t Template) counts() int {
	return slices.IndexFunc(t.parts, func(p part) bool { return p.count })
}

// parsePart parses the first part of s. more says whether another one follows.
func parsePart(s string) (p part, rest string, more bool, err error) {
	quoted := strings.HasPrefix(s, `"`)
	if quoted {
		if p.field, rest, err = unquote(s); err != nil {
			return part{}, "", false, err
		}
	} else {
		var end int
		if p.path, end = parsePath(s); p.path == nil {
			end = strings.IndexAny(s+"/", ":/")
		}
		p.field, rest = s[:end], s[end:]
	}
	after, rest, more := strings.Cut(rest, "/")
	p.text = s[:len(s)-len(rest)]
	if more {
		p.text = p.text[:len(p.text)-1]
	}
	if p.field == "" {
		return part{}, "", false, fmt.Errorf("part %q names no field", p.text)
	}
	limit, limited := strings.CutPrefix(after, ":")
	if limited {
		n, err := strconv.Atoi(limit)
		if err != nil || n < 1 {
			return part{}, "", false, fmt.Errorf("part %q: what follows ':' must be a number of at least 1; a name with a ':' must be in double quotes", p.text)
		}
		p.limit = n
	} else if after != "" {
		return part{}, "", false, fmt.Errorf("part %q: only ':' and a number may follow a name in double quotes", p.text)
	}
	if quoted || p.field != seqField {
		return p, rest, more, nil
	}
	p.count = true
	if !limited {
		p.limit = defaultSeqWidth
	}
	if p.limit > maxSeqWidth {
		return part{}, "", false, fmt.Errorf("part %q: seq has at most %d digits", p.text, maxSeqWidth)
	}
	return p, rest, more, nil
}

// unquote parses a name in double quotes.
func unquote(s string) (name, rest string, err error) {
	for rest = s[1:]; ; {
		before, after, ok := strings.Cut(rest, `"`)
		if !ok {
			return "", "", fmt.Errorf("part %q: the name's closing quote is missing", s)
		}
		name += before
		if !strings.HasPrefix(after, `"`) {
			return name, after, nil
		}
		name, rest = name+`"`, after[1:]
	}
}

// Quote writes a field's name as a part of a template.
func Quote(field string) string {
	if field == seqField || field == "" || strings.ContainsAny(field, `/:"`) {
		return `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
	}
	return field
}
