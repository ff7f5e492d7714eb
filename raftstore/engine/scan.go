package engine

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
)

// DefaultBatchBytes is the size up to which ScanPacked fills a batch.
const DefaultBatchBytes = 64 << 10

// ScanOptions say what ScanPacked reads, and where it stops. A limit of 0 is no limit.
type ScanOptions struct {
	Span    keys.Span // engine keys of user records: their values have headers
	Seq     ids.Seq
	Reverse bool
	// At is the timestamp by which expiry is judged. Expired records are left out.
	At hlc.Timestamp

	Limit     int64 // records
	MaxBytes  int64 // of all batches; the first record always fits
	MaxVisits int64 // keys visited, tombstones and expired records included
	// Gaps lets the scan skip known runs of dead records. Default: it visits all of them.
	Gaps Gaps

	KeysOnly bool // records have empty values
	Strip    int  // number of leading bytes of each engine key that batches leave out
	// BatchBytes bounds a batch, unless a single record is larger. Default DefaultBatchBytes.
	BatchBytes int

	// Yield receives the batches, in order, and owns them. If it returns false the scan ends.
	Yield func(batch []byte) bool
	// Blocks is called instead of Yield, with the batch and what a cache of it must know. The blocks of a scan that
	// runs to its end cover the whole span. REQUIRES: a forward scan without Limit, MaxBytes, MaxVisits and KeysOnly.
	Blocks func(b Block) bool
	// Buffer returns an empty buffer for a batch. Default: a new one of at most BatchBytes.
	Buffer func() []byte
}

// Block is everything that a reader finds in a span.
type Block struct {
	Span    keys.Span // of engine keys
	Batch   []byte    // empty: there are no records
	Records int
	// Prefixes are the key bytes that the batch leaves out: each one belongs to the records from its offset up to the
	// next one's. The slice is valid only during the call.
	Prefixes []Prefix
	Facts
}

// Prefix is the common beginning of the keys of consecutive records of a batch.
type Prefix struct {
	Offset int
	Bytes  []byte
}

// Facts say which readers of a span find the same records as the scan did.
type Facts struct {
	// MaxVersion is the newest version that the scan saw, tombstones included. Readers at a sequence from MaxVersion
	// on, and below the next write in the span, find the same records, except for expiry:
	MaxVersion ids.Seq
	// MinExpiryAfter is the first expiry after At, MaxExpiryUpTo the last one at or before At; 0: none.
	// Reads at timestamps in [MaxExpiryUpTo, MinExpiryAfter) find the same records alive.
	MinExpiryAfter hlc.Timestamp
	MaxExpiryUpTo  hlc.Timestamp
	// Later is the lowest version above Seq in the span, or a lower bound of it; 0: there was none when the scan began.
	Later ids.Seq
}

// ScanResult is the result of a scan, with what a cache of its batches must know.
type ScanResult struct {
	Records int64
	Bytes   int64 // of all batches
	// Resume is nil if the scan reached the end of the span. Otherwise the next scan goes on there: it is the Start of
	// the next forward scan, or the End of the next reverse one.
	Resume []byte
	// MaxTimestamp is the highest timestamp of the records read, including expired records that were visited.
	MaxTimestamp hlc.Timestamp
	Facts        // of the whole scan
}

// ScanPacked reads the records of a span into packed batches. It allocates per batch, not per record. A
// stored value that cannot be read is a *ValueError, and the batches yielded before it stand.
func ScanPacked(e Engine, o ScanOptions) (ScanResult, error) {
	o.BatchBytes = cmp.Or(o.BatchBytes, DefaultBatchBytes)
	options := IterOptions{Span: o.Span, Seq: o.Seq, Reverse: o.Reverse, Tombstones: true}
	it := e.NewIterator(options)
	defer it.Close()
	s := scan{o: o, start: o.Span.Start, dead: newDeadRun(o.Gaps, &options, o.At)}
	if err := s.run(it); err != nil {
		return s.result, err
	}
	if err := it.Err(); err != nil {
		return s.result, fmt.Errorf("engine: scan of %s: %w", o.Span, err)
	}
	if !s.stopped {
		s.result.Later = lower(s.result.Later, s.takeLater(it))
		s.flush(o.Span.End)
	}
	return s.result, nil
}

// scan is the state of one ScanPacked.
type scan struct {
	o       ScanOptions
	result  ScanResult
	batch   []byte
	visits  int64
	dead    deadRun
	stopped bool // the receiver wants no more

	// The state of the current block:
	start    []byte
	records  int
	prefixes []Prefix
	facts    Facts
	later    ids.Seq // what the iterator reported on its last step: it may belong to this block or to the next one
}

func (s *scan) run(it Iterator) error {
	for it.Valid() {
		s.later = s.takeLater(it)
		s.result.Later = lower(s.result.Later, s.later)
		if s.o.MaxVisits > 0 && s.visits == s.o.MaxVisits {
			s.resumeAt(it.Key())
			return nil
		}
		s.visits++
		r := it.Record()
		if s.addPlain(&r) {
			it.Next()
			continue
		}
		if r.Deleted {
			s.result.MaxVersion = max(s.result.MaxVersion, r.Version)
			s.facts.MaxVersion = max(s.facts.MaxVersion, r.Version)
			s.skipDead(it, r.Key)
			continue
		}
		before := s.result.Records
		more, err := s.addRecord(&r)
		if err != nil || !more {
			return err
		}
		if s.result.Records == before {
			s.skipDead(it, r.Key)
			continue
		}
		s.dead.n = 0
		it.Next()
	}
	return nil
}

// addPlain is a shortcut for addRecord. It handles a record that never expires and that
// continues the current batch of a scan for blocks, which has no limits.
func (s *scan) addPlain(r *Record) bool {
	strip := s.o.Strip
	if r.Deleted || len(s.prefixes) == 0 || len(r.Key) < strip || len(r.Value) < valueFixedLen || r.Value[0] != valueFormat || r.Value[1] != 0 {
		return false
	}
	key, data := r.Key[strip:], r.Value[valueFixedLen:]
	size := packed.Size(len(key), len(data), 0)
	if len(s.batch)+size > s.o.BatchBytes || !bytes.Equal(s.prefixes[len(s.prefixes)-1].Bytes, r.Key[:strip]) {
		return false
	}
	ts := hlc.Timestamp(binary.LittleEndian.Uint64(r.Value[2:]))
	s.batch = packed.Append(s.batch, key, data, ts, 0)
	s.result.MaxTimestamp = max(s.result.MaxTimestamp, ts)
	s.result.MaxVersion, s.facts.MaxVersion = max(s.result.MaxVersion, r.Version), max(s.facts.MaxVersion, r.Version)
	s.records++
	s.result.Records++
	s.result.Bytes += int64(size)
	s.dead.n = 0
	return true
}

// skipDead moves past a dead record, and past the rest of the gap that contains it if that gap is known.
func (s *scan) skipDead(it Iterator, key []byte) {
	if g, passed := s.dead.next(it, key); passed {
		s.result.skipGap(g)
		s.facts.skipGap(g)
	}
}

// skipGap accounts for a gap that the scan skipped. NB: anything written in the gap since is a tombstone, which changes
// nothing for readers.
func (f *Facts) skipGap(g Gap) {
	f.MaxVersion, f.MaxExpiryUpTo = max(f.MaxVersion, g.From), max(f.MaxExpiryUpTo, g.Expired)
}

// takeLater takes over what the iterator has reported since the last call.
func (s *scan) takeLater(it Iterator) ids.Seq {
	later := it.Later()
	s.facts.Later = lower(s.facts.Later, later)
	return later
}

// addRecord adds a record to the batch. If it does not fit, it sets Resume to the record's key and returns false.
func (s *scan) addRecord(r *Record) (more bool, err error) {
	key := r.Key
	v, err := valueOf(r)
	if err != nil {
		return false, err
	}
	if len(key) < s.o.Strip {
		return false, &KeyError{Key: bytes.Clone(key), Reason: fmt.Sprintf("is shorter than the %d bytes to strip", s.o.Strip)}
	}
	if v.Expired(s.o.At) {
		s.see(r.Version, v)
		return true, nil
	}
	if s.o.KeysOnly {
		v.Data = nil
	}
	size := packed.Size(len(key)-s.o.Strip, len(v.Data), v.Expires)
	if !s.fits(key, size) {
		s.resumeAt(key)
		return false, nil
	}
	s.see(r.Version, v)
	if s.batch == nil {
		s.batch = s.buffer(size)
	}
	if s.o.Blocks != nil {
		s.addPrefix(key[:s.o.Strip])
	}
	s.batch = packed.Append(s.batch, key[s.o.Strip:], v.Data, v.Timestamp, v.Expires)
	s.records++
	s.result.Records++
	s.result.Bytes += int64(size)
	return true, nil
}

// fits says whether a record of the given size still belongs to this scan. If the batch is full it hands the batch out
// first.
func (s *scan) fits(key []byte, size int) bool {
	switch {
	case s.o.Limit > 0 && s.result.Records == s.o.Limit:
		return false
	case s.o.MaxBytes > 0 && s.result.Records > 0 && s.result.Bytes+int64(size) > s.o.MaxBytes:
		return false
	case len(s.batch) > 0 && len(s.batch)+size > s.o.BatchBytes:
		return s.flush(key)
	}
	return true
}

// addPrefix records the stripped beginning of a record's key, if it differs from that of the record before.
func (s *scan) addPrefix(prefix []byte) {
	if n := len(s.prefixes); n == 0 || !bytes.Equal(s.prefixes[n-1].Bytes, prefix) {
		s.prefixes = append(s.prefixes, Prefix{Offset: len(s.batch), Bytes: bytes.Clone(prefix)})
	}
}

// flush hands out the batch; the next one begins at end.
func (s *scan) flush(end []byte) bool {
	switch {
	case s.o.Blocks != nil:
		end = bytes.Clone(end)
		s.stopped = !s.o.Blocks(Block{
			Span: keys.Span{Start: s.start, End: end}, Batch: s.batch, Records: s.records, Prefixes: s.prefixes, Facts: s.facts,
		})
		s.start = end
		s.records = 0
		s.prefixes = s.prefixes[:0]
		s.facts = Facts{Later: s.later}
	case len(s.batch) > 0:
		s.stopped = !s.o.Yield(s.batch)
	}
	s.batch = nil
	return !s.stopped
}

func (s *scan) buffer(size int) []byte {
	if s.o.Buffer != nil {
		return s.o.Buffer()
	}
	bytes := int64(s.o.BatchBytes)
	if left := s.o.Limit - s.result.Records; s.o.Limit > 0 && left < bytes {
		bytes = min(bytes, left*int64(size)) // whoever asks for the first record does not pay for a whole batch
	}
	return make([]byte, 0, max(int(bytes), size))
}

func (s *scan) see(version ids.Seq, v Value) {
	s.result.MaxTimestamp = max(s.result.MaxTimestamp, v.Timestamp)
	s.result.see(version, v.Expires, s.o.At)
	s.facts.see(version, v.Expires, s.o.At)
}

func (f *Facts) see(version ids.Seq, expires, at hlc.Timestamp) {
	f.MaxVersion = max(f.MaxVersion, version)
	switch {
	case expires == 0:
	case expires <= at:
		f.MaxExpiryUpTo = max(f.MaxExpiryUpTo, expires)
	case f.MinExpiryAfter == 0 || expires < f.MinExpiryAfter:
		f.MinExpiryAfter = expires
	}
}

// resumeAt ends the scan before key: the next scan begins with it.
func (s *scan) resumeAt(key []byte) {
	if s.o.Reverse {
		s.result.Resume = keys.Next(key) // an End is exclusive
		return
	}
	s.result.Resume = bytes.Clone(key)
}
