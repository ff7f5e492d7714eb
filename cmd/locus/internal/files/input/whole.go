package input

import (
	"errors"
	"io"
)

// ErrParquet is the error of reading a Parquet file as text. File.Whole reads it.
var ErrParquet = errors.New(`the file is a Parquet file: "locus import" reads it without --format, or with --format parquet`)

// Whole returns the decompressed bytes of a file for random access, whether they are text or not. A stream or a
// compressed file is read to its end and kept in a temporary file. No other pass may follow.
func (f *File) Whole() (*io.SectionReader, error) {
	if f.copied == nil {
		_, _ = f.Head() // it finds the compression; an error of reading comes again below
		if r, ok := f.raw.(*regular); ok && len(f.form.compressions) == 0 {
			return io.NewSectionReader(r.in, r.begins, r.bytes), nil
		}
		copied := new(spool)
		if err := f.copyTo(copied); err != nil {
			return nil, errors.Join(err, copied.Close())
		}
		f.copied = copied
	}
	return io.NewSectionReader(f.copied, 0, f.copied.size), nil
}

func (f *File) copyTo(s *spool) error {
	in, err := f.raw.begin(last)
	if err != nil {
		return err
	}
	if f.o.WatchPreview != nil {
		in = f.o.WatchPreview(in)
	}
	chain := newChain(in)
	defer chain.Close()
	for _, p := range f.form.compressions {
		if err := chain.decompress(p); err != nil {
			return err
		}
	}
	for buf := make([]byte, readBuffer); ; {
		n, err := chain.in.Read(buf)
		if err := s.Write(buf[:n]); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
