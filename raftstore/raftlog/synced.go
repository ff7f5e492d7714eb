package raftlog

import (
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/locuskv/locus/internal/base/vfs"
)

const (
	syncedName = "SYNCED"
	syncedSize = 20 // segment, u64 | offset, u64 | CRC-32C of both, u32; little endian
)

// syncedFile records how far the log is durable, in a place that damage to the end of the log does not erase (rule E6).
// It is written after every sync of the log, but is itself synced only by Close. After a power loss its position may
// therefore be old or missing, but never too high.
type syncedFile struct{ vfs.File }

// openSyncedFile opens or creates the file. The position is zero unless the file has a valid one.
func openSyncedFile(fsys vfs.FS, dir string) (syncedFile, position, error) {
	name := filepath.Join(dir, syncedName)
	file, err := fsys.OpenReadWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = fsys.Create(name)
	}
	if err != nil {
		return syncedFile{}, position{}, err
	}

	var b [syncedSize]byte
	if _, err := file.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return syncedFile{}, position{}, errors.Join(err, file.Close())
	}
	var p position
	if le.Uint32(b[16:]) == crc32.Checksum(b[:16], castagnoli) {
		p = position{segment: le.Uint64(b[:]), offset: int64(le.Uint64(b[8:]))}
	}
	return syncedFile{file}, p, nil
}

// record overwrites the position. REQUIRES: everything before p is durable.
func (f syncedFile) record(p position) error {
	var b [syncedSize]byte
	le.PutUint64(b[:], p.segment)
	le.PutUint64(b[8:], uint64(p.offset))
	le.PutUint32(b[16:], crc32.Checksum(b[:16], castagnoli))
	_, err := f.WriteAt(b[:], 0)
	return err
}
