package importer

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// detailRows bounds the rows above a header that are examined.
const detailRows = 40

// details describes the rows above a row that may be the header.
type details struct {
	first int  // the first of them that is no title or comment; -1 if there is none
	most  int  // the most columns that one of them fills
	pairs bool // each begins with a name and a colon, as "Account:,12345"
}

func (d *details) add(at int, r gridRow) {
	if d.first < 0 {
		d.first, d.pairs = at, true
	}
	d.most, d.pairs = max(d.most, r.filled), d.pairs && r.isPair()
}

// belowDetails finds a header below rows with details of the table, such as "Account:,12345," or "Report,Sales".
// Otherwise the first of these rows would be taken for the header. Spreadsheets save them as wide as the table. It
// returns 0 if there is no such header, and an error that names both rows if either can be the header.
//
// Two signs show where the table begins: a blank line, and a row that fills more columns than all rows above it. One of
// them alone is no proof, because a blank line can also follow the header or separate records, and a header can lack
// names.
func (g *grid) belowDetails() (int, error) {
	above := details{first: -1}
	for at, r := range g.rows[:min(len(g.rows), detailRows)] {
		if above.first >= 0 && r.filled > 1 && !r.isPair() && !slices.Equal(r.cells, g.rows[above.first].cells) {
			switch g.beginsTable(at, above) {
			case certain:
				return at, nil
			case doubtful:
				return 0, g.eitherHeader(above.first, at)
			}
		}
		if !g.isTitle(r) && !strings.HasPrefix(r.cells[0], "#") {
			above.add(at, r)
		}
	}
	return 0, nil
}

// verdict says whether a row is the header and the rows above it are details.
type verdict int

const (
	unlikely verdict = iota
	doubtful
	certain
)

// beginsTable weighs the signs that a row is the header of the rows below it.
func (g *grid) beginsTable(at int, above details) verdict {
	gap := g.rows[at-1].gap && !g.rows[at].gap
	wider := g.rows[at].filled > above.most && !g.rows[above.first].isIndexed() && (g.rows[at].filled <= g.width || g.isEven(at))
	late := 2*(len(g.rows)-1-at) < at-above.first // there are more rows above than a short table has details
	if !wider && (!gap || late && !above.pairs) {
		return unlikely
	}
	typed, ok := g.names(at)
	switch {
	case !ok || g.hasUnits(at):
		return unlikely
	case above.pairs:
		return certain
	case gap && (wider && typed > 0 || typed > 1):
		if g.isTable(above.first, at) {
			return doubtful // the file has two tables
		}
		return certain
	case gap && (wider || typed > 0 || !areNames(g.rows[above.first].cells) && !g.isNumbered(above.first)):
		return doubtful
	case typed > 0 && above.most > g.width/2: // otherwise these are names of column groups
		return doubtful
	}
	return unlikely
}

// lastWidth returns the number of fields of a table below lines of text: at least two rows of equal width, and wider than
// all others. They are below a blank line, or the first has names above values. It returns 0 if the text does not end so.
func (g *grid) lastWidth() int {
	at := len(g.rows) - 1
	for at > 0 && len(g.rows[at-1].cells) == len(g.rows[at].cells) && !g.rows[at-1].gap {
		at--
	}
	if at < 1 || at > len(g.rows)-2 {
		return 0
	}
	const titles = 12 // below more lines it is rather a part of a text
	if typed, ok := g.names(at); !g.rows[at-1].gap && (!ok || typed == 0 || at > titles) {
		return 0
	}
	width := len(g.rows[at].cells)
	if slices.ContainsFunc(g.rows[:at], func(r gridRow) bool { return len(r.cells) >= width }) {
		return 0
	}
	return width
}

// isEven says whether all rows from one on have the same number of fields.
func (g *grid) isEven(from int) bool {
	return !slices.ContainsFunc(g.rows[from:], func(r gridRow) bool { return len(r.cells) != len(g.rows[from].cells) })
}

// isTable says whether rows are a table with a header, and not details. Two rows are a table only if the value below
// the first name is no name, because details have names there.
func (g *grid) isTable(from, to int) bool {
	from, to = g.untitled(from, to)
	part := grid{rows: g.rows[from:to], width: g.width}
	typed, ok := part.names(0)
	if !ok || typed == 0 || slices.ContainsFunc(part.rows[:to-from-1], func(r gridRow) bool { return r.gap }) {
		return false
	}
	return to-from > 2 || part.below(0, 0) > nameLike
}

// untitled returns the rows between two headers without the titles of both tables: those of one field, above a wider row
// and below a blank line.
func (g *grid) untitled(from, to int) (first, end int) {
	first, end = from, to
	for first+1 < end && g.rows[first].filled == 1 && g.rows[first+1].filled > 1 {
		first++
	}
	for i := end - 1; i > first+1 && g.rows[i].filled == 1; i-- {
		if g.rows[i-1].gap {
			return first, i
		}
	}
	return first, end
}

// records returns the number of records between two headers.
func (g *grid) records(a, b int) int64 {
	a, b = g.untitled(a, b)
	part := grid{rows: g.rows[a:b], width: g.width}
	n := b - a - 1
	if part.hasUnits(1) {
		n--
	}
	for _, r := range part.rows {
		if !slices.ContainsFunc(r.cells, func(c string) bool { return !isRule([]byte(strings.TrimSpace(c)), g.separator) }) {
			n--
		}
	}
	return int64(n)
}

// isPair says whether a row begins with a name and a colon.
func (r gridRow) isPair() bool { return strings.HasSuffix(strings.TrimSpace(r.cells[0]), ":") }

// doubtBelow returns a note if the header has only words, and the next row can be the header too: a blank line is
// between them, the next row has names above numbers, or only the first one has spaces after its separators, like a
// sentence.
func (g *grid) doubtBelow(at int) string {
	if len(g.rows[at].cells) < 2 || at+1 == len(g.rows) || g.rows[at+1].gap || g.isHeader(at) {
		return ""
	}
	typed, ok := g.names(at + 1)
	sentence := spaced(g.rows[at].cells) && !spaced(g.rows[at+1].cells)
	if !ok || !g.rows[at].gap && typed == 0 && !sentence {
		return ""
	}
	next := g.rows[at+1].line
	return fmt.Sprintf("line %d is used as the header; --skip %d takes line %d", g.rows[at].line, next-1, next)
}

// isIndexed says whether only the first column has no name, as in tables that data frames are written to.
func (r gridRow) isIndexed() bool {
	return strings.TrimSpace(r.cells[0]) == "" && r.filled == len(r.cells)-1
}

// dateCell matches the beginning of a date or time, and no text such as "7 cats".
var dateCell = regexp.MustCompile(`^ *[0-9]{1,4}[-/.:][0-9]`)

// names says whether a row can be a header. typed is the number of columns that prove it: those with a word above
// values of another kind, a date above numbers, or a year above numbers that are no years.
func (g *grid) names(row int) (typed int, ok bool) {
	for i, cell := range g.rows[row].cells {
		k := kindOf(cell)
		if k == noCell {
			continue
		}
		all := g.below(row, i)
		switch {
		case k == nameLike && (all <= nameLike || all == dated && !dateCell.MatchString(g.next(row, i))):
		case k == nameLike, k == dated && all == figure, k == figure && all == figure && isYearText(cell) && !isYearText(g.next(row, i)):
			typed++
		default:
			return 0, false
		}
	}
	return typed, true
}

// next returns the cell below a cell.
func (g *grid) next(row, column int) string {
	if row+1 < len(g.rows) && column < len(g.rows[row+1].cells) {
		return g.rows[row+1].cells[column]
	}
	return ""
}

func isYearText(cell string) bool {
	n, ok := wholeOf(strings.TrimSpace(cell))
	return ok && isYear(n)
}

// eitherHeader returns the error about two rows that can be the header.
func (g *grid) eitherHeader(a, b int) error {
	a, end := g.untitled(a, b)
	first, second := g.rows[a].line, g.rows[b].line
	if g.isTable(a, b) {
		return fmt.Errorf("the file seems to have two tables, with headers in lines %d and %d: --skip %d %s", first, second, first-1, eitherTable(g.records(a, b), second-1))
	}
	either := fmt.Sprintf("the header can be in line %d or in line %d: --skip %d or --skip %d says how many lines are before it", first, second, first-1, second-1)
	if n := g.records(a, b); n > 0 && g.rows[end-1].gap {
		either += fmt.Sprintf("; if each begins a table, --skip %d --rows %d reads the first", first-1, n)
	}
	return errors.New(either)
}
