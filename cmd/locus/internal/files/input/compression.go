package input

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	// maxWindow bounds the memory that a zstd file may require. It is the limit of the zstd program without flags.
	maxWindow = 128 << 20
	// A compressed file may hold freeText bytes of text without further checks. Beyond that, the text must not exceed
	// maxRatio times the file's size. Logs reach a ratio of 100. gzip's limit is 1032, which only a file made for the
	// purpose reaches.
	freeText = 1 << 30
	maxRatio = 500
)

// compression is a compression format.
type compression struct {
	name string
	// is says whether a file begins like this format.
	is   func(head []byte) bool
	open func(*bufio.Reader) (r io.Reader, closed func(), err error)
}

var compressions = []compression{
	{"gzip", begins("\x1f\x8b"), func(in *bufio.Reader) (io.Reader, func(), error) {
		r, err := gzip.NewReader(in)
		return r, func() {}, err
	}},
	{"zstd", begins("\x28\xb5\x2f\xfd"), func(in *bufio.Reader) (io.Reader, func(), error) {
		r, err := zstd.NewReader(in, zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, nil, err
		}
		return r, r.Close, nil
	}},
	{"bzip2", func(head []byte) bool {
		return len(head) >= 10 && string(head[:3]) == "BZh" && (string(head[4:10]) == "1AY&SY" || string(head[4:10]) == "\x17\x72\x45\x38\x50\x90")
	}, func(in *bufio.Reader) (io.Reader, func(), error) {
		return bzip2.NewReader(in), func() {}, nil
	}},
}

func begins(magic string) func([]byte) bool {
	return func(head []byte) bool { return bytes.HasPrefix(head, []byte(magic)) }
}

func findCompression(head []byte) *compression {
	for i := range compressions {
		if compressions[i].is(head) {
			return &compressions[i]
		}
	}
	return nil
}

// counter counts the bytes that are read through it.
type counter struct {
	in io.Reader
	n  int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	c.n += int64(n)
	return n, err
}

// decompressed is the text of a compressed file. Reading fails if the text is too large for the size of the file.
type decompressed struct {
	in   io.Reader
	name string
	raw  *counter
	n    int64
	free int64
}

func (u *decompressed) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	u.n += int64(n)
	if u.n > u.free && u.n/maxRatio > u.raw.n {
		return 0, fmt.Errorf("the text of the %s file is more than %d times as large as the file; if that is right, decompress it first", u.name, maxRatio)
	}
	return n, damage(u.name, err)
}

// damage explains an error of a decompressor.
func damage(name string, err error) error {
	switch {
	case err == nil || errors.Is(err, io.EOF):
		return err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the %s file is truncated: %w", name, err)
	}
	return fmt.Errorf("the %s file is corrupt: %w", name, err)
}
