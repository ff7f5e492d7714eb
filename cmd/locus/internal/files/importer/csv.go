package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// table reads the records of a table: CSV and its relatives.
//
// A column is numeric only if all of its values allow it. So the text is read twice unless the user names the types:
// first to find the types, then to produce the records. Both passes accept the same rows.
type table struct {
	file     string   // name of the file, if there are several
	shared   *Columns // what is known about the columns of all files
	dialect  dialect
	null     []string
	columns  []column
	titled   int // number of columns up to the last one with a name in the header
	labels   int // number of bytes of the columns' labels
	byName   map[string]int
	initials [256]bool // the first bytes of the columns' names, in both cases
	in       io.Closer
	rows     *rowScanner
	value    []byte

	emptyStrings bool

	// ruler is the number of the line below the header, which may be a separator line of dashes.
	ruler int64
	skipped
	// before is what the first pass skipped.
	before    skipped
	previewed bool
	escapes   keptEscapes
	// notes is the first note that the first pass found below the table. If there is one, a new table repeats the pass,
	// and has this note as its end. Their lines are 0 if they are not set.
	notes, end sample
	// doubt is rowScanner.doubt after the first pass.
	doubt int64
	// bare is rowScanner.bare after the first pass.
	bare int64
	// joined is rowScanner.joined after the first pass.
	joined int64
	// quotesNamed says that the user tells what quotes mean.
	quotesNamed bool
	// surrounding is what a pass that takes quotes for text has found against that.
	surrounding surrounding
	// earlier is what other files said about the columns.
	earlier []profile
}

// skipped counts the records and the rows that are none, and describes records that look suspicious.
type skipped struct {
	records  int64    // number of records so far
	blank    int64    // rows in which all fields are empty
	repeated lineList // repetitions of the header
	remarks  lineList // comments and the marks of code blocks
	// hashed is a record that begins like a comment.
	hashed sample
	footer footer
	empty  emptyFields
	total  totalRows
	// gaps is the number of blank lines between records. below is the first record below one of them, and aboveGap the
	// number of records above it.
	gaps     int
	below    sample
	aboveGap int64
	// alone is the number of records that have a value in the first column only.
	alone int
	// unsure is the last record if it may be a note below the table.
	unsure sample
	// short counts records whose last fields are missing.
	short                 int64
	firstShort, lastShort int64 // their lines
	lastFields            int   // number of fields of the last of them
}

// examineTable finds out all that has to be known before the first record of any file is read, except for the types.
func examineTable(s Source, o Options) (*table, error) {
	t := newTable(o)
	once, err := t.isTyped(s, o)
	if err == nil && !once {
		t, err = t.examine(s, o)
	}
	if err == nil && t.notes.line > 0 {
		t, err = t.examineAbove(t.notes, s, o)
	}
	if err == nil {
		err = t.checkHeaders()
	}
	if t.previewed {
		t.shared.waiting = append(t.shared.waiting, t)
		t.earlier = nil
	}
	return t, err
}

// checkHeaders refuses two files with words alone whose first rows have as many fields and not one in common: these are
// probably records, and would be lost to the names of the columns.
func (t *table) checkHeaders() error {
	if !t.dialect.guessed {
		return nil
	}
	for _, o := range t.shared.waiting {
		if !o.dialect.guessed || len(o.columns) != len(t.columns) {
			continue
		}
		if !slices.ContainsFunc(t.columns, func(c column) bool { return c.title != "" && o.isTitle([]byte(c.title)) }) {
			return fmt.Errorf("line %d seems to be a record, not a header, because %s has other names: --header %s names the columns of both",
				t.dialect.header, o.file, exampleHeader(len(t.columns)))
		}
	}
	return nil
}

func newTable(o Options) *table {
	t := &table{file: o.Name, shared: o.Columns, null: o.Null, emptyStrings: o.EmptyStrings, quotesNamed: o.Quotes != ""}
	if t.shared == nil {
		t.shared = &Columns{}
	}
	return t
}

// examine makes the first pass. findDialect sees only the beginning of the text. If a quote after a backslash occurs
// only later, the pass is repeated with backslashes that escape quotes. The result counts if all rows can be read.
func (t *table) examine(s Source, o Options) (*table, error) {
	err := t.preview(s, o)
	if t.mayBeLiteral() {
		o.Columns = t.shared
		t.forget()
		if literal := examineLiteral(s, o); literal != nil {
			return literal, nil
		}
		if err == nil {
			t = newTable(o)
			err = t.preview(s, o)
		}
	}
	if t.bare == 0 && (t.doubt == 0 || t.dialect.quotes != doubledQuotes) {
		return t, err
	}
	o.Columns = t.shared
	t.forget()
	escaped, plain := newTable(o), o
	o.quotes = escapedQuotes
	if t.bare > 0 {
		o.quotes = escapedCells
	}
	if escaped.preview(s, o) == nil && escaped.doubt == 0 {
		return escaped, nil
	}
	escaped.forget()
	if err != nil {
		return t, err
	}
	t = newTable(plain)
	return t, t.preview(s, plain)
}

// examineAbove repeats the first pass without the notes at the end of the text, which would count as values.
func (t *table) examineAbove(notes sample, s Source, o Options) (*table, error) {
	t.forget()
	o.Columns, o.quotes = t.shared, t.dialect.quotes
	above := newTable(o)
	above.end = notes
	return above, above.preview(s, o)
}

// forget takes back what the first pass has said about the columns.
func (t *table) forget() {
	for i := range t.earlier {
		*t.columns[i].seen = t.earlier[i]
	}
}

// open starts the last pass.
func (t *table) open(s Source, o Options) (recordReader, error) {
	t.shared.findTypes()
	in, err := s.Text()
	if err != nil {
		return nil, err
	}
	if err := t.begin(in, o); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	for i := range t.columns {
		c := &t.columns[i]
		isColumn := func(name string) bool { return strings.EqualFold(name, c.name) }
		c.ambiguous = slices.ContainsFunc(o.Numeric, isColumn) && t.doubtsPoint(c)
		if !c.typed && slices.ContainsFunc(o.Strings, isColumn) {
			c.kind, c.why = Text, ""
		}
		c.required = slices.ContainsFunc(o.Required, isColumn)
		c.hasJSON = !c.typed && slices.ContainsFunc(o.JSON, isColumn)
	}
	t.rows.strict = !t.previewed && !t.quotesNamed && t.dialect.separator == '\t'
	t.in = in
	return t, nil
}

// isTyped says whether the user names the types of all columns. Then one pass is enough, and a stream without an end
// can be read.
func (t *table) isTyped(s Source, o Options) (bool, error) {
	if len(o.Types) == 0 && !o.Text {
		return false, nil
	}
	head, err := s.Head()
	if err != nil {
		return false, fmt.Errorf("reading: %w", err)
	}
	o.partial = true
	if _, _, more := remarkLines(head); more && len(head) == headSize && o.HeaderLine == 0 {
		in, err := s.Preview()
		if err != nil {
			return false, err
		}
		head, err = readHead(in, &o)
		if err = errors.Join(err, in.Close()); err != nil {
			return false, err
		}
	}
	if t.dialect, err = findDialect(head, o); err != nil {
		return false, err
	}
	if t.dialect.separator == '\t' && !t.dialect.quotes.hasEscapes() {
		t.escapes.add(head, o.above+1)
	}
	if o.Text || o.above > 0 {
		return o.Text, nil
	}
	first := table{dialect: t.dialect, shared: &Columns{}}
	if first.begin(bytes.NewReader(head), o) != nil || len(o.Header) == 0 && first.rows.at == first.rows.end {
		return false, nil // the header may continue after head
	}
	return !slices.ContainsFunc(first.columns, func(c column) bool { return !c.typed }), nil
}

// preview is the first pass: it finds the dialect, and examines the columns for which the user names no type.
func (t *table) preview(s Source, o Options) error {
	in, err := s.Preview()
	if err != nil {
		return err
	}
	defer in.Close()
	head, err := readHead(in, &o)
	if err != nil {
		return err
	}
	if t.dialect, err = findDialect(head, o); err != nil {
		return err
	}
	text := io.MultiReader(bytes.NewReader(head), in)
	if o.above > 0 {
		again, err := s.Preview() // ends the pass above
		if err != nil {
			return err
		}
		defer again.Close()
		text = again
	}
	defer func() {
		t.doubt = t.rows.doubt
		t.bare = t.rows.bare
		t.joined = t.rows.joined
		t.rows = nil
	}()
	if err := t.begin(text, o); err != nil {
		return err
	}
	for i := range t.columns {
		t.earlier = append(t.earlier, *t.columns[i].seen)
	}
	for o.Rows == 0 || t.records < o.Rows {
		if err := t.nextRow(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if r := t.rows; t.records > 1 && r.blank > 0 && r.blank == r.line-1 {
			t.gaps++
			if t.gaps == 1 {
				t.below, t.aboveGap = newSample(r.cell(0), r.line), t.records-1
			}
		}
		if t.dialect.separator == '\t' && !t.dialect.quotes.hasEscapes() {
			t.escapes.add(t.rows.buf[t.rows.at-t.rows.bytes:t.rows.at], t.rows.line)
		}
		if t.dialect.quotes == literalQuotes && !t.quotesNamed {
			t.addSigns()
		}
		if err := t.examineRow(); err != nil {
			return fmt.Errorf("record %d: line %d: %w", t.records, t.rows.line, err)
		}
		t.findNotes()
	}
	if o.Rows > 0 && t.records == o.Rows { // the user says that the last rows are records
		t.notes, t.unsure = sample{}, sample{}
	}
	t.before, t.previewed = t.skipped, true
	return nil
}

// examineRow examines the values of a record in the first pass. It fails if a value does not fit the type that the user
// names for its column.
func (t *table) examineRow() error {
	if err := t.checkSize(); err != nil {
		return err
	}
	for i := range t.columns {
		c, text := &t.columns[i], t.rows.cell(i)
		if len(text) > c.longestLen {
			c.longest, c.longestLen = Record{Number: t.records, Line: t.rows.line, table: t}, len(text)
		}
		switch {
		case t.isEmpty(text):
			if c.missing.Number == 0 {
				c.missing = Record{Number: t.records, Line: t.rows.line, table: t}
			}
			if !t.isKept(i) {
				t.omits(i, text)
			} else if !c.typed {
				c.seen.add(text, t.rows.line)
			}
		case !c.typed:
			c.seen.add(text, t.rows.line)
			if t.rows.row[i].guarded {
				c.seen.guarded = true
			}
		case c.kind != Text:
			var err error
			if t.value, err = c.appendValue(t.value[:0], text); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin starts a pass and reads the lines above the records. The second pass keeps the columns of the first.
func (t *table) begin(in io.Reader, o Options) error {
	t.skipped = skipped{}
	t.rows = newRowScanner(in, t.dialect.separator, t.dialect.trim)
	t.rows.quotes = t.dialect.quotes
	t.rows.unquoted = o.enclosed && t.dialect.quotes == escapedText && t.dialect.separator != '\t'
	if t.dialect.framed && len(o.Null) == 0 {
		t.null = []string{"NULL"}
	}
	if len(o.Header) > 0 {
		t.rows.width = len(o.Header)
		if err := t.rows.skip(t.dialect.above); err != nil {
			return err
		}
		if n := t.rows.lines; n > 0 && n < t.dialect.above {
			return errBeyond(t.dialect.above, n)
		}
		if t.columns != nil {
			return nil
		}
		return t.name(o.Header, o.Types)
	}
	above := max(t.dialect.header, int64(o.HeaderLine)) - 1
	if above < 0 {
		return nil
	}
	if err := t.rows.skip(above); err != nil {
		return err
	}
	lines := t.rows.lines
	switch err := t.rows.next(); {
	case errors.Is(err, io.EOF) && t.rows.lines == 0:
		return nil
	case errors.Is(err, io.EOF) && t.rows.lines > lines:
		return fmt.Errorf("--skip %d: there is nothing below line %d", above, lines)
	case errors.Is(err, io.EOF):
		return errBeyond(above, lines)
	case err != nil:
		return fmt.Errorf("header: %w", err)
	}
	t.ruler = t.rows.lines + 1
	var header []string
	if t.dialect.unnamed {
		header = append(header, "")
	}
	for i := range t.rows.row {
		header = append(header, string(t.rows.cell(i)))
	}
	if t.dialect.marked {
		header = header[1:]
	}
	t.rows.width = len(header)
	if t.columns != nil {
		return nil
	}
	return t.name(header, o.Types)
}

// name creates the columns from the header.
func (t *table) name(header []string, types map[string]Type) error {
	t.columns = nameColumns(header)
	t.byName = make(map[string]int, len(header))
	for i := range t.columns {
		c := &t.columns[i]
		t.byName[c.name] = i
		t.labels += len(c.label)
		if c.title != "" {
			t.initials[strings.ToLower(c.title)[0]], t.initials[strings.ToUpper(c.title)[0]] = true, true
			t.titled = i + 1
		}
		c.seen = t.shared.profile(c.name, t.file)
	}
	return t.takeTypes(types)
}

func (t *table) takeTypes(types map[string]Type) error {
	for name, kind := range types {
		i, err := t.find(name)
		if err != nil {
			return fmt.Errorf("type of a field: %w", err)
		}
		t.columns[i].kind, t.columns[i].typed = kind, true
	}
	return nil
}

// isEmpty says whether a field has no value.
func (t *table) isEmpty(text []byte) bool {
	if len(text) == 0 || text[0] == ' ' && len(bytes.TrimLeft(text, " ")) == 0 {
		return true
	}
	return len(t.null) > 0 && slices.Contains(t.null, string(bytes.TrimSpace(text)))
}

func (t *table) next() (Record, error) {
	if err := t.nextRow(); err != nil {
		return Record{}, err
	}
	value := t.value[:0]
	for i := range t.columns {
		c := &t.columns[i]
		text := t.rows.cell(i)
		if t.isOmitted(i, text) {
			t.omits(i, text)
			continue
		}
		var err error
		if value, err = c.appendValue(append(value, c.label...), text); err != nil {
			return Record{}, fmt.Errorf("line %d: %w", t.rows.line, err)
		}
	}
	if len(value) == 0 {
		value = append(value, ',')
	}
	value[0] = '{'
	t.value = append(value, '}')
	return Record{Value: t.value, Line: t.rows.line, table: t}, nil
}

// find returns the column with a name. If no name matches exactly, case and spaces are ignored, and the match must be
// unique.
func (t *table) find(name string) (int, error) {
	if i, ok := t.byName[name]; ok {
		return i, nil
	}
	found := -1
	for i := range t.columns {
		if looseName(t.columns[i].name) != looseName(name) {
			continue
		}
		if found >= 0 {
			return 0, fmt.Errorf("field %q can be %q or %q", name, t.columns[found].name, t.columns[i].name)
		}
		found = i
	}
	if found < 0 {
		return 0, fmt.Errorf("no field %q (the header has %s)", name, t.names())
	}
	t.byName[name] = found
	return found, nil
}

// looseName normalizes a name for an inexact match: without case, extra spaces, and the '#' that some programs put
// before a header.
func looseName(name string) string {
	return strings.ToLower(strings.Join(strings.Fields(strings.TrimLeft(name, "#")), " "))
}

// names lists the columns for an error message.
func (t *table) names() string {
	const most = 20
	var names []string
	for i := range t.columns[:min(most, len(t.columns))] {
		names = append(names, strconv.Quote(t.columns[i].name))
	}
	if n := len(t.columns); n > most {
		names = append(names, fmt.Sprintf("and %d more", n-most))
	}
	return strings.Join(names, ", ")
}

// field returns the text of a field. For a number that is its form in the JSON value.
func (t *table) field(name string) (string, error) {
	i, err := t.find(name)
	if err != nil {
		return "", err
	}
	text := t.rows.cell(i)
	if t.isEmpty(text) {
		return "", nil
	}
	if c := &t.columns[i]; c.kind != Text {
		number, err := c.appendValue(nil, text)
		return string(number), err
	}
	return string(text), nil
}

func (t *table) close() error { return t.in.Close() }
