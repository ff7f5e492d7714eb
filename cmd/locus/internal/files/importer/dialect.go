package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// dialect is the way in which a table is written.
type dialect struct {
	separator byte // what separates the fields of a row
	trim      bool // fields are surrounded by spaces
	quotes    quoting
	// header is the line number of the header, counted from 1. It is 0 if the text has no row, or if the user names the
	// columns.
	header int64
	// guessed says that the header and all records have words alone, so it may be a record itself.
	guessed bool
	// above is the number of lines before the first record if the user names the columns.
	above  int64
	units  int64  // line number of a row with the columns' units; 0 if there is none
	remark string // a note for the user
	// hashes says that there are comments with '#' above the header, so there may be some between the rows.
	hashes bool
	// labels says that records begin like notes: "North: all".
	labels bool
	// words is the most words that the first field of a record has, but for the last record.
	words int
	// spaces says that records have a space after a separator.
	spaces bool
	// fenced says that the mark of a code block is above the header, so there may be one at the end.
	fenced bool
	// printed says that psql has printed the table. It writes a '+' where a value goes on in the next line.
	printed bool
	// framed says that the table was printed by MySQL, which writes NULL for a missing value.
	framed bool
	// unnamed says that the header has no name for the first column, and no separator for it either.
	unnamed bool
	// marked says that the header begins with a '#' that is no name.
	marked bool
	// padded says that these comments have the separators of a row, as spreadsheets save them.
	padded bool
}

// headSize is how much of a text is examined to find its dialect.
const headSize = 64 << 10

// separators lists the separators that are detected.
const separators = ",;\t|"

// sepLine matches a first line that names the separator for spreadsheets.
var sepLine = regexp.MustCompile(`(?i)^"?sep=(.)"?[\r\n]`)

// printedRule is the line between the header and the records of a table that MySQL, SQLite or psql has printed. They don't
// quote what they print.
var printedRule = regexp.MustCompile(`(?m)^\+?-{2,}(\+-+)+\+?\r?$`)

// framedHead is the frame around a table that MySQL has printed.
var framedHead = regexp.MustCompile(`(?m)^\+-{2,}(\+-+)*\+\r?$`)

// rowsWanted returns how many rows of a table are examined, if the line of its first row is known. What is below the records
// that the user wants may be another table.
func rowsWanted(o Options) int {
	if o.Rows == 0 || o.Rows >= maxGridRows || o.HeaderLine == 0 && len(o.Header) == 0 {
		return maxGridRows
	}
	if len(o.Header) > 0 {
		return int(o.Rows)
	}
	return int(o.Rows) + 1
}

// findDialect finds the dialect from the beginning of a text.
func findDialect(head []byte, o Options) (dialect, error) {
	try, first := separators, commentLines(head) // first is the number of lines to skip
	if isHive(head) {
		try = string(hiveSeparator)
	}
	if m := sepLine.FindSubmatch(head); m != nil && len(m[1]) == 1 {
		try, first = string(m[1]), 1
	}
	if o.HeaderLine > 0 {
		first = int64(o.HeaderLine) - 1
	}
	if o.Delimiter != "" {
		separator, err := parseDelimiter(o.Delimiter)
		if err != nil {
			return dialect{}, err
		}
		try = string(separator)
	}
	b := beginning{text: head, above: o.above, first: first, most: rowsWanted(o)}
	if o.HeaderLine == 0 {
		lines, size, _ := remarkLines(head)
		b.text, b.above = head[size:], o.above+lines
	}
	if o.Quotes == "" && printedRule.Match(head[:min(len(head), 4<<10)]) {
		o.quotes = literalQuotes
	}
	best, err := bestGrid(b, try, o.quotes)
	if o.enclosed {
		if other, err2 := bestGrid(b, try, escapedFields); err2 == nil && other.encloses() {
			best, err = other, nil
		}
	}
	if (best.doubt || best.bare) && o.quotes == doubledQuotes {
		if other, err2 := bestGrid(b, try, best.escaped()); err2 == nil && !other.doubt && other.odd <= best.odd {
			best, err = other, nil
		}
	}
	hidden := best.width < 2 && bytes.Contains(head, []byte("\t\"")) // the first row already has a quote that never ends
	joined := best.joined || (best.endless || hidden) && !o.partial
	if joined && len(head) < headSize && o.quotes == doubledQuotes && o.Quotes == "" && strings.Contains(try, "\t") {
		if other, ok := withLiteralQuotes(b); ok {
			best, err = other, nil
		}
	}
	switch {
	case err != nil:
		return dialect{}, err
	case len(o.Header) > 0:
		return best.named(first, len(o.Header)), nil
	case len(best.rows) > 0:
	case len(head) < headSize:
		return dialect{separator: try[0]}, nil
	case o.HeaderLine > 0 && o.Delimiter != "":
		return dialect{separator: try[0], header: int64(o.HeaderLine)}, nil
	default:
		return dialect{}, fmt.Errorf("the first %d bytes have no header; with --skip and --delimiter it can be after them", headSize)
	}
	at := 0
	if o.HeaderLine == 0 {
		if at, err = best.header(); err == nil {
			err = best.checkHeader(at)
		}
		if err != nil {
			return dialect{}, err
		}
	}
	if o.Rows > 0 {
		best.rows = best.rows[:min(int64(len(best.rows)), int64(at)+1+o.Rows)]
	}
	d := best.dialect(at)
	d.header = best.rows[at].line
	d.unnamed = best.unnamed && at == 0
	d.marked = d.header == best.marked
	d.printed = best.separator == '|' && printedRule.Match(head[:min(len(head), 4<<10)])
	d.framed = best.separator == '|' && framedHead.Match(head[:min(len(head), 4<<10)])
	d.hashes = d.hashes || remarksAbove(head, first)
	if o.HeaderLine == 0 && best.isNumbered(at) && !best.isHeader(at) {
		d.remark = fmt.Sprintf("line %d is used as the header, though it has numbers: --header names the columns", d.header)
	}
	if len(best.rows[at].cells) == 1 && o.HeaderLine == 0 && d.remark == "" && !best.isHeader(at) {
		d.remark = fmt.Sprintf("line %d is used as the header; with --header NAME it is a record", d.header)
		if at == 0 && isRemark(best.rows[0].cells[0]) {
			d.remark = fmt.Sprintf("line %d is used as the header; with --skip %[1]d it is a comment", d.header)
		}
		if at > 0 {
			above := best.rows[at-1].line
			d.remark = fmt.Sprintf("line %d is used as the header, and line %d as a comment; --skip %d takes line %[2]d", d.header, above, above-1)
		}
	}
	if o.HeaderLine == 0 {
		if err := best.checkLevels(at); err != nil {
			return dialect{}, err
		}
	}
	if o.HeaderLine == 0 && d.remark == "" {
		d.remark = best.doubtBelow(at)
	}
	if d.guessed = o.HeaderLine == 0 && best.hasWordsAlone(at); d.guessed && d.remark == "" {
		d.remark = fmt.Sprintf("line %d is used as the header: --header names the columns if it is a record", d.header)
	}
	if d.framed && d.remark == "" && len(o.Null) == 0 && bytes.Contains(head, []byte("| NULL ")) {
		d.remark = "NULL stands for no value"
	}
	if !best.isRuled(at) && best.hasUnits(at+1) {
		d.units = best.rows[at+1].line
	}
	return d, nil
}

// dialect returns the dialect of a grid whose header, or first record, is row at.
func (g *grid) dialect(at int) dialect {
	d := dialect{separator: g.separator, trim: spaced(g.rows[at].cells), quotes: g.quotes}
	d.remark = g.separatedBy(at)
	d.findRemarks(g, at)
	d.findLabels(g.rows[at+1:])
	return d
}

// named returns the dialect of a table whose columns the user names. There may be comments above and between its
// records.
func (g *grid) named(above int64, columns int) dialect {
	at := 0
	for at+1 < len(g.rows) && isRemark(g.rows[at].cells[0]) && (columns == 1 || len(g.rows[at].cells) < columns) {
		at++
	}
	if len(g.rows) == 0 {
		return dialect{separator: g.separator, above: above}
	}
	d := g.dialect(at)
	d.above = above
	return d
}

// parseDelimiter parses the separator that the user names.
func parseDelimiter(s string) (byte, error) {
	switch strings.ToLower(s) {
	case `\t`, "tab":
		return '\t', nil
	case `\001`, `\x01`, "^a":
		return hiveSeparator, nil
	case "comma":
		return ',', nil
	case "semicolon":
		return ';', nil
	case "pipe":
		return '|', nil
	case "space":
		return ' ', nil
	}
	if len(s) != 1 || s[0] >= utf8.RuneSelf || s == "\n" || s == "\r" || s == `"` {
		return 0, fmt.Errorf("delimiter %q is not one ASCII character, or tab", s)
	}
	return s[0], nil
}

// grid is the beginning of a table, split with one candidate separator.
type grid struct {
	separator byte
	quotes    quoting
	doubt     bool      // see rowScanner.doubt
	bare      bool      // see rowScanner.bare
	joined    bool      // see rowScanner.joined
	endless   bool      // a quote never ends
	rows      []gridRow // rows with at least one value
	width     int       // number of fields that most rows have
	unnamed   bool      // see dialect.unnamed
	marked    int64     // line number of a header that begins with a '#' that is no name; 0 if there is none
	odd       int       // number of rows with another width
}

type gridRow struct {
	line  int64
	cells []string
	// filled is the number of fields with a value.
	filled int
	// gap says that a blank row follows.
	gap bool
	// quoted says that a field was in quotes, and label that the first one was.
	quoted, label bool
}

// maxGridRows bounds the number of rows that are examined.
const maxGridRows = 500

// beginning is the part of a text that shows how its table is written.
type beginning struct {
	text  []byte
	above int64 // number of lines above text: remarks that are not examined
	first int64 // number of lines of the file that are skipped
	most  int   // number of rows that are examined
}

func newGrid(b beginning, separator byte, quotes quoting) (grid, error) {
	g := grid{separator: separator, quotes: quotes}
	head := b.text
	if len(head) < headSize {
		head = withoutDOSEnd(head)
	}
	s := &rowScanner{separator: separator, quotes: quotes, buf: bytes.Clone(head), end: len(head), eof: true, lines: b.above}
	if err := s.skip(b.first); err != nil {
		return g, err
	}
	for len(g.rows) < b.most {
		after := s.lines
		err := s.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil { // the separator may be wrong, or head may end within a row
			g.odd++
			g.doubt = g.doubt || s.doubt > 0 && !quotes.escapesQuotes()
			g.endless = s.joined > 0 && !g.joined
			break
		}
		g.doubt = s.doubt > 0
		g.bare = s.bare > 0
		g.joined = s.joined > 0
		row := gridRow{line: s.line}
		for i := range s.row {
			text := string(s.cell(i))
			if strings.TrimSpace(text) != "" {
				row.filled++
			}
			row.cells = append(row.cells, text)
			row.quoted, row.label = row.quoted || s.row[i].quoted, row.label || i == 0 && s.row[i].quoted
		}
		if n := len(g.rows); n > 0 && (row.filled == 0 || s.line > after+1) {
			g.rows[n-1].gap = true
		}
		if row.filled > 0 {
			g.rows = append(g.rows, row)
		}
	}
	if n := len(g.rows); n > 1 && !strings.HasSuffix(string(head), "\n") && len(g.rows[n-1].cells) != len(g.rows[n-2].cells) {
		g.rows = g.rows[:n-1] // head ends within this row
	}
	g.rows = withoutFooter(g.rows)
	g.findMarked()
	g.measure()
	g.findUnnamed()
	return g, nil
}

// findUnnamed looks for a header that is one field shorter than all records, as R and programs for genomes write it above
// a column with the names of the rows. With commas, such a field at the end is more often without a name, unless the rows
// are numbered as R does it.
func (g *grid) findUnnamed() {
	if g.separator != '\t' && g.separator != ' ' && !g.isNumberedByR() || len(g.rows) < 2 || g.width < 3 || len(g.rows[0].cells) != g.width-1 || g.rows[0].isRemark() {
		return
	}
	records := g.rows[1:]
	if slices.ContainsFunc(records, func(r gridRow) bool { return len(r.cells) != g.width || strings.TrimSpace(r.cells[g.width-1]) == "" }) {
		return
	}
	named := grid{rows: slices.Clone(g.rows), width: g.width}
	named.rows[0].cells = append([]string{""}, g.rows[0].cells...)
	if typed, ok := named.names(0); ok && typed > 0 {
		g.rows, g.unnamed = named.rows, true
		g.odd--
	}
}

// isNumberedByR says whether the rows begin with numbers in quotes below a name in quotes. R quotes the names of rows and
// columns, but no numbers.
func (g *grid) isNumberedByR() bool {
	return len(g.rows) > 1 && g.rows[0].label && !slices.ContainsFunc(g.rows[1:], func(r gridRow) bool {
		return !r.label || r.cells[0] == "" || strings.Trim(r.cells[0], "0123456789") != ""
	})
}

// escaped returns what quotes mean if they are escaped by backslashes.
func (g *grid) escaped() quoting {
	if g.bare {
		return escapedCells
	}
	return escapedQuotes
}

// measure finds the width that most rows have; of two equally frequent widths the larger one. Comments don't count.
func (g *grid) measure() {
	count := map[int]int{}
	for _, r := range g.rows {
		n := len(r.cells)
		if n == 1 && strings.HasPrefix(r.cells[0], "#") {
			n = 0
		}
		count[n]++
		if n > 0 && (count[n] > count[g.width] || g.width == 0 || count[n] == count[g.width] && n > g.width) {
			g.width = n
		}
	}
	if last := g.lastWidth(); g.width == 1 && last > 1 {
		g.width = last
	}
	g.odd += len(g.rows) - count[g.width] - count[0]
}

// bestGrid tries the separators. The right one splits the header and the rows into the same number of fields.
func bestGrid(b beginning, try string, quotes quoting) (grid, error) {
	var best, second grid
	for i := range len(try) {
		g, err := newGrid(b, try[i], quotes)
		if err != nil {
			return g, err
		}
		if i == 0 || g.better(best) {
			best, second = g, best
		} else if i == 1 || g.better(second) {
			second = g
		}
	}
	if second.width > 1 && !best.better(second) {
		return best, fmt.Errorf("the fields of line %d can be separated by %q or by %q; --delimiter selects one",
			best.rows[0].line, best.separator, second.separator)
	}
	return best, nil
}

// better says whether g looks more like a table than o does.
func (g grid) better(o grid) bool {
	if g.width < 2 || o.width < 2 {
		return g.width > 1 && o.width < 2
	}
	if a, b := g.odd*(len(o.rows)+1), o.odd*(len(g.rows)+1); a != b {
		return a < b
	}
	if g.separator == '\t' || o.separator == '\t' { // fields rarely have tabs, but lists within fields have other separators
		return g.separator == '\t'
	}
	return g.width > o.width
}

// spaced says whether a space follows each separator of a header.
func spaced(header []string) bool {
	unspaced := func(name string) bool { return name != "" && name[0] != ' ' }
	return len(header) > 1 && !slices.ContainsFunc(header[1:], unspaced)
}
