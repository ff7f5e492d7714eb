package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// datasync flushes the file's bytes and, if it has changed, its size, but not its times. NB: EINTR is retried because
// nothing was written yet; any other error is final.
func datasync(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// reserve allocates blocks up to size, and extends the file to that size.
func reserve(f *os.File, size int64) error { return fallocate(f, 0, size) }

// Allocate allocates a file's blocks up to size and leaves its length as it is. The blocks are then there when the file
// is extended, or written through a mapping.
func Allocate(f *os.File, size int64) error { return fallocate(f, unix.FALLOC_FL_KEEP_SIZE, size) }

// fallocate does nothing if the file system does not support it. Writes then allocate the blocks.
func fallocate(f *os.File, mode uint32, size int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), mode, 0, size)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return nil
		}
		return err
	}
}
