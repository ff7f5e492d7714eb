package parquetfile

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
)

// Options says how the rows of a file become JSON objects.
type Options struct {
	// Partition has the fields that the path of the file adds to each row, unless the file has a column of that name.
	Partition []Constant
	// Text names top-level columns whose values become strings. Bytes are read as UTF-8 instead of written in base64.
	Text []string
}

// Row is one row of a file. Its bytes are valid until the next row is read.
type Row struct {
	// Value is the row as a JSON object, or the value of an exported record.
	Value []byte
	// Key and Expires are those of an exported record. Expires is zero if it does not expire.
	Key     []byte
	Expires time.Time
}

// Reader reads the rows of a file in their order, with either Next or NextExported.
type Reader struct {
	in     *io.SectionReader
	footer *footer
	file   *parquet.File // see decodersOf
	wide   *parquet.File // see widen; nil until it is needed
	leaves []*parquet.Column
	fields []*field
	index  *rangeIndex // nil if all values are in columns
	lost   string      // see Lost
	suffix []byte      // the fields of the partition, each after a comma
	export *export     // nil if no Writer has written the file

	assembler
	group int   // the next row group
	left  int64 // rows in the current row group
	given int64 // rows that Next has returned
	text  []byte
}

// Open reads the footer of a file. The caller must close the reader.
func Open(in *io.SectionReader, o Options) (_ *Reader, err error) {
	defer catch(&err)
	footer, err := readFooter(in)
	if err != nil {
		return nil, err
	}
	file, err := decodersOf(footer.Schema)
	if err != nil {
		return nil, corrupt("%w", err)
	}
	root, err := fieldsOf(file)
	if err != nil {
		return nil, err
	}
	if err := checkGroups(footer, root.end); err != nil {
		return nil, err
	}
	r := &Reader{in: in, footer: footer, file: file, leaves: leavesOf(nil, file.Root()), fields: root.children}
	r.columns = make([]cursor, root.end)
	if len(r.fields) == 0 && r.Rows() > 0 {
		return nil, errors.New("the Parquet file has rows but no columns")
	}
	r.export = exportOf(footer.entry(exportEntry), file, r.fields)
	if x := rangeIndexOf(footer.entry("pandas")); x != nil {
		x.quoted = slices.Contains(o.Text, x.name)
		r.addIndex(x)
	}
	for _, f := range r.fields {
		if slices.Contains(o.Text, f.name) {
			if f.form != leafForm {
				return nil, fmt.Errorf("column %q is a list, struct or map, and can't be read as text", f.name)
			}
			f.scalar = asText(f)
		}
	}
	for _, c := range o.Partition {
		if r.Has(c.Name) {
			continue
		}
		r.suffix = append(output.AppendText(append(r.suffix, ','), c.Name), ':')
		at := len(r.suffix)
		r.suffix = append(r.suffix, c.JSON...)
		if c.JSON != "null" && slices.Contains(o.Text, c.Name) {
			r.suffix = quote(r.suffix, at)
		}
	}
	return r, nil
}

// Rows returns the number of rows of the file.
func (r *Reader) Rows() int64 {
	return lists.Sum(r.footer.RowGroups, func(g rowGroup) int64 { return g.NumRows })
}

// Columns returns the number of top-level columns of the file. An index of pandas counts as one.
func (r *Reader) Columns() int {
	if r.index != nil {
		return len(r.fields) + 1
	}
	return len(r.fields)
}

// Has says whether the file has a top-level column with a name.
func (r *Reader) Has(name string) bool {
	return r.index != nil && r.index.name == name || slices.ContainsFunc(r.fields, func(f *field) bool { return f.name == name })
}

// Lost describes a field that the metadata of the file declares and the rows lack, or returns "".
func (r *Reader) Lost() string { return r.lost }

// Remarks returns what the metadata of the file says about its rows, including Lost, for the user.
func (r *Reader) Remarks() (remarks []string) {
	if x := r.index; x != nil {
		remarks = append(remarks, fmt.Sprintf("column %q is the index of pandas, from %d in steps of %d", x.name, x.start, x.step))
	}
	if r.lost != "" {
		remarks = append(remarks, r.lost)
	}
	return append(remarks, unitsOf(r.footer.entry("ARROW:schema"))...)
}

// Exported says whether a Writer has written the file, so that NextExported can read it.
func (r *Reader) Exported() bool { return r.export != nil }

// Next returns the next row as a JSON object with all columns, or io.EOF after the last.
func (r *Reader) Next() (_ Row, err error) {
	defer catch(&err)
	if err := r.advance(); err != nil {
		return Row{}, err
	}
	r.text = r.row(r.text[:0], r.fields)
	r.text = r.text[:len(r.text)-1]
	if r.index != nil {
		r.text = r.index.appendField(r.text, r.given)
	}
	r.text = append(append(r.text, r.suffix...), '}')
	r.given++
	if r.err == nil && r.tooLong {
		return Row{}, errTooLong
	}
	return Row{Value: r.text}, r.err
}

var errTooLong = fmt.Errorf("the row is longer as a JSON object than the value size limit of %d bytes", keys.MaxValueLen)

// NextExported returns the next record as it was given to the Writer, or io.EOF after the last. REQUIRES: r.Exported().
func (r *Reader) NextExported() (_ Row, err error) {
	defer catch(&err)
	if err := r.advance(); err != nil {
		return Row{}, err
	}
	e := r.export
	r.omitNulls = e.OmitNulls
	r.text = r.row(r.text[:0], e.fields)
	row := Row{Key: slices.Clone(r.take(e.key, e.key.first, 0).ByteArray()), Value: r.text}
	if v := r.take(e.value, e.value.first, 0); !v.IsNull() {
		row.Value, r.tooLong = v.ByteArray(), false
	}
	if e.expires != nil {
		if v := r.take(e.expires, e.expires.first, 0); !v.IsNull() {
			row.Expires = time.UnixMilli(v.Int64())
		}
	}
	switch {
	case r.err != nil:
		return Row{}, r.err
	case r.tooLong:
		return Row{}, errTooLong
	case len(row.Key) == 0: // another program has changed the file, and kept its metadata
		return Row{}, fmt.Errorf("column %q has no key", e.Key)
	}
	return row, nil
}

// advance moves to the next row, and to the next row group if necessary.
func (r *Reader) advance() error {
	for r.left == 0 && r.err == nil {
		for _, f := range r.fields {
			for column := f.first; column < f.end; column++ {
				if _, ok := r.peek(f, column); ok {
					r.fail(f, errors.New("it has more values than the row group has rows"))
				}
			}
		}
		if r.err == nil && r.group == len(r.footer.RowGroups) {
			return io.EOF
		}
		if r.err == nil {
			r.err = r.beginGroup()
		}
	}
	r.left--
	return r.err
}

func (r *Reader) beginGroup() error {
	g := r.footer.RowGroups[r.group]
	r.group++
	if r.left = g.NumRows; r.left == 0 {
		return nil
	}
	for i, leaf := range r.leaves {
		m := &g.Columns[i].Chunk
		delta, err := checkPages(r.in, m)
		if errors.Is(err, errLargePage) {
			return fmt.Errorf("column %q: %w", strings.Join(leaf.Path(), "."), err)
		}
		if err != nil {
			return corrupt("row group %d, column %q: %w", r.group, strings.Join(leaf.Path(), "."), err)
		}
		c, decoders := &r.columns[i], r.file
		if c.wide = delta && leaf.Type().Kind() == parquet.Int32; c.wide {
			if r.wide == nil {
				if r.wide, err = decodersOf(widen(r.footer.Schema)); err != nil {
					return corrupt("%w", err)
				}
			}
			decoders = r.wide
		}
		c.source = &plainPages{file: r.in, column: leaf, codec: m.Codec, at: m.begin(), end: m.begin() + m.TotalCompressedSize}
		c.pages = decoders.RowGroups()[0].ColumnChunks()[i].(*parquet.FileColumnChunk).PagesFrom(c.source)
	}
	return nil
}

// Close releases the buffers of the reader. It does not close the file.
func (r *Reader) Close() {
	for i := range r.columns {
		r.columns[i].close()
	}
}
