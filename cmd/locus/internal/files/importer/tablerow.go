package importer

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// nextRow reads the next row that is a record, with as many fields as the header.
func (t *table) nextRow() error {
	for {
		if err := t.rows.next(); err != nil {
			return err
		}
		if t.rows.line == t.dialect.units {
			continue
		}
		if t.end.line > 0 && t.rows.line >= t.end.line {
			t.footer.add(t.end, t.rows.line)
			continue
		}
		if len(t.rows.row) == len(t.columns) && t.rows.line > t.ruler && t.footer.lines.n == 0 {
			if first := t.rows.cell(0); len(first) > 0 && first[0] != ' ' && first[0] != '#' && first[0] != fence[0] && !t.isTitle(first) {
				if t.isNothing() {
					continue
				}
				return t.accept()
			}
		}
		skip, err := t.checkRow()
		if err != nil {
			return err
		}
		if !skip && !t.isNothing() {
			return t.accept()
		}
	}
}

// isNothing says whether all values of the row are texts that the user names for no value, and counts the row.
func (t *table) isNothing() bool {
	if len(t.null) == 0 {
		return false
	}
	for i := range t.columns {
		if !t.isOmitted(i, t.rows.cell(i)) {
			return false
		}
	}
	t.blank++
	return true
}

// accept counts the row as a record.
func (t *table) accept() error {
	t.records++
	t.checkTotal()
	return t.checkWrapped()
}

// isTitle says whether a text is the name of a column, in whatever case.
func (t *table) isTitle(text []byte) bool {
	return t.initials[text[0]] && slices.ContainsFunc(t.columns, func(c column) bool {
		return len(text) == len(c.title) && strings.EqualFold(string(text), c.title)
	})
}

// isShuffled says whether the row is the header of another file, which has the same columns in another order.
func (t *table) isShuffled() bool {
	r := t.rows
	if t.dialect.header == 0 || len(t.columns) < 2 || len(r.row) != len(t.columns) {
		return false
	}
	seen := map[string]bool{}
	for i := range r.row {
		text := bytes.TrimSpace(r.cell(i))
		if len(text) == 0 || !t.isTitle(text) {
			return false
		}
		seen[strings.ToLower(string(text))] = true
	}
	return len(seen) == len(t.columns)
}

// totals has the labels of rows that hold totals, as spreadsheets and people write them.
var totals = func() map[string]bool {
	labels := map[string]bool{}
	for label := range strings.SplitSeq("total,totals,grand total,grand totals,subtotal,subtotals,sub-total,sub-totals,column total,column totals,sum,"+
		"summe,gesamtsumme,zwischensumme,endsumme,gesamt,gesamtergebnis,insgesamt,total général,total general,sous-total,somme,suma,saldo,"+
		"totale,totale complessivo,eindtotaal,subtotaal,итого,всего,общий итог,合计,合計,总计,総計", ",") {
		labels[label] = true
	}
	return labels
}()

// totalRows describes the records that seem to hold totals of the others.
type totalRows struct {
	first sample
	n     int
	// begins is the column of the first value in the first record of the table.
	begins int
	// block is the number of records above the last blank row if all below it begin in a later column than the first
	// record, as the totals of a bill do. It is 0 if there is no such block.
	block int64
	// above is the number of records above the totals at the end of the table. It is 0 if other records follow the first
	// of them.
	above int64
}

// describe describes them in a table with so many records.
func (t *totalRows) describe(records int64) string {
	text := fmt.Sprintf("%d rows seem to hold totals and are imported too, the first is %s", t.n, t.first)
	if t.n == 1 {
		text = fmt.Sprintf("%s seems to be a row of totals and is imported too", t.first)
	}
	switch {
	case t.above == 0:
	case t.above == records-1:
		text += withoutLast(records)
	default:
		text += fmt.Sprintf(" (--rows %d leaves out the last %d rows)", t.above, records-t.above)
	}
	return text
}

// checkTotal counts the record if it seems to hold totals: it has such a label in its first field with a value.
func (t *table) checkTotal() {
	if len(t.columns) < 2 {
		return
	}
	r := t.rows
	total := &t.total
	at := 0
	for at+1 < len(t.columns) && len(r.cell(at)) == 0 {
		at++
	}
	if t.records == 1 {
		total.begins = at
	}
	label := r.cell(at)
	is := isTotal(label)
	switch {
	case at <= total.begins && !is:
		total.block = 0
	case at > total.begins && r.blank > 0 && r.blank == r.line-1 && total.n == 0:
		total.block = t.records - 1
	}
	if !is {
		if total.block == 0 {
			total.above = 0
		}
		return
	}
	total.n++
	if total.n == 1 {
		total.first, total.above = newSample(label, r.line), t.records-1
		if total.block > 0 {
			total.above = total.block
		}
	}
}

// isTotal says whether a text is the label of a row of totals.
func isTotal(label []byte) bool {
	const longest = 24 // bytes, with a colon or a space behind it
	return len(label) > 0 && len(label) <= longest && totals[strings.ToLower(strings.TrimRight(string(label), " :"))]
}

// checkWrapped refuses a value that psql has printed in several lines.
func (t *table) checkWrapped() error {
	if !t.dialect.printed || t.dialect.framed {
		return nil
	}
	r := t.rows
	for _, c := range r.row[:len(r.row)-1] {
		if c.to > c.from && r.buf[c.to-1] == '+' {
			return fmt.Errorf("line %d has a value with a line break, which psql prints as '+': export the table with psql --csv", r.line)
		}
	}
	return nil
}

// checkRow examines a row that may not be a record: it skips blank rows, repeated headers, and separator lines below
// the header. Any other row must have as many fields as the header; surplus empty fields at its end are dropped.
func (t *table) checkRow() (skip bool, err error) {
	r, n := t.rows, len(t.rows.row)
	if t.isRemark() {
		t.remarks.add(t.rows.line)
		return true, nil
	}
	for n < len(t.columns) && t.columns[n].title == "" {
		n++
	}
	last := 0
	same := n >= len(t.columns)
	rule := r.line <= t.ruler
	for i := range r.row {
		text := bytes.TrimSpace(r.cell(i))
		if len(text) > 0 || t.isKept(i) {
			last = i + 1
		}
		same = same && (i >= len(t.columns) && len(text) == 0 || i < len(t.columns) && strings.EqualFold(string(text), t.columns[i].title))
		rule = rule && isRule(text, t.dialect.separator)
	}
	switch {
	case last == 0:
		t.blank++
		r.blank = r.lines
		return true, nil
	case same && len(t.columns) > 1:
		t.repeated.add(r.line)
		if t.dialect.guessed { // losing a record would be worse
			t.fill()
			return false, nil
		}
		return true, nil
	case rule:
		return true, nil
	case t.isShuffled():
		cause := fmt.Sprintf("line %d has the names of the columns in another order than the header: %s", r.line, eitherTable(t.records, r.line-1))
		if t.dialect.guessed {
			cause += fmt.Sprintf("; if all lines are records, --header %s names the columns", exampleHeader(len(t.columns)))
		}
		return false, errors.New(cause)
	}
	isRecord := last <= len(t.columns) && n >= len(t.columns)
	if skip, err := t.isFooter(isRecord); skip || err != nil {
		return skip, err
	}
	if isRecord && last == len(t.columns) && t.isBordered() {
		return false, t.misfit(n, "a field has a '|', which can't be distinguished from the borders of the table")
	}
	if isRecord {
		t.fill()
		return false, nil
	}
	if n > len(t.columns) {
		cause := fmt.Sprintf("a %q within a field needs quotes around the field", t.dialect.separator)
		if n == len(t.columns)+1 && t.records == 0 && t.dialect.header > 0 {
			cause += fmt.Sprintf("; if the first column has no name, --skip %d --header %s names all", t.dialect.header, exampleHeader(n))
		}
		return false, t.misfit(n, cause)
	}
	return false, t.endEarly(n)
}

// eitherTable names the flags that read either of two tables in a file: the first has so many records, and the second
// begins below so many lines.
func eitherTable(records, lines int64) string {
	if records == 0 {
		return fmt.Sprintf("--skip %d reads the second one", lines)
	}
	return fmt.Sprintf("--rows %d reads the first and --skip %d the other", records, lines)
}

// withoutLast names the flag that leaves out the last of the records.
func withoutLast(records int64) string {
	if records < 2 {
		return ""
	}
	return fmt.Sprintf(" (--rows %d leaves it out)", records-1)
}

// endEarly accepts a row whose last fields are missing, as programs write it that omit empty fields at the end. It
// refuses a row that seems to be a piece of one with a line end inside a field: one with a single field, one that
// completes the short row before it, and one in which the file ends.
func (t *table) endEarly(n int) error {
	r := t.rows
	switch {
	case r.mixed:
		return t.misfit(n, "a quoted field has quotes and separators that can be read in two ways; --quotes no treats quotes as text")
	case r.eof && r.at == r.end && r.buf[r.at-1] != '\n' && r.buf[r.at-1] != '\r':
		return t.misfit(n, "the file ends within it")
	case n == 1, t.lastShort == r.line-1 && t.lastFields+n == len(t.columns)+1:
		return t.misfit(n, tornRow+", and an empty field needs its separator")
	}
	if t.short == 0 {
		t.firstShort = r.line
	}
	t.short++
	t.lastShort, t.lastFields = r.line, n
	t.fill()
	return nil
}

// isBordered says whether the table has lines on the left and on the right, so that its first and last column are empty.
func (t *table) isBordered() bool {
	n := len(t.columns)
	return t.dialect.separator == '|' && n > 2 && t.columns[0].title == "" && t.columns[n-1].title == ""
}

// fill gives the row as many fields as there are columns.
func (t *table) fill() {
	r := t.rows
	for len(r.row) < len(t.columns) {
		r.row = append(r.row, cell{})
	}
	r.row = r.row[:len(t.columns)]
}

const tornRow = "a line break within a field needs quotes around the field"

// misfit returns the error about a row whose fields don't match the header.
func (t *table) misfit(fields int, cause string) error {
	r := t.rows
	if len(t.columns) == 1 && t.records > 0 && r.blank != r.line-1 {
		cause += fmt.Sprintf("; if a table begins there, --skip %d reads it", r.line-1)
	}
	if len(t.columns) == 1 {
		cause += "; --header NAME,... names the columns of a file that begins with a record, and --format lines keeps each line as it is"
	}
	switch {
	case t.escapes.torn > 0 && t.escapes.torn == r.line-1:
		cause = fmt.Sprintf("line %d ends with a backslash: --escapes reads the line break as a part of the field", t.escapes.torn)
	case t.records == 0:
	case r.blank == r.line-1:
		cause += "; if another table begins there, " + eitherTable(t.records, r.line-1)
	case fields == 1:
		cause += fmt.Sprintf("; if it is a note below the table, --rows %d leaves it out", t.records)
	}
	return fmt.Errorf("%s: %s", t.mismatch(fields), cause)
}

// mismatch compares the number of the row's fields with that of the header.
func (t *table) mismatch(fields int) string {
	header := fmt.Sprintf("the header in line %d has", t.dialect.header)
	if t.dialect.header == 0 {
		header = "--header names"
	}
	return fmt.Sprintf("line %d has %s, but %s %d", t.rows.line, english.Plural(fields, "field", ""), header, len(t.columns))
}
