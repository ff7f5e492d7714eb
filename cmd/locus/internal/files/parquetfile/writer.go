package parquetfile

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

const (
	// A row group is held in memory until it is complete. It ends at groupRows rows, or at about groupBytes bytes before
	// compression.
	groupRows  = 1 << 17
	groupBytes = 64 << 20
	// pageBytes is the memory for the current pages of all columns together.
	pageBytes = 16 << 20
)

// Writer writes records as the rows of a file, with a column for each field of their values. The types of the columns
// depend on all records, so it keeps them in a temporary file until Finish.
type Writer struct {
	spool   *spool
	survey  survey
	records int64
	// binaryKeys and binaryValues say that a key or a value is not UTF-8, and expiring that a record expires.
	binaryKeys, binaryValues, expiring bool
}

// NewWriter returns a writer whose temporary file is in a directory, or in the default one if dir is empty. The caller
// must close it.
func NewWriter(dir string) (*Writer, error) {
	s, err := newSpool(dir)
	if err != nil {
		return nil, err
	}
	return &Writer{spool: s}, nil
}

// Add adds a record.
func (w *Writer) Add(r Row) error {
	w.records++
	w.binaryKeys = w.binaryKeys || !utf8.Valid(r.Key)
	w.binaryValues = w.binaryValues || !utf8.Valid(r.Value)
	w.expiring = w.expiring || !r.Expires.IsZero()
	if object, ok := objectOf(r.Value); ok {
		w.survey.add(object)
	}
	return w.spool.add(r)
}

// objectOf parses a value that is a JSON object. For any other value it returns an object without fields, and false.
func objectOf(value []byte) (jsonValue, bool) {
	if bytes.HasPrefix(bytes.TrimLeft(value, " \t\r\n"), []byte("{")) && utf8.Valid(value) && json.Valid(value) {
		return gjson.ParseBytes(value), true
	}
	return gjson.Parse("{}"), false
}

// Note returns a line for the user if some fields get no columns, and otherwise "".
func (w *Writer) Note() string {
	if w.survey.leftOut == 0 {
		return ""
	}
	return fmt.Sprintf("some fields of %s have no column, because the limit is %d fields with names of 1 to %d bytes; the column %s has the whole values",
		output.Quantity(w.survey.leftOut, "record"), maxFields, maxName, w.free("_value"))
}

// Close removes the temporary file.
func (w *Writer) Close() { _ = w.spool.file.Close() } // its contents are not needed

// Finish writes the file with the records that were added. The timestamp is stored in its metadata. After an error the
// file has no footer, so no program reads it.
func (w *Writer) Finish(ctx context.Context, out io.Writer, timestamp string) error {
	options, err := w.options(timestamp)
	if err != nil {
		return err
	}
	check, err := readerOf(options)
	if err != nil {
		return err
	}
	if err := w.spool.rewind(); err != nil {
		return err
	}
	to := &destination{out}
	file := parquet.NewWriter(to, options...)
	s := &shredder{columns: make([][]parquet.Value, len(check.columns))}
	rows, size := make([]parquet.Row, 1), 0
	for range w.records {
		if err := ctx.Err(); err != nil {
			return err
		}
		r, err := w.spool.next()
		if err != nil {
			return err
		}
		if rows[0], err = w.appendRow(rows[0][:0], r, s, check); err != nil {
			return err
		}
		if _, err := file.WriteRows(rows); err != nil {
			return err
		}
		if size += len(r.Key) + len(r.Value) + len(rows[0]); size >= groupBytes {
			if err := file.Flush(); err != nil {
				return err
			}
			size = 0
		}
	}
	return closeWithoutBounds(file, to, w.survey.root.nonFiniteColumns(nil))
}

// options returns the schema and the other settings of the file.
func (w *Writer) options(timestamp string) ([]parquet.WriterOption, error) {
	e := export{Version: exportVersion, Timestamp: timestamp, Key: w.free("_key"), Value: w.free("_value")}
	root := new(group)
	root.add(e.Key, bytesNode(w.binaryKeys))
	w.survey.root.end = 1
	w.survey.root.addFieldsTo(root)
	root.add(e.Value, parquet.Optional(bytesNode(w.binaryValues)))
	if w.expiring {
		e.Expires = w.free("_expires")
		root.add(e.Expires, parquet.Optional(expiresNode))
	}
	e.OmitNulls = w.survey.root.sparse()
	described, err := json.Marshal(e)
	return []parquet.WriterOption{
		parquet.NewSchema("locus", root),
		parquet.KeyValueMetadata(exportEntry, string(described)),
		parquet.Compression(&parquet.Zstd),
		parquet.DefaultEncoding(&parquet.Plain), // every program reads it
		parquet.DataPageStatistics(false),
		parquet.MaxRowsPerRowGroup(groupRows),
		parquet.PageBufferSize(min(pageBytes/w.survey.root.end, parquet.DefaultPageBufferSize)),
	}, err
}

// free puts underscores before the name of a column until no field has that name.
func (w *Writer) free(name string) string {
	for w.survey.root.hasLike(name) {
		name = "_" + name
	}
	return name
}

func bytesNode(binary bool) parquet.Node {
	if binary {
		return parquet.Leaf(parquet.ByteArrayType)
	}
	return parquet.String()
}

// readerOf returns the reader of a file without rows. It assembles values exactly as the reader of the real file will.
func readerOf(options []parquet.WriterOption) (*Reader, error) {
	var empty bytes.Buffer
	if err := parquet.NewWriter(&empty, options...).Close(); err != nil {
		return nil, err
	}
	return Open(io.NewSectionReader(bytes.NewReader(empty.Bytes()), 0, int64(empty.Len())), Options{})
}

// appendRow appends the values of a record, ordered by column. They include the original value if check makes another
// text of the fields.
func (w *Writer) appendRow(row parquet.Row, r Row, s *shredder, check *Reader) (parquet.Row, error) {
	for i := range s.columns {
		clear(s.columns[i]) // they would keep long values in memory
		s.columns[i] = s.columns[i][:0]
	}
	object, _ := objectOf(r.Value)
	s.fields(&w.survey.root, object, levels{})
	for i := range s.columns {
		check.columns[i].values = s.columns[i]
	}
	e := check.export
	check.omitNulls = e.OmitNulls
	check.text = check.row(check.text[:0], e.fields)

	optional := func(f *field, v parquet.Value, present bool) {
		if present {
			s.put(f.first, v, levels{defined: 1})
		} else {
			s.put(f.first, parquet.NullValue(), levels{})
		}
	}
	s.put(e.key.first, parquet.ByteArrayValue(r.Key), levels{})
	optional(e.value, parquet.ByteArrayValue(r.Value), check.tooLong || !bytes.Equal(check.text, r.Value))
	if e.expires != nil {
		optional(e.expires, parquet.Int64Value(r.Expires.UnixMilli()), !r.Expires.IsZero())
	}
	for _, values := range s.columns {
		row = append(row, values...)
	}
	return row, check.err
}
