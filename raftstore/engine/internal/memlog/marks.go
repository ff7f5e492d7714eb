package memlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"

	"github.com/dgraph-io/badger/v4/y"
)

// Mark says that a log was synced with all of its transactions up to a sequence. It stays true for as long as that log
// exists, whichever program opens the directory in between.
type Mark struct {
	Log   uint32
	Nonce Nonce
	Seq   uint64
}

// Lost reports whether the log with the mark's number lacks transactions that were synced. A log with another nonce is
// a later one with the same number. A nonce of zeros is a header that was wiped.
func (m Mark) Lost(c Contents) bool {
	return c.Seq < m.Seq && (c.Nonce == m.Nonce || c.Nonce == Nonce{})
}

// maxMarks is how many marks fit into a disk sector. It is more than the number of memtables that can be unflushed.
const maxMarks = 21

// sector is the content of a file of marks, which its CRC-32C follows: 512 bytes in all, big endian.
type sector struct {
	Count uint32
	Marks [maxMarks]Mark
}

// WriteMarks stores the last maxMarks marks durably. It overwrites one sector in place, so it needs no free disk space
// once the file exists. The caller syncs the directory.
func WriteMarks(path string, marks []Mark) error {
	var s sector
	s.Count = uint32(copy(s.Marks[:], marks[max(0, len(marks)-maxMarks):]))
	b, err := binary.Append(nil, binary.BigEndian, &s)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	if _, err = f.Write(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, y.CastagnoliCrcTable))); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// ReadMarks returns the stored marks. valid is false if the file is missing or torn, which says nothing about the logs.
func ReadMarks(path string) (marks []Mark, valid bool, err error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, false, err
	}
	var s sector
	n := binary.Size(&s)
	if len(b) < n+crc32.Size || crc32.Checksum(b[:n], y.CastagnoliCrcTable) != binary.BigEndian.Uint32(b[n:]) {
		return nil, false, nil
	}
	_, err = binary.Decode(b, binary.BigEndian, &s)
	return s.Marks[:min(s.Count, maxMarks)], true, err
}
