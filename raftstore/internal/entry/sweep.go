package entry

import (
	"encoding/binary"

	"github.com/locuskv/locus/internal/hlc"
)

// Sweep marks an entry whose data writes are all deletes of records that have expired at its timestamp.
type Sweep struct {
	Bytes uint64   // of the keys and values that it deletes
	Left  Expiries // of the range after the entry
}

// Expiries summarizes when the stored records of a range expire. It is part of the range's replicated state. The zero
// value is that of a range which was never scanned: any record may have expired.
type Expiries struct {
	// First is a lower bound for the expiries of all stored records; hlc.Max if none expires.
	First hlc.Timestamp
	// Quarter is when a quarter of the bytes that the last scan left will have expired; hlc.Max if never.
	Quarter hlc.Timestamp
	// Written is the size of the records with an expiry that were put since the last scan began.
	Written uint64
}

// Add accounts for a write. The zero value stays as it is, so the state of a range keeps the format that older programs
// read until its first sweep.
func (x *Expiries) Add(w *DataWrite) {
	if x.First != 0 && w.Expires != 0 && !w.Delete {
		x.First = min(x.First, w.Expires)
		x.Written += uint64(len(w.Key) + len(w.Value))
	}
}

// Join accounts for the records of an absorbed range. If either range was never scanned, neither was the result.
func (x *Expiries) Join(other Expiries) {
	if x.First == 0 || other.First == 0 {
		*x = Expiries{}
		return
	}
	x.First = min(x.First, other.First)
	x.Quarter = min(x.Quarter, other.Quarter)
	x.Written = x.Written + other.Written
}

// Append appends the encoding of x to dst.
func (x *Expiries) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(x.First))
	dst = binary.BigEndian.AppendUint64(dst, uint64(x.Quarter))
	return binary.AppendUvarint(dst, x.Written)
}

// Expiries decodes what Expiries.Append has written.
func (d *Decoder) Expiries() Expiries {
	return Expiries{First: hlc.Timestamp(d.Uint64()), Quarter: hlc.Timestamp(d.Uint64()), Written: d.Uvarint()}
}
