package importer

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// header finds the header: the first row, or the one below titles, comments and names of column groups, which fill at
// most half of the columns. If two rows could be the header, it returns an error that names both.
func (g *grid) header() (int, error) {
	if g.width < 2 {
		return g.belowRemarks(), nil
	}
	if g.isSeries(0) {
		return 0, nil
	}
	if at, err := g.belowDetails(); at > 0 || err != nil {
		return at, err
	}
	at, first := 0, -1 // first is the header if no better row follows
	for ; at+1 < len(g.rows); at++ {
		full := g.rows[at].filled > max(1, g.width/2)
		if full && !g.rows[at].isRemark() {
			break
		}
		switch {
		case full && !strings.Contains(g.rows[at].cells[0], ": "): // otherwise a comment: "# missing: 0; none"
			first = at
		case strings.Trim(strings.Join(g.rows[at].cells, ""), "#-= ") != "":
			first = -1 // another comment follows, so that row was a comment too
		}
	}
	names, proven := g.rows[at], g.isProven(at)
	if first < 0 && at > 0 && g.recordIn(at) != "" && !slices.ContainsFunc(g.rows[:at], func(r gridRow) bool { return len(r.cells) > 1 }) {
		return at, nil // checkHeader refuses it
	}
	if names.filled <= g.width/2 || !proven && !areNames(names.cells) {
		if first < 0 {
			first = slices.IndexFunc(g.rows, func(r gridRow) bool { return !g.isTitle(r) })
		}
		return max(0, first), nil
	}
	if proven || g.isHeader(at) {
		return at, nil
	}
	for i, r := range g.rows[:at] {
		if !g.isTitle(r) && !strings.HasPrefix(r.cells[0], "#") {
			return 0, g.eitherHeader(i, at)
		}
	}
	return at, nil
}

// belowRemarks returns the first row of a table with one column that is no remark. "# id" can be a remark or the header:
// it is the header if it has one word, or values of another kind below it.
func (g *grid) belowRemarks() int {
	at := 0
	for ; at+1 < len(g.rows); at++ {
		text := g.rows[at].cells[0]
		if !isRemark(text) || !isFence([]byte(text)) && (len(strings.Fields(strings.TrimLeft(text, "#"))) == 1 || g.isHeader(at)) {
			break
		}
	}
	return at
}

// isProven says whether a row below others is a header because of the values below it. Its names may be years, and may
// repeat below the names of column groups.
func (g *grid) isProven(at int) bool {
	if at == 0 {
		return false
	}
	typed, ok := g.names(at)
	return ok && typed > 0
}

// isTitle says whether a row above the header is a title or a comment.
func (g *grid) isTitle(r gridRow) bool {
	return r.filled == 1 && (r.gap || len(r.cells) == g.width && g.width > 2) || r.isRemark()
}

// isRemark says whether a row above the table is a comment. A column may also be called "#".
func (r gridRow) isRemark() bool { return isRemark(r.cells[0]) && (r.cells[0] != "#" || r.filled == 1) }

// isRemark says whether a row begins like a comment or the mark of a code block. A header can begin with '#' too, but
// usually without a space after it.
func isRemark(text string) bool {
	return text == "#" || strings.HasPrefix(text, "# ") || strings.HasPrefix(text, "##") || strings.HasPrefix(text, "#!") || isFence([]byte(text))
}

// isFence says whether a line is the mark of a code block, which remains in tables that were copied from a page or a
// chat.
func isFence(text []byte) bool { return bytes.HasPrefix(text, []byte("```")) }

// checkHeader refuses a table without a header. Otherwise its first record would be lost, because it would be taken for
// the names of the columns.
func (g *grid) checkHeader(at int) error {
	value := g.recordIn(at)
	if value == "" || g.isProven(at) {
		return nil
	}
	names := exampleHeader(len(g.rows[at].cells))
	line := g.rows[at].line
	skip := ""
	if slices.ContainsFunc(g.rows[:at], func(r gridRow) bool { return !strings.HasPrefix(r.cells[0], "#") }) {
		skip = fmt.Sprintf("--skip %d ", line-1)
	}
	return fmt.Errorf("line %d seems to be a record, not a header (%q is a value): %s--header %s names the columns; --skip %d says that it is the header",
		line, newSample([]byte(value), 0).text, skip, names, line-1)
}

// exampleHeader returns a value for --header that fits a table with the given number of columns.
func exampleHeader(columns int) string {
	const few = 12
	if columns > few {
		return "NAME,... with a name for each column"
	}
	names := make([]string, columns)
	for i := range names {
		names[i] = fmt.Sprint("column_", i+1)
	}
	return strings.Join(names, ",")
}

// areNames says whether a row can be a header: it has no value twice, and none is a number or a date.
func areNames(cells []string) bool {
	seen := map[string]bool{}
	for _, c := range cells {
		c = strings.TrimSpace(c)
		if c != "" && (seen[c] || isFigure(c)) {
			return false
		}
		seen[c] = true
	}
	return true
}

// isHeader says whether the row is certainly a header: some column has a name there, and only values of another kind
// below it: numbers below a word or a date, or dates and addresses below a word. A line of dashes or units below the row
// are a proof too.
func (g *grid) isHeader(at int) bool {
	if g.isRuled(at) || g.hasUnits(at+1) {
		return true
	}
	for i, name := range g.rows[at].cells {
		k := kindOf(name)
		if k != nameLike && k != dated {
			continue
		}
		if all := g.below(at, i); all == figure || all > nameLike && k == nameLike {
			return true
		}
	}
	return false
}

// hasWordsAlone says whether a table has at least two columns, and nothing but words: then its header can't be told from a
// record.
func (g *grid) hasWordsAlone(at int) bool {
	if len(g.rows[at].cells) < 2 || g.isRuled(at) || g.hasUnits(at+1) {
		return false
	}
	for _, r := range g.rows[at:] {
		if slices.ContainsFunc(r.cells, func(c string) bool { k := kindOf(c); return k != nameLike && k != noCell }) {
			return false
		}
	}
	return len(g.rows) > at+1
}

// isFigure says whether a text looks like a number or a date: it begins with a digit, possibly after a sign.
func isFigure(s string) bool {
	s = strings.TrimLeft(s, " +-.($€£¥")
	return s != "" && s[0] >= '0' && s[0] <= '9'
}

// isRule says whether a field can be part of a separator line between the header and the values. Tables that are made to
// be looked at may have a single dash there. In others it stands for no value.
func isRule(text []byte, separator byte) bool {
	dash := "--"
	if separator == '|' || separator == ' ' || separator == columnSeparator {
		dash = "-"
	}
	return len(text) == 0 || bytes.Contains(text, []byte(dash)) && len(bytes.Trim(text, "-+:|= ")) == 0
}

// isRuled says whether the line below a row is a separator line, as Markdown and SQLite write it below a header.
func (g *grid) isRuled(row int) bool {
	if row+1 >= len(g.rows) || g.rows[row+1].line != g.rows[row].line+1 {
		return false
	}
	return !slices.ContainsFunc(g.rows[row+1].cells, func(c string) bool { return !isRule([]byte(strings.TrimSpace(c)), g.separator) })
}

// isFrame says whether a line is part of the frame that MySQL and SQLite print around a table: +----+------+.
func isFrame(line []byte) bool {
	line = bytes.TrimSpace(line)
	return len(line) > 3 && line[0] == '+' && line[len(line)-1] == '+' && len(bytes.Trim(line, "+-=")) == 0
}

// nameColumns creates the columns of a header. A column without a name is named after its number, and a repeated name
// gets a number as a suffix.
func nameColumns(header []string) []column {
	columns := make([]column, len(header))
	taken := make(map[string]bool, len(header))
	for _, name := range header {
		taken[strings.TrimSpace(name)] = true
	}
	times := make(map[string]int, len(header))
	for i, name := range header {
		name = strings.TrimSpace(name)
		times[name]++
		c := column{name: name, title: name, kind: Text}
		switch n := times[name]; {
		case name == "":
			c.name = unusedName("column", i+1, taken)
		case n > 1:
			c.name = unusedName(name, n, taken)
			c.why = fmt.Sprintf("the header has %q before it", name)
		}
		c.label = append(output.AppendText([]byte{','}, []byte(c.name)), ':')
		columns[i] = c
	}
	return columns
}

// unusedName appends the first number from n on that makes the name unique.
func unusedName(name string, n int, taken map[string]bool) string {
	for ; ; n++ {
		if s := fmt.Sprintf("%s_%d", name, n); !taken[s] {
			taken[s] = true
			return s
		}
	}
}
