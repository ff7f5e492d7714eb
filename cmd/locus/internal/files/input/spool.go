package input

import (
	"fmt"
	"io"
	"os"
)

// spoolMemory is how much of a stream is kept in memory. Beyond that, a temporary file is used.
const spoolMemory = 1 << 20

// spool keeps bytes in memory, or in an unlinked temporary file, which disappears with the process.
type spool struct {
	size   int64
	memory []byte
	file   *os.File
}

// Write appends p.
func (s *spool) Write(p []byte) error {
	if s.file == nil && len(s.memory)+len(p) > spoolMemory {
		if err := s.move(); err != nil {
			return spoolError(err)
		}
	}
	if s.file == nil {
		s.memory = append(s.memory, p...)
	} else if _, err := s.file.Write(p); err != nil {
		return spoolError(err)
	}
	s.size += int64(len(p))
	return nil
}

func spoolError(err error) error {
	return fmt.Errorf("keeping the input in a temporary file: %w; set TMPDIR to a writable directory with enough space, "+
		"or give the input as a file", err)
}

// move moves the contents from memory to a file.
func (s *spool) move() error {
	f, err := os.CreateTemp("", "locus-input-*")
	if err != nil {
		return err
	}
	s.file = f
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	_, err = f.Write(s.memory)
	s.memory = nil
	return err
}

// ReadAt reads what was written. It returns at least one byte if off is before the end.
func (s *spool) ReadAt(p []byte, off int64) (int, error) {
	p = p[:min(int64(len(p)), s.size-off)]
	if s.file == nil {
		return copy(p, s.memory[off:]), nil
	}
	n, err := s.file.ReadAt(p, off)
	if n > 0 || err == io.EOF {
		err = nil
	}
	return n, err
}

func (s *spool) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
