package parquetfile

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

const (
	// A file begins with magic, and ends with its footer, the length of the footer in four bytes, and magic.
	magic          = "PAR1"
	encryptedMagic = "PARE"
	trailerSize    = 8
	// maxFooter bounds the footer, which is held in memory.
	maxFooter = 256 << 20
)

var errEncrypted = errors.New("the Parquet file is encrypted: write it again without encryption")

// corrupt returns the error about a file that contradicts the format or itself.
func corrupt(format string, args ...any) error {
	return fmt.Errorf("the Parquet file is corrupt: "+format, args...)
}

// catch turns a panic into an error when it is deferred. The library panics on some kinds of damage.
func catch(err *error) {
	if p := recover(); p != nil {
		*err = corrupt("decoding failed: %v", p)
	}
}

// footer has those fields of FileMetaData, in the specification, that a Reader needs. The type of the library refuses
// valid files, because it requires a value in each entry of the metadata.
type footer struct {
	Schema    []format.SchemaElement `thrift:"2,required"`
	NumRows   int64                  `thrift:"3,required"`
	RowGroups []rowGroup             `thrift:"4,required"`
	Entries   []struct {
		Key   string `thrift:"1,required"`
		Value string `thrift:"2,optional"`
	} `thrift:"5,optional"`
}

type rowGroup struct {
	Columns []struct {
		FilePath string `thrift:"1,optional"`
		Chunk    chunk  `thrift:"3,optional"`
	} `thrift:"1,required"`
	NumRows int64 `thrift:"3,required"`
}

// chunk describes the pages of one column in one row group.
type chunk struct {
	Codec                format.CompressionCodec `thrift:"4,required"`
	NumValues            int64                   `thrift:"5,required"`
	TotalCompressedSize  int64                   `thrift:"7,required"`
	DataPageOffset       int64                   `thrift:"9,required"`
	DictionaryPageOffset int64                   `thrift:"11,optional"`
}

// begin returns the offset of the first page.
func (c *chunk) begin() int64 { return cmp.Or(c.DictionaryPageOffset, c.DataPageOffset) }

// entry returns a value of the metadata, or "".
func (f *footer) entry(key string) string {
	for _, e := range f.Entries {
		if e.Key == key {
			return e.Value
		}
	}
	return ""
}

// readFooter reads and decodes the footer of a file.
func readFooter(in *io.SectionReader) (*footer, error) {
	b, err := footerBytes(in)
	if err != nil {
		return nil, err
	}
	// The library allocates each list with the length that the file claims, so a damaged length would exhaust the memory.
	// Skipping all fields first allocates nothing, and fails if a list is shorter than it claims to be.
	var only struct {
		Encryption thrift.Null[struct{}] `thrift:"8,optional"`
	}
	if _, err := decode(b, &only); err != nil {
		return nil, corrupt("its footer can't be decoded: %w", err)
	}
	if only.Encryption.Valid {
		return nil, errEncrypted
	}
	f := new(footer)
	if n, err := decode(b, f); err != nil {
		return nil, corrupt("its footer can't be decoded: %w", err)
	} else if n < len(b) {
		return nil, corrupt("its footer ends %d bytes early", len(b)-n)
	}
	return f, nil
}

// footerBytes checks that the file is complete, and returns its footer.
func footerBytes(in *io.SectionReader) ([]byte, error) {
	head := make([]byte, min(in.Size(), int64(len(magic))))
	if len(head) == 0 {
		return nil, errors.New("the Parquet file is truncated: it has no bytes")
	}
	if _, err := in.ReadAt(head, 0); err != nil {
		return nil, err
	}
	if string(head) == encryptedMagic {
		return nil, errEncrypted
	}
	if string(head) != magic[:len(head)] {
		return nil, fmt.Errorf("the file is not a Parquet file: it begins with %q instead of %q", head, magic)
	}
	var trailer [trailerSize]byte
	room := in.Size() - int64(len(magic)) - trailerSize
	if room >= 0 {
		if _, err := in.ReadAt(trailer[:], in.Size()-trailerSize); err != nil {
			return nil, err
		}
	}
	if string(trailer[4:]) != magic {
		return nil, fmt.Errorf("the Parquet file is truncated, or still being written: it ends after %s without a footer", output.Quantity(in.Size(), "byte"))
	}
	size := int64(binary.LittleEndian.Uint32(trailer[:]))
	if size > room {
		return nil, corrupt("its footer of %d bytes is longer than the file", size)
	}
	if size > maxFooter {
		return nil, fmt.Errorf("the footer of the Parquet file has %d bytes, but the limit is %d: write it with larger row groups", size, maxFooter)
	}
	b := make([]byte, size)
	_, err := in.ReadAt(b, in.Size()-trailerSize-size)
	return b, err
}

// decode decodes the Thrift structure at the beginning of b, and returns its length.
func decode(b []byte, v any) (int, error) {
	in := new(thrift.CompactProtocol).NewReaderFromBytes(b)
	err := thrift.NewDecoder(in).Decode(v)
	if errors.Is(err, io.EOF) { // callers take io.EOF for the end of the rows
		err = io.ErrUnexpectedEOF
	}
	return in.BytesRead(), err
}

// checkGroups checks that the row groups have all rows and columns of the file, in a form that a Reader supports.
func checkGroups(m *footer, columns int) error {
	rows := int64(0)
	for _, g := range m.RowGroups {
		if g.NumRows < 0 {
			return corrupt("a row group has %d rows", g.NumRows)
		}
		rows += g.NumRows
		if len(g.Columns) != columns {
			return corrupt("a row group has %d of its %d columns", len(g.Columns), columns)
		}
		for _, c := range g.Columns {
			switch {
			case c.FilePath != "":
				return fmt.Errorf("the Parquet file only describes data in other files, such as %q: import those", c.FilePath)
			case !supported(c.Chunk.Codec):
				return fmt.Errorf("the Parquet file is compressed with %s, which is not supported: write it with Snappy, gzip, zstd, Brotli or LZ4", c.Chunk.Codec)
			}
		}
	}
	if rows < m.NumRows {
		return corrupt("its row groups have %d of its %d rows", rows, m.NumRows)
	}
	return nil
}
