package parquetfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/locuskv/locus/cmd/locus/internal/output"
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

// openFile reads and checks the footer of a file.
func openFile(in *io.SectionReader) (_ *parquet.File, err error) {
	defer catch(&err)
	if err := checkFooter(in); err != nil {
		return nil, err
	}
	f, err := parquet.OpenFile(in, in.Size(), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, corrupt("%w", err)
	}
	return f, checkGroups(f.Metadata())
}

// checkFooter checks that the file has a complete footer. The library allocates each list of the footer with the length
// that the file claims, so a damaged length would exhaust the memory. Skipping all fields first allocates nothing, and
// fails if a list is shorter than it claims to be.
func checkFooter(in *io.SectionReader) error {
	head := make([]byte, min(in.Size(), int64(len(magic))))
	if len(head) == 0 {
		return errors.New("the Parquet file is truncated: it has no bytes")
	}
	if _, err := in.ReadAt(head, 0); err != nil {
		return err
	}
	if string(head) == encryptedMagic {
		return errEncrypted
	}
	if string(head) != magic[:len(head)] {
		return fmt.Errorf("the file is not a Parquet file: it begins with %q instead of %q", head, magic)
	}
	var trailer [trailerSize]byte
	room := in.Size() - int64(len(magic)) - trailerSize
	if room >= 0 {
		if _, err := in.ReadAt(trailer[:], in.Size()-trailerSize); err != nil {
			return err
		}
	}
	if string(trailer[4:]) != magic {
		return fmt.Errorf("the Parquet file is truncated, or still being written: it ends after %s without a footer", output.Quantity(in.Size(), "byte"))
	}
	size := int64(binary.LittleEndian.Uint32(trailer[:]))
	if size > room {
		return corrupt("its footer of %d bytes is longer than the file", size)
	}
	if size > maxFooter {
		return fmt.Errorf("the footer of the Parquet file has %d bytes, but the limit is %d: write it with larger row groups", size, maxFooter)
	}
	footer := make([]byte, size)
	if _, err := in.ReadAt(footer, in.Size()-trailerSize-size); err != nil {
		return err
	}
	var only struct {
		Encryption thrift.Null[struct{}] `thrift:"8,optional"`
	}
	if _, err := decode(footer, &only); err != nil {
		return corrupt("its footer can't be decoded: %w", err)
	}
	if only.Encryption.Valid {
		return errEncrypted
	}
	return nil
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

// checkGroups checks that the row groups have all rows of the file, in a form that the library reads.
func checkGroups(m *format.FileMetaData) error {
	rows := int64(0)
	for _, g := range m.RowGroups {
		if g.NumRows < 0 {
			return corrupt("a row group has %d rows", g.NumRows)
		}
		rows += g.NumRows
		for i := range g.Columns {
			c := &g.Columns[i]
			switch codec := c.MetaData.Codec; {
			case c.FilePath != "":
				return fmt.Errorf("the Parquet file only describes data in other files, such as %q: import those", c.FilePath)
			case parquet.LookupCompressionCodec(codec).String() == "UNSUPPORTED":
				return fmt.Errorf("the Parquet file is compressed with %s, which is not supported: write it with Snappy, gzip, zstd, Brotli or LZ4_RAW", codec)
			case codec != m.RowGroups[0].Columns[i].MetaData.Codec: // the library uses the codec of the first group for all
				return errors.New("the row groups of the Parquet file are compressed in different ways, which is not supported: write it with one codec")
			}
		}
	}
	if rows < m.NumRows {
		return corrupt("its row groups have %d of its %d rows", rows, m.NumRows)
	}
	return nil
}
