package exporter

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/files/parquetfile"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// Format is how the records are written.
type Format int

// The formats.
const (
	JSONLines Format = iota
	Parquet
)

// FormatOf returns the format that the user has named, or else the one that the name of the file stands for.
func FormatOf(named, file string) (Format, error) {
	switch strings.ToLower(named) {
	case "":
		if parquetfile.Named(file) {
			return Parquet, nil
		}
		return JSONLines, nil
	case "parquet":
		return Parquet, nil
	case "json", "jsonl", "ndjson":
		if parquetfile.Named(file) {
			return 0, fmt.Errorf("%s would have lines of JSON: give it another name, or leave out --format", file)
		}
		return JSONLines, nil
	}
	return 0, fmt.Errorf("format %q is neither \"json\" nor \"parquet\"", named)
}

// encoder writes records to a file in one format.
type encoder interface {
	add(client.Item) error
	// finish writes what follows the last record, and adds its notes to the result.
	finish(context.Context, *Result) error
	close()
}

func (format Format) encoder(f *File) (encoder, error) {
	if format == JSONLines {
		return &lineEncoder{file: f}, nil
	}
	dir := "" // the default directory may be small, or in memory
	if f.name != "" {
		dir = filepath.Dir(f.name)
	}
	w, err := parquetfile.NewWriter(dir)
	return parquetEncoder{f, w}, err
}

type lineEncoder struct {
	file *File
	line []byte
}

func (e *lineEncoder) add(item client.Item) error {
	e.line = recordtext.Append(e.line[:0], item.Key, item.Value, hlc.Timestamp(item.Timestamp), hlc.Timestamp(item.Expires))
	_, err := e.file.Write(e.line)
	return err
}

func (*lineEncoder) finish(context.Context, *Result) error { return nil }
func (*lineEncoder) close()                                {}

type parquetEncoder struct {
	file   *File
	writer *parquetfile.Writer
}

func (e parquetEncoder) add(item client.Item) error {
	row := parquetfile.Row{Key: item.Key, Value: item.Value}
	if item.Expires != 0 {
		row.Expires = recordtext.Expiry(hlc.Timestamp(item.Expires))
	}
	return e.writer.Add(row)
}

func (e parquetEncoder) finish(ctx context.Context, r *Result) error {
	r.Note = e.writer.Note()
	return e.writer.Finish(ctx, e.file, r.Timestamp.String())
}

func (e parquetEncoder) close() { e.writer.Close() }
