package importer

import (
	"bytes"
	"fmt"
)

// quoting is what the quotes of a table mean.
type quoting uint8

const (
	doubledQuotes quoting = iota // they surround fields; one within a field is written twice
	escapedQuotes                // they surround fields; one within a field follows a backslash
	escapedCells                 // the same, and fields without quotes have such backslashes too, as Python writes them
	literalQuotes                // they are text, as in most exports with tabs
	escapedText                  // they are text, and backslashes escape what would end a field: see Options.Escapes
	escapedFields                // they surround fields, with the same escapes
)

// escapesQuotes says whether a quote within a field follows a backslash.
func (q quoting) escapesQuotes() bool { return q == escapedQuotes || q == escapedCells }

// hasEscapes says whether the escapes of databases are read.
func (q quoting) hasEscapes() bool { return q >= escapedText }

// parseQuotes checks what the user says about quotes.
func (o *Options) parseQuotes() error {
	switch o.Quotes {
	case "", "yes":
	case "no":
		o.quotes = literalQuotes
	default:
		return fmt.Errorf(`quotes: %q is neither "yes" (they surround fields) nor "no" (they are text)`, o.Quotes)
	}
	return nil
}

// joinsRows says whether a row of several lines looks like several rows, because a quote at the beginning of a field
// was text, and so was the next one at the end of a field. Each line then has as many fields as a row. In texts with
// commas that can be chance, so there the lines must also begin with values of one kind.
func (s *rowScanner) joinsRows(row []byte) bool {
	fields, first := 0, noCell
	for line := range bytes.Lines(bytes.TrimRight(row, "\r\n")) {
		n := 1 + bytes.Count(line, []byte{s.separator})
		if n < 2 || n < len(s.row) || fields > 0 && n != fields {
			return false
		}
		if s.separator != '\t' {
			begin, _, _ := bytes.Cut(line, []byte{s.separator})
			k := kindOf(string(begin))
			if k <= nameLike || fields > 0 && k != first {
				return false
			}
			first = k
		}
		fields = n
	}
	return true
}

// errJoined refuses a row that may be several, where no other pass over the text can tell.
func (s *rowScanner) errJoined() error {
	return fmt.Errorf("line %d: a quoted field has lines that look like rows: --quotes no reads them as rows, --quotes yes as one field", s.joined)
}

// withLiteralQuotes reads the beginning of a table with tabs whose quotes seem to be text. It returns false if they
// surround fields after all.
func withLiteralQuotes(b beginning) (grid, bool) {
	g, err := newGrid(b, '\t', literalQuotes)
	if err != nil || g.width < 2 || g.odd > 0 {
		return g, false
	}
	var found surrounding
	for i, r := range g.rows {
		if i > 0 {
			found.begin()
		}
		for _, c := range r.cells {
			found.add([]byte(c), i == 0)
		}
	}
	return g, !found.proven()
}

// surrounding collects the signs that quotes surround fields, from a table that was read with its quotes as text: a name
// in the header has them, there are doubled ones between them, or most records have a field in quotes.
type surrounding struct {
	certain bool
	// enclosed is the number of records with such a field, of all records.
	enclosed, records int64
	counted           bool // this record is one of those enclosed
}

func (s *surrounding) begin() {
	s.records++
	s.counted = false
}

func (s *surrounding) add(cell []byte, header bool) {
	if len(cell) < 2 || cell[0] != '"' || cell[len(cell)-1] != '"' {
		return
	}
	s.certain = s.certain || header || bytes.Contains(cell[1:len(cell)-1], []byte(`""`))
	if !s.counted {
		s.enclosed++
		s.counted = true
	}
}

func (s *surrounding) proven() bool { return s.certain || 2*s.enclosed > s.records }

// addSigns looks for such signs in a record, and in the header if it is the first one.
func (t *table) addSigns() {
	t.surrounding.begin()
	for i := range t.columns {
		t.surrounding.add(t.rows.cell(i), false)
		if t.records == 1 {
			t.surrounding.add([]byte(t.columns[i].title), true)
		}
	}
}

// mayBeLiteral says whether the first pass found a quote that would join rows or never end, where it may be text.
func (t *table) mayBeLiteral() bool {
	return t.joined > 0 && t.dialect.separator == '\t' && !t.quotesNamed && t.dialect.quotes < literalQuotes
}

// examineLiteral makes the first pass and takes quotes for text. It returns nil if not all rows can be read so.
func examineLiteral(s Source, o Options) *table {
	o.quotes = literalQuotes
	t := newTable(o)
	if t.preview(s, o) != nil || t.before.short > 0 || t.surrounding.proven() {
		t.forget()
		return nil
	}
	return t
}

// quotesRemark describes the quotes for the user, if they are not those of RFC 4180.
func (t *table) quotesRemark() string {
	switch {
	case t.dialect.separator == columnSeparator:
	case t.dialect.quotes == literalQuotes:
		return "quotes are text (--quotes yes: they surround fields)"
	case t.dialect.quotes == escapedFields:
		return "quotes surround fields (--quotes no: they are text)"
	case t.dialect.quotes.escapesQuotes():
		return "quotes are escaped by a backslash"
	case t.doubt > 0:
		return fmt.Sprintf("line %d has a quote after a backslash, and both are kept, because other rows write quotes in another way", t.doubt)
	case t.joined > 0 && !t.quotesNamed:
		return fmt.Sprintf("the quoted field in line %d has lines that look like rows: --quotes no reads them as rows", t.joined)
	}
	return ""
}
