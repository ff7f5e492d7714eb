package importer

import (
	"math"
	"regexp"
	"strconv"
	"strings"
)

// dayCell matches a date with a day. A month or a range of ages, as 2024-01 and 0-17, can be the name of a column.
var dayCell = regexp.MustCompile(`^(?:[0-9]{4}[-/.][0-9]{1,2}[-/.][0-9]{1,2}|[0-9]{1,2}[-/.][0-9]{1,2}[-/.](?:[0-9]{4}|[0-9]{2})` +
	`|(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\.? [0-9]{1,2},? [0-9]{4}` +
	`|[0-9]{1,2}[- ](?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[- ](?:[0-9]{4}|[0-9]{2}))(?:$|[T ])`)

// valueKind returns the kind of a cell that is a value and hardly a name: a number, a date with a day, or an address. It
// returns noCell for others.
func valueKind(cell string) kind {
	if dayCell.MatchString(strings.TrimSpace(cell)) {
		return dated
	}
	if k := kindOf(cell); k == figure || k == address {
		return k
	}
	return noCell
}

// valueAbove returns a cell that is a value and no name, because the values below it are of the same kind. It outweighs a
// word above numbers, which a record has too: "2024-01-01,closed,17". It returns "" if there is none, or if the row
// numbers its columns.
func (g *grid) valueAbove(row int) string {
	cells := g.rows[row].cells
	if g.isRuled(row) || g.hasUnits(row+1) || g.isNumbered(row) || g.hasSteps(row) && !g.hasSteps(row+1) {
		return ""
	}
	first, n := consecutive(cells)
	for i, cell := range cells {
		k := valueKind(cell)
		if k == noCell || k == figure && n > 0 && first == 0 { // pandas numbers columns from 0 on
			continue
		}
		if g.isAmongEqual(row, i, k) {
			return strings.TrimSpace(cell)
		}
	}
	return ""
}

// isAmongEqual says whether more than half of the values below a cell are of its kind. A year can name a column of
// numbers, but not one of at least three years.
func (g *grid) isAmongEqual(row, column int, k kind) bool {
	values := 0
	same := 0
	years := 0
	for _, r := range g.rows[row+1:] {
		if column >= len(r.cells) || kindOf(r.cells[column]) == noCell {
			continue
		}
		values++
		if valueKind(r.cells[column]) == k {
			same++
		}
		if isYearText(r.cells[column]) {
			years++
		}
	}
	if isYearText(g.rows[row].cells[column]) {
		return years == values && years > 2
	}
	return 2*same > values
}

// hasSteps says whether a row has at least three numbers, each larger than the one before it by the same step, as
// columns are named after wavelengths or depths: "id,400,402,404".
func (g *grid) hasSteps(row int) bool {
	if row >= len(g.rows) {
		return false
	}
	var last, step float64
	n := 0
	for _, cell := range g.rows[row].cells {
		if kindOf(cell) != figure {
			continue
		}
		number, err := strconv.ParseFloat(strings.TrimSpace(cell), 64)
		if err != nil || n > 0 && number <= last || n > 1 && math.Abs(number-last-step) > 1e-6*step {
			return false
		}
		last, step = number, number-last
		n++
	}
	return n > 2
}
