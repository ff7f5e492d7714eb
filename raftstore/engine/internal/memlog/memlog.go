// Package memlog tells a damaged memtable log (*.mem) from one that a crash has torn.
//
// Badger replays a log up to its first invalid record and cuts it there, without an error. That is right for records
// that were never synced, and loses data otherwise. So after each sync the engine stores a Mark for each log, which
// says how far it is durable. Before Badger opens the logs again, Scan finds out how far each would be replayed.
//
//	log:     id of the encryption key, u64 0 | 12 random bytes | record ...
//	record:  flags, u8 | u8 | key length, value length, expiry: uvarints | key with version | value | CRC-32C, u32
package memlog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"github.com/dgraph-io/badger/v4/y"
)

// Nonce is the random part of a log's header. It identifies the log, whose number Badger reuses after a clean close.
type Nonce [12]byte

// The flags of a record. Badger replays a record that is not part of a transaction on its own.
const (
	Tombstone     = 1 << 0
	InTransaction = 1 << 6
	// EndsTransaction commits the records before it. The record's key is EndKey, and its value the version in decimal.
	EndsTransaction = 1 << 7
)

// EndKey is the key of the record that ends a transaction.
const EndKey = "!badger!txn"

const (
	nonceOffset = 8
	headerBytes = nonceOffset + len(Nonce{})
	// maxRecordBytes is more than a record can have: keys are below 64 KiB, and values in a log below 1 MiB.
	maxRecordBytes = 2 << 20
	maxRecordHead  = 2 + 3*binary.MaxVarintLen64
	versionBytes   = 8
)

// Contents describes the part of a log that Badger would replay.
type Contents struct {
	Nonce Nonce
	Seq   uint64 // highest version of a complete transaction; 0 if there is none
	End   int64  // offset behind that transaction
}

// ReadNonce returns a log's nonce, or zeros if the file is too short to have one.
func ReadNonce(f io.ReaderAt) (n Nonce, err error) {
	if _, err = f.ReadAt(n[:], nonceOffset); errors.Is(err, io.EOF) {
		return Nonce{}, nil
	}
	return n, err
}

// Scan reads a log up to its first invalid record.
func Scan(path string) (c Contents, err error) {
	f, err := os.Open(path)
	if err != nil {
		return c, err
	}
	defer func() { _ = f.Close() }() // read only
	if c.Nonce, err = ReadNonce(f); err != nil {
		return c, err
	}
	if c.End, err = f.Seek(int64(headerBytes), io.SeekStart); err != nil {
		return c, err
	}
	r := bufio.NewReaderSize(f, maxRecordBytes)
	for offset := c.End; ; {
		record, key, err := nextRecord(r)
		if errors.Is(err, io.EOF) {
			return c, nil
		}
		if err != nil {
			return c, err
		}
		offset += int64(len(record))
		if record[0]&EndsTransaction != 0 {
			c.Seq, c.End = max(c.Seq, y.ParseTs(key)), offset
		}
	}
}

// nextRecord returns a record and its key, which are valid until the next call, or io.EOF if the record is invalid.
func nextRecord(r *bufio.Reader) (record, key []byte, err error) {
	head, err := r.Peek(maxRecordHead)
	if err != nil && (len(head) < 2 || !errors.Is(err, io.EOF)) {
		return nil, nil, err
	}
	var fields [3]int // the engine sets no expiry, so all of them are small
	at := 2
	for i := range fields {
		v, n := binary.Uvarint(head[at:])
		if n <= 0 || v > maxRecordBytes {
			return nil, nil, io.EOF
		}
		fields[i], at = int(v), at+n
	}
	keyLen, end := fields[0], at+fields[0]+fields[1]
	if keyLen <= versionBytes || end+crc32.Size > maxRecordBytes {
		return nil, nil, io.EOF
	}
	if record, err = r.Peek(end + crc32.Size); err != nil {
		return nil, nil, err
	}
	if crc32.Checksum(record[:end], y.CastagnoliCrcTable) != binary.BigEndian.Uint32(record[end:]) {
		return nil, nil, io.EOF
	}
	_, err = r.Discard(len(record))
	return record, record[at : at+keyLen], err
}
