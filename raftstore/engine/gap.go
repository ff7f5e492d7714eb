package engine

import (
	"bytes"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Gap is a span of engine keys without a live record, for readers at sequences from From on and at timestamps from
// Expired on: all of its records are deleted or have expired. Such records are called dead.
type Gap struct {
	Span    keys.Span
	From    ids.Seq       // the newest version in the span
	Expired hlc.Timestamp // the latest expiry in the span; 0: none
}

// Gaps is an index of known gaps. Walking over dead records costs as much as walking over live ones. So a reader that
// has walked over some dead records in a row asks whether it may skip the rest.
type Gaps interface {
	// Threshold is how many dead records in a row a reader walks over before it calls Find, and between further calls.
	Threshold() int
	// Find returns the gap that contains key, for a reader at seq that judges expiry at the timestamp at. The gap
	// reaches as far as is known in the reader's direction.
	Find(key []byte, seq ids.Seq, at hlc.Timestamp, reverse bool) (Gap, bool)
	// Missed reports a long run of dead records that includes key, and for which Find knew no gap. The caller may reuse
	// key.
	Missed(key []byte)
}

// missedFactor: a reader reports a run of dead records with Missed once it is missedFactor times Threshold long.
const missedFactor = 4

// deadRun counts the dead records that a reader walks over in a row, and skips known gaps.
type deadRun struct {
	gaps      Gaps // nil: no index, so nothing is skipped
	threshold int
	seq       ids.Seq
	at        hlc.Timestamp
	reverse   bool

	n        int    // dead records in a row
	first    []byte // key of the first of them
	reportAt int    // the value of n at which the run is reported next
}

func newDeadRun(gaps Gaps, o *IterOptions, at hlc.Timestamp) deadRun {
	d := deadRun{gaps: gaps, seq: o.Seq, at: at, reverse: o.Reverse}
	if gaps != nil {
		d.threshold = gaps.Threshold()
	}
	return d
}

// next moves the iterator past a dead record, and past the rest of the gap that contains it if that gap is known.
func (d *deadRun) next(it Iterator, key []byte) (g Gap, passed bool) {
	if d.gaps == nil {
		it.Next()
		return Gap{}, false
	}
	d.n++
	if d.n == 1 {
		d.first, d.reportAt = append(d.first[:0], key...), missedFactor*d.threshold
	}
	if d.n%d.threshold != 0 {
		it.Next()
		return Gap{}, false
	}
	if g, passed = d.gaps.Find(key, d.seq, d.at, d.reverse); passed {
		d.n = 0
		if d.reverse {
			it.Seek(g.Span.Start)
		} else {
			it.Seek(g.Span.End)
		}
		return g, true
	}
	if d.n == d.reportAt {
		// Gaps are searched forward from their first key, which a reverse reader has not reached yet.
		d.reportAt *= 2
		if !d.reverse {
			key = d.first
		}
		d.gaps.Missed(key)
	}
	it.Next()
	return Gap{}, false
}

// LiveIterator iterates over the records of a span that are not deleted, and skips known gaps.
type LiveIterator struct {
	Iterator
	run deadRun
}

// NewLiveIterator is NewIterator for a reader that judges expiry at a timestamp. gaps may be nil.
func NewLiveIterator(e Engine, o IterOptions, at hlc.Timestamp, gaps Gaps) *LiveIterator {
	o.Tombstones = true
	l := &LiveIterator{Iterator: e.NewIterator(o), run: newDeadRun(gaps, &o, at)}
	l.skipDeleted()
	return l
}

// Next moves to the next record that is not deleted.
func (l *LiveIterator) Next() {
	l.run.n = 0
	l.Iterator.Next()
	l.skipDeleted()
}

// NextExpired is Next after a record that the reader found to be expired.
func (l *LiveIterator) NextExpired() {
	l.run.next(l.Iterator, l.Key())
	l.skipDeleted()
}

// Seek implements Iterator.
func (l *LiveIterator) Seek(key []byte) {
	l.run.n = 0
	l.Iterator.Seek(key)
	l.skipDeleted()
}

func (l *LiveIterator) skipDeleted() {
	for l.Valid() && l.Deleted() {
		l.run.next(l.Iterator, l.Key())
	}
}

// FoundGap is the result of FindGap.
type FoundGap struct {
	Gap
	Dead int // number of dead records in it; 0: there is no gap
	// More: the visits were used up, and the gap may go on behind it. Ended: there is no live record between the gap's
	// start and the end of the searched span. If neither is set the gap ends at a live record.
	More, Ended bool
}

// FindGap looks for a gap at the beginning of a span, as of a sequence and a timestamp. visits bounds the dead records
// that it walks over.
func FindGap(e Engine, span keys.Span, seq ids.Seq, at hlc.Timestamp, visits int) (found FoundGap, err error) {
	it := e.NewIterator(IterOptions{Span: span, Seq: seq, Tombstones: true})
	defer it.Close()
	var last []byte
	for ; it.Valid(); it.Next() {
		r := it.Record()
		expires := hlc.Timestamp(0)
		if !r.Deleted {
			v, err := valueOf(&r)
			if err != nil {
				return FoundGap{}, err
			}
			if !v.Expired(at) {
				found.Span.End = bytes.Clone(r.Key)
				return found, nil
			}
			expires = v.Expires
		}
		if found.Dead == visits {
			found.Span.End, found.More = bytes.Clone(r.Key), true
			return found, nil
		}
		found.Dead++
		if found.Dead == 1 {
			found.Span.Start = bytes.Clone(r.Key)
		}
		found.From, found.Expired = max(found.From, r.Version), max(found.Expired, expires)
		last = append(last[:0], r.Key...)
	}
	found.Span.End, found.Ended = keys.Next(last), true
	return found, it.Err()
}
