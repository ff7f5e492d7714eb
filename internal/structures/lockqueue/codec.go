package lockqueue

import (
	"encoding/binary"
	"errors"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/hlc"
)

// format is the first byte of a stored Queue. The encoding is binary because every request decodes and encodes all
// entries; docs/internals/format.md specifies it.
const format = 1

var errMalformed = errors.New("the record is not the queue of a lock")

// Encode returns the stored form of the queue.
func (q *Queue) Encode() []byte {
	const usualEntryBytes = 32
	b := append(make([]byte, 0, usualEntryBytes*(len(q.Entries)+1)), format)
	b = binary.AppendUvarint(b, q.LastToken)
	for i := range q.Entries {
		e := &q.Entries[i]
		b = wire.AppendBytes(b, e.Owner)
		b = binary.AppendUvarint(binary.AppendUvarint(b, e.Number), uint64(e.Expires))
		b = wire.AppendBytes(b, e.Value)
	}
	return b
}

// Decode is the inverse of Encode. An empty record is an empty queue.
func Decode(record []byte) (q Queue, err error) {
	if len(record) == 0 {
		return q, nil
	}
	r := wire.NewReader(record, errMalformed)
	if r.Byte() != format {
		r.Fail()
	}
	q.LastToken = r.Uvarint()
	q.Entries = make([]Entry, 0, len(record)/24+1)
	text := string(record) // the owners share one copy of the record
	for r.Len() > 0 {
		n := len(r.Bytes())
		owner := text[r.Offset()-n : r.Offset()]
		e := Entry{Ticket: Ticket{Owner: owner, Number: r.Uvarint()}, Expires: hlc.Timestamp(r.Uvarint())}
		e.Value = append(e.Value, r.Bytes()...)
		q.Entries = append(q.Entries, e)
	}
	if r.Failed() {
		return Queue{}, r.Err()
	}
	if len(q.Entries) > 0 {
		q.Entries[0].Token = q.LastToken
	}
	return q, nil
}
