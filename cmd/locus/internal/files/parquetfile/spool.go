package parquetfile

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/s2"
)

// spool keeps records in a compressed temporary file. The file is unlinked, so it disappears with the process.
type spool struct {
	file *os.File
	out  *s2.Writer
	in   *bufio.Reader
	buf  []byte
}

// A record in a spool begins with the lengths of its key and its value, and its expiry in Unix milliseconds or 0.
const spoolHeader = 4 + 4 + 8

func newSpool(dir string) (*spool, error) {
	f, err := os.CreateTemp(dir, ".locus-export-*")
	if err != nil {
		return nil, fmt.Errorf("keeping the records in a temporary file: %w", err)
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &spool{file: f, out: s2.NewWriter(f, s2.WriterConcurrency(1))}, nil
}

func (s *spool) add(r Row) error {
	expires := int64(0)
	if !r.Expires.IsZero() {
		expires = r.Expires.UnixMilli()
	}
	b := binary.LittleEndian.AppendUint32(s.buf[:0], uint32(len(r.Key)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(r.Value)))
	b = binary.LittleEndian.AppendUint64(b, uint64(expires))
	s.buf = append(append(b, r.Key...), r.Value...)
	_, err := s.out.Write(s.buf)
	return s.explain(err)
}

// rewind ends the writing, and begins to read at the first record.
func (s *spool) rewind() error {
	err := s.out.Close()
	if err == nil {
		_, err = s.file.Seek(0, io.SeekStart)
	}
	s.in = bufio.NewReader(s2.NewReader(s.file))
	return s.explain(err)
}

// next returns the next record, which is valid until the next call. The caller knows how many there are.
func (s *spool) next() (r Row, err error) {
	var h [spoolHeader]byte
	if _, err := io.ReadFull(s.in, h[:]); err != nil {
		return r, s.explain(err)
	}
	key, value := int(binary.LittleEndian.Uint32(h[:])), int(binary.LittleEndian.Uint32(h[4:]))
	if expires := int64(binary.LittleEndian.Uint64(h[8:])); expires != 0 {
		r.Expires = time.UnixMilli(expires)
	}
	s.buf = append(s.buf[:0], make([]byte, key+value)...)
	_, err = io.ReadFull(s.in, s.buf)
	r.Key, r.Value = s.buf[:key], s.buf[key:]
	return r, s.explain(err)
}

// explain names the directory in an error instead of the file, which the user can't find.
func (s *spool) explain(err error) error {
	if err == nil {
		return nil
	}
	if failed := (*fs.PathError)(nil); errors.As(err, &failed) {
		err = failed.Err
	}
	return fmt.Errorf("keeping the records in a temporary file in %s: %w", filepath.Dir(s.file.Name()), err)
}
