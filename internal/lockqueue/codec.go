package lockqueue

import (
	"encoding/binary"
	"errors"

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
		b = append(binary.AppendUvarint(b, uint64(len(e.Owner))), e.Owner...)
		b = binary.AppendUvarint(binary.AppendUvarint(b, e.Number), uint64(e.Expires))
		b = append(binary.AppendUvarint(b, uint64(len(e.Value))), e.Value...)
	}
	return b
}

// Decode is the inverse of Encode. An empty record is an empty queue.
func Decode(record []byte) (q Queue, err error) {
	if len(record) == 0 {
		return q, nil
	}
	d := decoder{record: record, text: string(record), at: 1, failed: record[0] != format}
	q.LastToken = d.number()
	q.Entries = make([]Entry, 0, len(record)/24+1)
	for !d.failed && d.at < len(record) {
		e := Entry{Ticket: Ticket{Owner: d.string(), Number: d.number()}, Expires: hlc.Timestamp(d.number())}
		if value := d.string(); value != "" {
			e.Value = []byte(value)
		}
		q.Entries = append(q.Entries, e)
	}
	if d.failed {
		return Queue{}, errMalformed
	}
	if len(q.Entries) > 0 {
		q.Entries[0].Token = q.LastToken
	}
	return q, nil
}

// decoder reads a record. Its strings share one copy of the record.
type decoder struct {
	record []byte
	text   string
	at     int
	failed bool
}

func (d *decoder) number() uint64 {
	u, n := binary.Uvarint(d.record[d.at:])
	if n <= 0 {
		d.failed = true
		return 0
	}
	d.at += n
	return u
}

func (d *decoder) string() string {
	n := d.number()
	if n > uint64(len(d.text)-d.at) {
		d.failed = true
		return ""
	}
	d.at += int(n)
	return d.text[d.at-int(n) : d.at]
}
