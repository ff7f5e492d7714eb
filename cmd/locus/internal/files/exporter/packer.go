package exporter

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// packer compresses what is written to it.
type packer func(io.Writer) io.WriteCloser

// packerOf chooses the compression by the extension of a file's name. It is nil if there is none. Extensions of forms
// that an export does not have are refused, because programs and people would believe them.
func packerOf(name string) (packer, error) {
	var p packer
	plain := strings.TrimSuffix(name, filepath.Ext(name))
	switch strings.ToLower(filepath.Ext(name)) {
	case ".gz", ".gzip":
		p = func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }
	case ".zst", ".zstd":
		p = func(w io.Writer) io.WriteCloser {
			p, _ := zstd.NewWriter(w) // fails for wrong options only
			return p
		}
	default:
		plain = name
	}
	switch ext := strings.ToLower(filepath.Ext(plain)); ext {
	case ".bz2", ".xz", ".lz4", ".zip", ".7z", ".tar", ".tgz":
		return nil, fmt.Errorf("%s: an export can't be compressed as %s: name it .gz or .zst", name, ext)
	case ".parquet":
		if p != nil {
			return nil, fmt.Errorf("%s: a Parquet file is compressed already: name it %s", name, plain)
		}
	case ".csv", ".tsv", ".xlsx", ".xls", ".ods", ".avro", ".orc", ".arrow", ".feather", ".sqlite", ".sql", ".xml", ".yaml", ".yml":
		return nil, fmt.Errorf("%s: an export has lines of JSON, or is a .parquet file; for a table use locus scan --output csv, with the same keyspace and keys", name)
	}
	return p, nil
}
