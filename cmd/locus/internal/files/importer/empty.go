package importer

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// emptyFields has the first lines with each of the two kinds of fields without a text, or 0. Databases write null and the
// empty string differently, and both become a missing field unless Options.EmptyStrings is set.
type emptyFields struct{ null, text int64 }

// remark returns a remark if the table has both kinds, and otherwise "".
func (e emptyFields) remark(t *table) string {
	if e.null == 0 || e.text == 0 {
		return ""
	}
	text := fmt.Sprintf("an empty string (line %d) and null (line %d) are both omitted: --empty-strings keeps the strings", e.text, e.null)
	if t.hasNullWord() && t.emptyMayBeNull() {
		text += ", and then --null needs a final comma to include the empty field"
	}
	return text
}

// emptyMayBeNull says whether the table's format has no way of its own to write null, other than an empty field.
func (t *table) emptyMayBeNull() bool { return !t.dialect.framed && !t.dialect.quotes.hasEscapes() }

// safeHint adds the empty field to a remark that ends by advising --null, if empty strings are kept or the summary advises
// that too. A list without it would turn the nulls of all columns into empty strings.
func (t *table) safeHint(remark string) string {
	keeps := t.emptyStrings || t.empty.remark(t) != ""
	if keeps && strings.Contains(remark, ": --null ") && t.emptyMayBeNull() && !t.hasNullWord() {
		return remark + ","
	}
	return remark
}

// hasNullWord says whether the table writes null as a word, and never as an empty field.
func (t *table) hasNullWord() bool { return len(t.null) > 0 && !slices.Contains(t.null, "") }

// isOmitted says whether a field of the row is left out of its record.
func (t *table) isOmitted(i int, text []byte) bool { return t.isEmpty(text) && !t.isKept(i) }

// isKept says whether a field of the row is imported as a string, although it is empty or has only spaces.
func (t *table) isKept(i int) bool {
	if i < len(t.columns) && t.columns[i].required {
		return !t.rows.row[i].null && len(bytes.Trim(t.rows.cell(i), " ")) == 0
	}
	if !t.emptyStrings || i >= len(t.columns) || t.columns[i].typed && t.columns[i].kind != Text {
		return false
	}
	text := t.rows.cell(i)
	return len(bytes.Trim(text, " ")) == 0 && t.isString(i, t.hasNullWord())
}

// isString says whether a blank field is written in another way than null is. Null is \N in a table with escapes, a word
// if marked is set, and otherwise nothing at all, not even quotes.
func (t *table) isString(i int, marked bool) bool {
	switch c := t.rows.row[i]; {
	case c.null || i > 0 && c == cell{}: // the latter is missing at the end of a short row
		return false
	case c.quoted:
		return true
	case t.columns[i].title == "": // a separator at the edge of each row
		return false
	}
	return marked || t.dialect.quotes.hasEscapes() || len(t.rows.cell(i)) > 0
}

// omits notes a field of the row that is left out. A text that the user has named as null is not worth a remark.
func (t *table) omits(i int, text []byte) {
	marked := t.dialect.framed && t.hasNullWord()
	switch {
	case t.emptyStrings || t.empty.null > 0 && t.empty.text > 0 || t.columns[i].title == "":
	case len(text) == 0 && t.isString(i, marked):
		t.empty.text = cmp.Or(t.empty.text, t.rows.line)
	case len(text) == 0 || marked:
		t.empty.null = cmp.Or(t.empty.null, t.rows.line)
	}
}
