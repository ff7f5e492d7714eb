package importer

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// kind is what a cell looks like. Every kind except nameLike indicates a value. As names of columns only years, dates
// and consecutive numbers are accepted among them.
type kind uint8

const (
	noCell   kind = iota // empty, or a text that means "no value"
	nameLike             // a word or text, which may be a name
	figure               // a number, perhaps with a sign, a currency or a percent sign
	dated                // begins with a digit and is no number: a date, a time, 12 kg, 3rd
	address              // an email address or a URL
	truth                // true or false
)

var (
	figureCell  = regexp.MustCompile(`^[-+(]?[$€£¥]? ?[-+]?\.?[0-9][0-9.,' \x{a0}\x{202f}]*(?:[eE][-+]?[0-9]+)?[ \x{a0}]?[%€)]?$`)
	hexCell     = regexp.MustCompile(`^[0-9A-F]{4,6}(?:\.\.[0-9A-F]{4,6})?$`)
	addressCell = regexp.MustCompile(`^(?:[a-z]+://\S+|[^\s@]+@[^\s@]+\.[^\s@]+)$`)
)

// missing lists texts that programs and people write for a missing value.
var missing = []string{
	"-", "--", "---", "–", "—", "?", ".", "..", "...", `\n`, "n/a", "#n/a", "na", "n.a.", "n. a.", "nan", "null", "(null)", "<null>", "#null!", "#div/0!", "#value!", "#ref!", "#name?", "#num!", "#nv", "#wert!", "#bezug!", "none", "nil",
	"missing", "unknown", "no data", "not available", "k.a.", "k. a.",
}

// isMissing says whether a text stands for a missing value.
func isMissing(text string) bool {
	return slices.Contains(missing, strings.ToLower(strings.TrimSpace(text)))
}

func kindOf(cell string) kind {
	cell = strings.TrimSpace(cell)
	lower := strings.ToLower(cell)
	switch {
	case cell == "" || isMissing(lower):
		return noCell
	case figureCell.MatchString(cell):
		return figure
	case isFigure(cell) || hexCell.MatchString(cell) && strings.ContainsAny(cell, "0123456789"):
		return dated
	case lower == "true" || lower == "false":
		return truth
	case addressCell.MatchString(cell):
		return address
	}
	return nameLike
}

// below returns the kind of the cells below a row in one column: their common kind; dated if they are a mix of figures
// and dated cells; nameLike for any other mix; noCell if there are none.
func (g *grid) below(row, column int) kind {
	all := noCell
	for _, r := range g.rows[row+1:] {
		if column >= len(r.cells) {
			continue
		}
		switch k := kindOf(r.cells[column]); {
		case k == noCell:
		case all == noCell:
			all = k
		case min(all, k) == figure && max(all, k) == dated:
			all = dated
		case all != k:
			return nameLike
		}
	}
	return all
}

// recordIn returns a value that shows that the row is a record although it is where the header should be: a value that
// looks like those below it, or one that occurs again several times. It returns "" if the row may be a header.
func (g *grid) recordIn(row int) string {
	if value := g.valueAbove(row); value != "" {
		return value
	}
	cells := g.rows[row].cells
	if g.isHeader(row) || g.isNumbered(row) {
		return ""
	}
	for i, cell := range cells {
		if k := kindOf(cell); k >= figure && g.isLikeThose(row, i, k) || k == nameLike && g.isCode(row, i) {
			return strings.TrimSpace(cell)
		}
	}
	for i, cell := range cells {
		if kindOf(cell) == nameLike && g.times(row, i) > 1 {
			return strings.TrimSpace(cell)
		}
	}
	return ""
}

// isLikeThose says whether a value of kind k looks like at least half of the values below it, or has none below it.
// Figures and dated cells count as alike, because codes mix them; but a date above numbers is a column name.
func (g *grid) isLikeThose(row, column int, k kind) bool {
	values := 0
	like := 0
	same := 0
	for _, r := range g.rows[row+1:] {
		if column >= len(r.cells) {
			continue
		}
		below := kindOf(r.cells[column])
		if below == noCell {
			continue
		}
		values++
		if below == k {
			same++
		}
		if below == k || min(below, k) == figure && max(below, k) == dated {
			like++
		}
	}
	if values == 0 {
		return k != dated
	}
	return 2*like >= values && (k != dated || same > 0)
}

// isCode says whether a text has digits and letters at the same places as at least half of the texts below it, like p1
// above p2.
func (g *grid) isCode(row, column int) bool {
	shape := shapeOf(g.rows[row].cells[column])
	values := 0
	same := 0
	if !strings.Contains(shape, "0") {
		return false
	}
	for _, r := range g.rows[row+1:] {
		if column < len(r.cells) && kindOf(r.cells[column]) != noCell {
			values++
			if shapeOf(r.cells[column]) == shape {
				same++
			}
		}
	}
	return same > 0 && 2*same >= values
}

// shapeOf replaces each run of digits in a text by 0 and each run of letters by a.
func shapeOf(text string) string {
	var shape []rune
	for _, c := range strings.TrimSpace(text) {
		switch {
		case unicode.IsDigit(c):
			c = '0'
		case unicode.IsLetter(c):
			c = 'a'
		}
		if n := len(shape); n == 0 || shape[n-1] != c || c != '0' && c != 'a' {
			shape = append(shape, c)
		}
	}
	return string(shape)
}

// times returns how often the text of a cell occurs again below it. Repetitions of the whole row don't count.
func (g *grid) times(row, column int) int {
	cells, n := g.rows[row].cells, 0
	for _, r := range g.rows[row+1:] {
		if column < len(r.cells) && r.cells[column] == cells[column] && !slices.Equal(r.cells, cells) {
			n++
		}
	}
	return n
}

// isNumbered says whether the columns are named by years or by numbers from 0 or 1 on, as in "country,2019,2020", and
// the next row does not look the same.
func (g *grid) isNumbered(row int) bool {
	if g.isSeries(row) {
		return true
	}
	first, n := consecutive(g.rows[row].cells)
	if n < 2 || row+1 == len(g.rows) {
		return false
	}
	next, again := consecutive(g.rows[row+1].cells)
	if isYear(first) && isYear(first+n-1) {
		return again < 2 || !isYear(next)
	}
	return again < 2 && (n > 2 && first < 2 || first == 0 && strings.TrimSpace(g.rows[row].cells[0]) == "")
}

// isSeries says whether the row is the header that pandas writes above a series without a name: ",0".
func (g *grid) isSeries(row int) bool {
	cells := g.rows[row].cells
	return row == 0 && len(g.rows) > 1 && len(cells) == 2 && cells[0] == "" && cells[1] == "0"
}

func isYear(n int) bool { return n >= 1500 && n < 2200 }

// consecutive returns the number of figures in a row and the first of them, if each is one more than the one before it.
// Otherwise it returns zeros.
func consecutive(cells []string) (first, n int) {
	for _, cell := range cells {
		if kindOf(cell) != figure {
			continue
		}
		number, ok := wholeOf(strings.TrimSpace(cell))
		if !ok || n > 0 && number != first+n {
			return 0, 0
		}
		if n == 0 {
			first = number
		}
		n++
	}
	return first, n
}

func wholeOf(text string) (n int, ok bool) {
	for _, c := range []byte(text) {
		if c-'0' > 9 || n > 1e6 {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, text != ""
}

// unitCell matches a unit or a type below the name of a numeric column.
var unitCell = regexp.MustCompile(`^(?:[\[(<].*[\])>]|.*[°%/²³µμΩ€$£¥^].*` +
	`|[kcmµn]?m|ft|in|mi|[mµn]?s|sec|seconds|min|minutes|h|hrs?|hours|days|years|[kmµ]?g|t|lbs?|oz|[mc]?l|C|F|K|deg[CF]?|[hkM]?Pa|m?bar|[mk]?V|[mk]?A|[mkMG]?W|[kMG]?Wh` +
	`|[kM]?J|kcal|[kMG]?Hz|bytes|[kKMGT]i?B|USD|EUR|GBP|CHF|JPY|pp[mb]|pH|lux|lx|lm|dB|rpm|mol|pcs|pieces` +
	`|(?i:u?int(?:eger)?[0-9]*|bigint|float[0-9]*|double|real|numeric|decimal|number))$`)

// textCell matches a type below the name of a text column, if there is one.
var textCell = regexp.MustCompile(`^(?i:text|string|str|char|varchar|object|category|date|datetime|time|timestamp|[\[(<].*[\])>])$`)

// widthCell matches the width and type of a column, as in the second row of the tables of the US Geological Survey.
var widthCell = regexp.MustCompile(`^[0-9]+[sdn]$`)

// hasUnits says whether a row below the header has the units or types of the columns instead of values: there are units
// above numbers, and none above texts.
func (g *grid) hasUnits(row int) bool {
	if g.width < 2 || row+1 >= len(g.rows) {
		return false
	}
	units, widths := 0, 0
	for i, cell := range g.rows[row].cells {
		cell = strings.TrimSpace(cell)
		if widthCell.MatchString(cell) {
			widths++
			continue
		}
		switch all := g.below(row, i); {
		case all == figure && cell == "-": // a number without a unit
			units++
		case kindOf(cell) == noCell:
		case all == figure && kindOf(cell) == nameLike && unitCell.MatchString(cell):
			units++
		case all == figure || !textCell.MatchString(cell):
			return false
		}
	}
	return units > 0 && widths == 0 || widths == g.width
}
