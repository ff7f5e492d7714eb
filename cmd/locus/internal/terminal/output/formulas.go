package output

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Formulas says what happens to CSV cells that a spreadsheet would run. The zero value ignores them.
type Formulas struct {
	Escape bool      // put an apostrophe before them
	Warn   io.Writer // receives a warning about the first one, unless they are escaped
}

// apply returns the cells to write. It does not modify its argument.
func (f *Formulas) apply(cells []string) []string {
	first := slices.IndexFunc(cells, isFormula)
	switch {
	case first < 0:
	case f.Escape:
		cells = slices.Clone(cells)
		for i, cell := range cells {
			if isFormula(cell) {
				cells[i] = "'" + cell
			}
		}
	case f.Warn != nil:
		fmt.Fprintf(f.Warn, "warning: a spreadsheet would run cells such as %.40q as formulas; --escape-formulas prevents that\n", cells[first])
		f.Warn = nil
	}
	return cells
}

var signedNumber = regexp.MustCompile(`^[-+](\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// isFormula ignores surrounding white space, which some spreadsheets remove.
func isFormula(cell string) bool {
	cell = strings.TrimSpace(cell)
	return len(cell) > 1 && strings.IndexByte("=+-@", cell[0]) >= 0 && !signedNumber.MatchString(cell)
}
