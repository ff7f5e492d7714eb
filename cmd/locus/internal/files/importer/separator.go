package importer

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// hiveSeparator is what Hive writes between fields. Hardly any other text has it, so it is not compared with others.
const hiveSeparator = '\x01'

// isHive says whether the first line of a text has that separator.
func isHive(text []byte) bool {
	line := text[:min(len(text), headSize)]
	if end := bytes.IndexByte(line, '\n'); end >= 0 {
		line = line[:end]
	}
	return bytes.IndexByte(line, hiveSeparator) > 0
}

// rareSeparators are not detected, because they also stand in the texts of lists. If each row of a table with one column
// has equally many of them, the import proposes --delimiter.
const rareSeparators = "^~:"

// separatedBy returns a note if the fields of a table with one column seem to have a separator that is not detected.
func (v *view) separatedBy(at int) string {
	const as = "and are read as one: "
	first := v.rows[at].cells
	if len(first) > 1 {
		return ""
	}
	if strings.Contains(first[0], `" "`) {
		return "the fields seem to be separated by spaces, " + as + "--delimiter ' ' separates them"
	}
	if v.hasWords(at) {
		return "the fields may be separated by spaces, " + as + "--delimiter ' ' separates them"
	}
	if v.isAligned(at) {
		return "the fields seem to be aligned with spaces, " + as + "--delimiter aligned separates them"
	}
	if strings.Contains(strings.TrimSpace(first[0]), "  ") {
		return "the fields seem to be separated by spaces, " + as + "write them with commas or tabs"
	}
	for _, separator := range rareSeparators {
		if v.hasRare(at, string(separator)) {
			return fmt.Sprintf("the fields may be separated by '%c', %s--delimiter '%[1]c' separates them", separator, as)
		}
	}
	return ""
}

// isAligned says whether the rows of a table with one column have columns that are aligned with spaces.
func (v *view) isAligned(at int) bool {
	if v.width > 1 || !strings.Contains(v.rows[at].cells[0], "  ") {
		return false
	}
	var lines []string
	for _, r := range v.rows[at:] {
		lines = append(lines, r.cells[0])
		if r.gap {
			break
		}
	}
	_, err := newLayout(lines, 0)
	return err == nil && len(lines) > 1
}

// hasRare says whether each row of a table with one column has the same number of separators, and no space after one, as
// a sentence has it.
func (v *view) hasRare(at int, separator string) bool {
	n := strings.Count(v.rows[at].cells[0], separator)
	if v.width > 1 || n == 0 || at+1 == len(v.rows) {
		return false
	}
	return !slices.ContainsFunc(v.rows[at:], func(r viewRow) bool {
		return strings.Count(r.cells[0], separator) != n || strings.Contains(r.cells[0], separator+" ")
	})
}

// hasWords says whether each row of a table with one column has the same number of words, with numbers in one place. The
// header may have no name for the first of them, or begin with '#'.
func (v *view) hasWords(at int) bool {
	if v.width > 1 || strings.Contains(v.rows[at].cells[0], "  ") {
		return false
	}
	words := view{}
	for _, r := range v.rows[at:] {
		words.rows = append(words.rows, viewRow{cells: strings.Fields(r.cells[0])})
	}
	if len(words.rows) < 2 {
		return false
	}
	names := &words.rows[0]
	words.width = len(words.rows[1].cells)
	marked := names.cells[0] == "#" && len(names.cells) == words.width+1
	switch {
	case marked:
		names.cells = names.cells[1:]
	case len(names.cells) == words.width-1:
		names.cells = append([]string{""}, names.cells...)
	}
	typed, ok := words.names(0)
	return ok && typed > 0 && words.width > 1 && words.isEven(0) && (marked || len(words.rows) > 2)
}

// findMarked looks for a header of a table with spaces that begins with '#', as gnuplot and NumPy write it: "# x y" above
// "1 2". The '#' is no name. The lines above it that begin so are remarks.
func (v *view) findMarked() {
	at := -1
	for at+1 < len(v.rows) && v.rows[at+1].cells[0] == "#" {
		at++
	}
	if v.separator != ' ' || at < 0 || at+1 == len(v.rows) {
		return
	}
	width := len(v.rows[at+1].cells)
	below := view{rows: v.rows[at+1:]}
	if len(v.rows[at].cells) != width+1 || !below.isEven(0) {
		return
	}
	v.marked = v.rows[at].line
	v.rows[at].cells = v.rows[at].cells[1:]
	v.rows[at].filled--
	for i := range v.rows[:at] {
		v.rows[i].cells, v.rows[i].filled = []string{strings.Join(v.rows[i].cells, " ")}, 1
	}
}
