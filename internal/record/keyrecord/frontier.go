package keyrecord

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// The versions of the encoding of a Frontier. The second is used only for one with a timestamp, and the third only for one
// with a backlog.
const (
	frontierFormat = 1
	timedFormat    = 2
	backlogFormat  = 3
)

// Frontier is the data of a piece of a Progress record: how far a job has come in the piece's span, and what it has
// done there.
type Frontier struct {
	// Next is the first global key that the job has not visited. It is nil if the job has visited the whole span.
	Next    []byte
	Visited uint64 // keys
	Changed uint64 // keys that were written or deleted
	Failed  uint64 // keys that were skipped because the function failed
	// Done is set for a job that reads changes: it has handled them up to this timestamp. Its keys are then the records that
	// existed at Done, and its counts are of changes.
	Done hlc.Timestamp
	Late uint64 // puts that came too late for their windows
	// Backlog: the job was restored, and has to handle its Backlog records in the span before the changes above Done. Next is
	// then the key from which there may be such records.
	Backlog bool
}

// Encode returns the data of a piece.
func (f *Frontier) Encode() []byte {
	out := append(make([]byte, 0, 16+len(f.Next)), frontierFormat)
	if f.Done != 0 {
		out[0] = timedFormat
		if f.Backlog {
			out[0] = backlogFormat
		}
		out = binary.AppendUvarint(binary.BigEndian.AppendUint64(out, uint64(f.Done)), f.Late)
	}
	done := byte(0)
	if f.Next == nil {
		done = 1
	}
	out = wire.AppendBytes(append(out, done), f.Next)
	out = binary.AppendUvarint(out, f.Visited)
	out = binary.AppendUvarint(out, f.Changed)
	return binary.AppendUvarint(out, f.Failed)
}

// DecodeFrontier decodes the data of a piece. Next points into data.
func DecodeFrontier(data []byte) (Frontier, error) {
	d := wire.NewReader(data, errShort)
	var f Frontier
	if len(data) > 0 && (data[0] == timedFormat || data[0] == backlogFormat) {
		f.Backlog = d.Byte() == backlogFormat
		if f.Done, f.Late = hlc.Timestamp(d.Uint64()), d.Uvarint(); f.Done == 0 {
			d.Fail()
		}
	} else {
		readFormat(&d, "frontier of a job", frontierFormat)
	}
	done := d.Byte()
	f.Next = d.Bytes()
	if done == 1 && len(f.Next) == 0 {
		f.Next = nil
	} else if done != 0 {
		d.Fail()
	}
	f.Visited = d.Uvarint()
	f.Changed = d.Uvarint()
	f.Failed = d.Uvarint()
	return f, end(&d, "frontier of a job")
}

// cutFrontier divides a piece's data at a key. The counts stay with the left part, so that the sum of all pieces remains
// right (rule J3).
func cutFrontier(data, at []byte) (left, right []byte, err error) {
	f, err := DecodeFrontier(data)
	if err != nil {
		return nil, nil, err
	}
	l, r := f, Frontier{Next: f.Next, Done: f.Done, Backlog: f.Backlog}
	if f.Next == nil || bytes.Compare(f.Next, at) >= 0 {
		l.Next = nil
	} else {
		r.Next = at
	}
	return l.Encode(), r.Encode(), nil
}

// Cut divides a record that crosses the key at which its range is split. Both parts have the record's revision
// (rule R7).
func (r *Record) Cut(at []byte) (left, right *Record, err error) {
	divide := func(data, _ []byte) (left, right []byte, err error) { return data, data, nil }
	if r.Kind == Progress {
		divide = cutFrontier
	}
	l, o := *r, *r
	l.Pieces, o.Pieces = nil, nil
	for _, p := range r.Pieces {
		switch {
		case !reaches(p.Span, at):
			l.Pieces = append(l.Pieces, p)
		case bytes.Compare(p.Span.Start, at) >= 0:
			o.Pieces = append(o.Pieces, p)
		default:
			a, b, err := divide(p.Data, at)
			if err != nil {
				return nil, nil, err
			}
			l.Pieces = append(l.Pieces, Piece{Span: keys.Span{Start: p.Span.Start, End: at}, Data: a})
			o.Pieces = append(o.Pieces, Piece{Span: keys.Span{Start: at, End: p.Span.End}, Data: b})
		}
	}
	o.Key = bytes.Clone(o.Pieces[0].Span.Start)
	return &l, &o, nil
}

// Crosses reports whether the record has pieces on both sides of a key.
func (r *Record) Crosses(at []byte) bool {
	return bytes.Compare(r.Key, at) < 0 && slices.ContainsFunc(r.Pieces, func(p Piece) bool { return reaches(p.Span, at) })
}

// reaches reports whether a span has keys at or above a key.
func reaches(s keys.Span, at []byte) bool { return s.End == nil || bytes.Compare(s.End, at) > 0 }
