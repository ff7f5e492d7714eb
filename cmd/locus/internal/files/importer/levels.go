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
func (v *view) checkLevels(at int) error {
	first, last := v.levels(at)
	if first == last {
		return nil
	}
	from, to := v.rows[first].line, v.rows[last].line
	lines := fmt.Sprintf("two rows, lines %d and %d", from, to)
	if n := last - first + 1; n > 2 {
		lines = fmt.Sprintf("%d rows, lines %d to %d", n, from, to)
	}
	return fmt.Errorf("the header seems to have %s: --skip %d --header %s names the columns; --skip %d takes line %d alone",
		lines, to, exampleHeader(len(v.rows[last].cells)), from-1, from)
}

// levels returns the first and the last row of the header. They are the same if it has one row.
func (v *view) levels(at int) (first, last int) {
	for i := at + 1; i < min(at+maxLevels, len(v.rows)-1) && !v.rows[i-1].gap; i++ {
		n := v.indexNames(i)
		if n == 0 {
			continue
		}
		first = at
		if i == at+1 && at > 0 { // the row above has few names, so that it was taken for a title
			first = at - 1
		}
		if i-first >= 2 && v.areLevels(first, i-1, n) {
			return first, i
		}
	}
	if v.hasGroups(at) {
		return at, at + 1
	}
	return at, at
}

// indexNames returns the number of names in a row that only names the first columns, which have values below it. It
// returns 0 for any other row.
func (v *view) indexNames(row int) int {
	cells, n := v.rows[row].cells, v.rows[row].filled
	if len(cells) != v.width || n == len(cells) {
		return 0
	}
	for i, cell := range cells {
		if (i < n) != (kindOf(cell) == nameLike) || v.below(row, i) == noCell {
			return 0
		}
	}
	return n
}

// areLevels says whether rows above the names of an index with n columns are levels of the header, and not a header with
// records.
func (v *view) areLevels(first, last, n int) bool {
	top, names := v.rows[first].cells, v.rows[last].cells
	if slices.ContainsFunc(v.rows[first:last+1], func(r viewRow) bool { return len(r.cells) != v.width }) || slices.Contains(names[n:], "") || strings.Join(top[n:], "") == "" {
		return false
	}
	unnamed := top[0] == ""
	repeated := repeats(top[n:])
	typed := v.areTyped(last, n)
	words := !slices.ContainsFunc(names[n:], func(c string) bool { return kindOf(c) == figure })
	return typed && (unnamed || repeated || words && len(names)-n > 1) || unnamed && repeated && v.repeatsLabels(first, last, n)
}

// repeatsLabels says whether the cells of a row, from column n on, can be labels of the groups above them: each group has
// the same ones. Those of a single group are sorted, as pandas writes them. Values would hardly be so.
func (v *view) repeatsLabels(first, last, n int) bool {
	labels := map[string][]string{}
	for i, label := range v.rows[last].cells[n:] {
		group := ""
		for _, r := range v.rows[first:last] {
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
func (v *view) hasGroups(at int) bool {
	if at+2 >= len(v.rows) || v.rows[at].gap || v.hasUnits(at+1) {
		return false
	}
	groups, names := v.rows[at].cells, v.rows[at+1].cells
	if strings.TrimSpace(groups[0]) == "" {
		return len(groups) == len(names) && repeats(groups[1:]) && v.areTyped(at+1, 1) && v.below(at+1, 0) != noCell
	}
	typed, ok := v.names(at + 1)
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
func (v *view) areTyped(row, from int) bool {
	for i, cell := range v.rows[row].cells[from:] {
		k, all := kindOf(cell), v.below(row, from+i)
		switch {
		case k == noCell || all == noCell:
			return false
		case k == figure && all == figure && isYearText(cell) && !isYearText(v.firstBelow(row, from+i)):
		case k == all || k == figure && all == dated || k == dated && all != figure:
			return false
		}
	}
	return true
}

// firstBelow returns the first value below a cell.
func (v *view) firstBelow(row, column int) string {
	for _, r := range v.rows[row+1:] {
		if column < len(r.cells) && strings.TrimSpace(r.cells[column]) != "" {
			return r.cells[column]
		}
	}
	return ""
}
