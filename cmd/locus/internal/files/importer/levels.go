package importer

import (
	"fmt"
	"slices"
	"strings"
)

// The header of a table can have several rows, its levels. Spreadsheets write them with merged cells: names are missing
// or repeated in the first row, which names groups of columns, and the second names the columns of the groups. pandas
// writes a row for each level of the columns' names, and below them one with the names of the index alone:
//
//	,w,w
//	year,2020,2021
//	city,,
//	A,5,6

// maxLevels bounds the rows that a header is expected to have.
const maxLevels = 4

// checkLevels refuses such a header. at is the row that was found to be the header.
func (g *grid) checkLevels(at int) error {
	first, last := g.levels(at)
	if first == last {
		return nil
	}
	from, to := g.rows[first].line, g.rows[last].line
	lines := fmt.Sprintf("two rows, lines %d and %d", from, to)
	if n := last - first + 1; n > 2 {
		lines = fmt.Sprintf("%d rows, lines %d to %d", n, from, to)
	}
	return fmt.Errorf("the header seems to have %s: --skip %d --header %s names the columns; --skip %d takes line %d alone",
		lines, to, exampleHeader(len(g.rows[last].cells)), from-1, from)
}

// levels returns the first and the last row of the header. They are the same if it has one row.
func (g *grid) levels(at int) (first, last int) {
	for i := at + 1; i < min(at+maxLevels, len(g.rows)-1) && !g.rows[i-1].gap; i++ {
		n := g.indexNames(i)
		if n == 0 {
			continue
		}
		first = at
		if i == at+1 && at > 0 { // the row above has few names, so that it was taken for a title
			first = at - 1
		}
		if i-first >= 2 && g.areLevels(first, i-1, n) {
			return first, i
		}
	}
	if g.hasGroups(at) {
		return at, at + 1
	}
	return at, at
}

// indexNames returns the number of names in a row that only names the first columns, which have values below it. It
// returns 0 for any other row.
func (g *grid) indexNames(row int) int {
	cells, n := g.rows[row].cells, g.rows[row].filled
	if len(cells) != g.width || n == len(cells) {
		return 0
	}
	for i, cell := range cells {
		if (i < n) != (kindOf(cell) == nameLike) || g.below(row, i) == noCell {
			return 0
		}
	}
	return n
}

// areLevels says whether rows above the names of an index with n columns are levels of the header, and not a header with
// records.
func (g *grid) areLevels(first, last, n int) bool {
	top, names := g.rows[first].cells, g.rows[last].cells
	if slices.ContainsFunc(g.rows[first:last+1], func(r gridRow) bool { return len(r.cells) != g.width }) || slices.Contains(names[n:], "") || strings.Join(top[n:], "") == "" {
		return false
	}
	unnamed := top[0] == ""
	repeated := repeats(top[n:])
	typed := g.areTyped(last, n)
	words := !slices.ContainsFunc(names[n:], func(c string) bool { return kindOf(c) == figure })
	return typed && (unnamed || repeated || words && len(names)-n > 1) || unnamed && repeated && g.repeatsLabels(first, last, n)
}

// repeatsLabels says whether the cells of a row, from column n on, can be labels of the groups above them: each group has
// the same ones. Those of a single group are sorted, as pandas writes them. Values would hardly be so.
func (g *grid) repeatsLabels(first, last, n int) bool {
	labels := map[string][]string{}
	for i, label := range g.rows[last].cells[n:] {
		group := ""
		for _, r := range g.rows[first:last] {
			group += "\x00" + r.cells[n+i]
		}
		labels[group] = append(labels[group], label)
	}
	var all []string
	for _, group := range labels {
		if all == nil {
			all = group
		}
		if !slices.Equal(group, all) {
			return false
		}
	}
	return len(labels) > 1 || slices.IsSortedFunc(all, func(a, b string) int {
		if isFigure(a) && isFigure(b) && len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
}

// hasGroups says whether a row names groups of columns, and the next row the columns.
func (g *grid) hasGroups(at int) bool {
	if at+2 >= len(g.rows) || g.rows[at].gap || g.hasUnits(at+1) {
		return false
	}
	groups, names := g.rows[at].cells, g.rows[at+1].cells
	if strings.TrimSpace(groups[0]) == "" {
		return len(groups) == len(names) && repeats(groups[1:]) && g.areTyped(at+1, 1) && g.below(at+1, 0) != noCell
	}
	typed, ok := g.names(at + 1)
	if !ok || typed == 0 || strings.TrimSpace(names[0]) != "" {
		return false
	}
	for i, name := range groups {
		repeated := strings.TrimSpace(name) == "" || slices.Contains(groups[:i], name)
		if repeated && i < len(names) && strings.TrimSpace(names[i]) != "" {
			return true
		}
	}
	return false
}

// repeats says whether a name occurs twice.
func repeats(names []string) bool {
	for i, name := range names {
		if name != "" && slices.Contains(names[:i], name) {
			return true
		}
	}
	return false
}

// areTyped says whether each cell of a row, from a column on, is of another kind than all values below it: a word above
// numbers, or a year above others.
func (g *grid) areTyped(row, from int) bool {
	for i, cell := range g.rows[row].cells[from:] {
		k, all := kindOf(cell), g.below(row, from+i)
		switch {
		case k == noCell || all == noCell:
			return false
		case k == figure && all == figure && isYearText(cell) && !isYearText(g.firstBelow(row, from+i)):
		case k == all || k == figure && all == dated || k == dated && all != figure:
			return false
		}
	}
	return true
}

// firstBelow returns the first value below a cell.
func (g *grid) firstBelow(row, column int) string {
	for _, r := range g.rows[row+1:] {
		if column < len(r.cells) && strings.TrimSpace(r.cells[column]) != "" {
			return r.cells[column]
		}
	}
	return ""
}
