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
func (g *grid) separatedBy(at int) string {
	const as = "and are read as one: "
	first := g.rows[at].cells
	if len(first) > 1 {
		return ""
	}
	if strings.Contains(first[0], `" "`) {
		return "the fields seem to be separated by spaces, " + as + "--delimiter ' ' separates them"
	}
	if g.hasWords(at) {
		return "the fields may be separated by spaces, " + as + "--delimiter ' ' separates them"
	}
	if g.isAligned(at) {
		return "the fields seem to be aligned with spaces, " + as + "--delimiter aligned separates them"
	}
	if strings.Contains(strings.TrimSpace(first[0]), "  ") {
		return "the fields seem to be separated by spaces, " + as + "write them with commas or tabs"
	}
	for _, separator := range rareSeparators {
		if g.hasRare(at, string(separator)) {
			return fmt.Sprintf("the fields may be separated by '%c', %s--delimiter '%[1]c' separates them", separator, as)
		}
	}
	return ""
}

// isAligned says whether the rows of a table with one column have columns that are aligned with spaces.
func (g *grid) isAligned(at int) bool {
	if g.width > 1 || !strings.Contains(g.rows[at].cells[0], "  ") {
		return false
	}
	var lines []string
	for _, r := range g.rows[at:] {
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
func (g *grid) hasRare(at int, separator string) bool {
	n := strings.Count(g.rows[at].cells[0], separator)
	if g.width > 1 || n == 0 || at+1 == len(g.rows) {
		return false
	}
	return !slices.ContainsFunc(g.rows[at:], func(r gridRow) bool {
		return strings.Count(r.cells[0], separator) != n || strings.Contains(r.cells[0], separator+" ")
	})
}

// hasWords says whether each row of a table with one column has the same number of words, with numbers in one place. The
// header may have no name for the first of them, or begin with '#'.
func (g *grid) hasWords(at int) bool {
	if g.width > 1 || strings.Contains(g.rows[at].cells[0], "  ") {
		return false
	}
	words := grid{}
	for _, r := range g.rows[at:] {
		words.rows = append(words.rows, gridRow{cells: strings.Fields(r.cells[0])})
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
func (g *grid) findMarked() {
	at := -1
	for at+1 < len(g.rows) && g.rows[at+1].cells[0] == "#" {
		at++
	}
	if g.separator != ' ' || at < 0 || at+1 == len(g.rows) {
		return
	}
	width := len(g.rows[at+1].cells)
	below := grid{rows: g.rows[at+1:]}
	if len(g.rows[at].cells) != width+1 || !below.isEven(0) {
		return
	}
	g.marked = g.rows[at].line
	g.rows[at].cells = g.rows[at].cells[1:]
	g.rows[at].filled--
	for i := range g.rows[:at] {
		g.rows[i].cells, g.rows[i].filled = []string{strings.Join(g.rows[i].cells, " ")}, 1
	}
}
