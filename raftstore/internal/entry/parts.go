package entry

import (
	"encoding/binary"
	"iter"

	"github.com/locuskv/locus/internal/hlc"
)

// Cut ends a part of an entry (rule A5). It has the lengths of the entry's lists of writes at that point.
type Cut struct{ Local, Data, Records int }

// End returns the cut after the writes that the entry has so far.
func (e *Batch) End() Cut { return Cut{len(e.Local), len(e.Data), len(e.Records)} }

// First returns the timestamp of the entry's first part. The parts have consecutive timestamps, up to TS.
func (e *Batch) First() hlc.Timestamp { return e.TS - hlc.Timestamp(len(e.Cuts)) }

// Parts yields the parts of the entry in order, each with the number of parts that follow it. A part is a Batch without
// cuts, and has each key at most once. Only the last part closes a timestamp and counts replaced bytes.
func (e *Batch) Parts() iter.Seq2[int, Batch] {
	return func(yield func(int, Batch) bool) {
		var from Cut
		for i := range len(e.Cuts) + 1 {
			part, to := *e, e.End()
			if i < len(e.Cuts) {
				to = e.Cuts[i]
				part.Closed, part.Replaced = 0, 0
			}
			part.Cuts = nil
			part.TS = e.First() + hlc.Timestamp(i)
			part.Local = e.Local[from.Local:to.Local]
			part.Data = e.Data[from.Data:to.Data]
			part.Records = e.Records[from.Records:to.Records]
			if !yield(len(e.Cuts)-i, part) {
				return
			}
			from = to
		}
	}
}

func appendCuts(dst []byte, cuts []Cut) []byte {
	for _, c := range cuts {
		for _, n := range []int{c.Local, c.Data, c.Records} {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	return dst
}

// cuts decodes the rest of the input as the cuts of an entry whose writes end at end.
func (d *Decoder) cuts(end Cut) (cuts []Cut) {
	between := func(least, most int) int {
		n := d.Uvarint()
		if n < uint64(least) || n > uint64(most) {
			d.Fail()
		}
		return int(n)
	}
	for c := (Cut{}); d.Len() > 0 && !d.Failed(); {
		c = Cut{between(c.Local, end.Local), between(c.Data, end.Data), between(c.Records, end.Records)}
		cuts = append(cuts, c)
	}
	return cuts
}
