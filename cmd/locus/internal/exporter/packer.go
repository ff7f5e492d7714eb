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
	switch ext := strings.ToLower(filepath.Ext(name)); ext {
	case ".gz", ".gzip":
		return func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }, nil
	case ".zst", ".zstd":
		return func(w io.Writer) io.WriteCloser {
			p, _ := zstd.NewWriter(w) // fails for wrong options only
			return p
		}, nil
	case ".bz2", ".xz", ".lz4", ".zip", ".7z":
		return nil, fmt.Errorf("%s: an export is not compressed as %s: name it .gz or .zst", name, ext)
	case ".csv", ".tsv", ".xlsx", ".xls", ".ods", ".parquet", ".avro", ".orc", ".arrow", ".feather", ".sqlite", ".sql", ".xml", ".yaml":
		return nil, fmt.Errorf("%s: an export has lines of JSON; for a table use locus scan --output csv > %s.csv",
			name, strings.TrimSuffix(name, filepath.Ext(name)))
	}
	return nil, nil
}
