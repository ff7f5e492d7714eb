package importer

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// byteOrderMark is written at the beginning of UTF-8 files by some programs, such as spreadsheets.
const byteOrderMark = "\ufeff"

// recordReader reads the records of one format.
type recordReader interface {
	// next returns the next record, without its number, or io.EOF after the last.
	next() (Record, error)
	found() Found
	close() error
}

// Reader reads the records of one file.
type Reader struct {
	in     recordReader
	source Source
	number int64
	rows   int64 // see Options.Rows
}

// Plan says how to read a file that was examined.
type Plan struct {
	format  Format
	options Options
	table   *table // nil for other formats
	aligned layout // without columns for other tables
	// decoder is set for a file that is not text.
	decoder func() (Decoder, error)
}

// Open starts to read a file. A file without records is not an error. The caller must close the reader.
func Open(s Source, o Options) (*Reader, error) {
	p, err := Examine(s, o)
	if err != nil {
		return nil, err
	}
	return p.Open(s)
}

// Examine finds out how to read a file. Examining all files of an import, with the same Options.Columns, before the
// first of them is opened gives each column one type. A table is read to its end, unless the user names the types.
func Examine(s Source, o Options) (*Plan, error) {
	f, err := parseFormat(o.Format)
	if err != nil {
		return nil, err
	}
	if strings.EqualFold(string(o.Format), "tsv") && o.Delimiter == "" {
		o.Delimiter = "\t"
	}
	if err := o.parseQuotes(); err != nil {
		return nil, err
	}
	for name, kind := range o.Types {
		if err := kind.check(name); err != nil {
			return nil, err
		}
	}
	o.parseEscapes()
	if f == Auto {
		if f, err = findFormat(s, o); err != nil {
			return nil, err
		}
		if f == Lines && (o.Delimiter != "" || o.HeaderLine > 0 || len(o.Header) > 0 || len(o.Types) > 0 || o.Quotes != "") {
			f = CSV // a user who names a separator, a header or fields wants the fields of the log's lines
		}
	}
	if f != CSV && len(o.Header) > 0 {
		return nil, fmt.Errorf("the header is for tables, and the file is read as %s; --format csv says that it is a table", f)
	}
	if f != CSV && (o.Delimiter != "" || o.Quotes != "" || o.EmptyStrings) { // Escapes has set Quotes
		o.Columns.warn("--delimiter, --quotes, --escapes and --empty-strings are for tables, and do not apply to %s", f)
	}
	p := &Plan{format: f, options: o}
	if f == CSV && strings.EqualFold(o.Delimiter, alignedName) {
		if p.aligned, err = align(s, o); err != nil {
			return nil, err
		}
		o.Delimiter = string(columnSeparator)
		o.Quotes = "no"
		o.quotes = literalQuotes
		p.options, s = o, alignedSource{s, p.aligned}
	}
	if f == CSV {
		if p.table, err = examineTable(s, o); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Whole says whether the file was read to its end, or to that of the records that the user wants.
func (p *Plan) Whole() bool { return p.table != nil && p.table.previewed }

// Open starts to read the file, which may have been closed and opened again since it was examined. It can be called
// once.
func (p *Plan) Open(s Source) (*Reader, error) {
	if p.decoder != nil {
		d, err := p.decoder()
		if err != nil {
			return nil, err
		}
		return &Reader{in: &decoderReader{in: d}, source: s, rows: p.options.Rows}, nil
	}
	var in recordReader
	var err error
	if len(p.aligned.columns) > 0 {
		s = alignedSource{s, p.aligned}
	}
	switch p.format {
	case JSON:
		in, err = openJSON(s, int64(p.options.HeaderLine)-1)
	case Lines:
		in, err = openLines(s, p.options)
	case Exported:
		in, err = openExported(s, int64(p.options.HeaderLine)-1)
	default:
		in, err = p.table.open(s, p.options)
	}
	if err != nil {
		return nil, err
	}
	if p.table == nil && p.options.Converts() {
		in = newConverter(in, p.options)
	}
	return &Reader{in: in, source: s, rows: p.options.Rows}, nil
}

// jsonStart matches the beginning of JSON, and no header of a table.
var jsonStart = regexp.MustCompile(`^\s*(?:\[\s*)?\{\s*["}]`)

func findFormat(s Source, o Options) (Format, error) {
	head, err := s.Head()
	if err != nil {
		return Auto, err
	}
	if o.HeaderLine > 1 {
		below := &rowScanner{buf: head, end: len(head), eof: true}
		_ = below.skip(int64(o.HeaderLine) - 1)
		if jsonStart.Match(head[below.at:]) { // it reads nothing, so it can't fail
			return JSON, nil
		}
	}
	return formatOf(head)
}

// Next returns the next record, or io.EOF after the last.
func (r *Reader) Next() (Record, error) {
	if r.rows > 0 && r.number == r.rows {
		return Record{}, io.EOF
	}
	rec, err := r.in.next()
	if errors.Is(err, io.EOF) {
		return Record{}, io.EOF
	}
	r.number++
	if err != nil {
		return Record{}, fmt.Errorf("record %d: %w", r.number, err)
	}
	rec.Number = r.number
	if err := checkSize(len(rec.Value)); err != nil {
		return Record{}, fmt.Errorf("%s: %w", rec.place(""), err)
	}
	return rec, nil
}

// Found returns what was detected about the file.
func (r *Reader) Found() Found {
	f := r.in.found()
	f.Encoding = r.source.Encoding()
	return f
}

// Close ends the current pass.
func (r *Reader) Close() error { return r.in.close() }
