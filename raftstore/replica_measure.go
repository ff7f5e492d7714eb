package raftstore

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// The size of a range is counted while entries are applied, and only roughly: an entry does not know whether its keys
// exist already, a split does not know how much it moved to the child, and a record expires before it is deleted.
// So before a decision is based on the size of a range, the range is measured: all of its records are read. From then
// on the replica adds what it counts to the measured size. Ranges that are led here are also measured from time to
// time, so that the displayed sizes stay accurate (replica_measure.go).

// Measure is the exact size of a range at one sequence.
type Measure struct {
	Bytes   uint64 // of keys and values, including expired records, which still take space, and key records
	Records uint64 // records that have not expired
	// Middle is a key with about half of the data below it; nil if the range has fewer than two records.
	Middle []byte
	// Sample has up to measureKeys keys, with about equally many bytes between them.
	Sample [][]byte

	deleted uint64 // bytes of the keys of deleted records, which take as long to read as others
}

const (
	// One step reads at most measureStep records, deleted ones included, or measureStepBytes.
	measureStep      = 4096
	measureStepBytes = 4 << 20
	// measureGrain is the distance in bytes between the keys that are sampled to find the middle. It doubles each time
	// there are measureKeys of them.
	measureGrain = 16 << 10
	measureKeys  = 1024
)

// measured is the result of a replica's last measurement.
type measured struct {
	bytes, records uint64
	bounds         uint64 // the bounds epoch that was measured
	// counted is the applied state before the measurement, with the sizes that were counted until then.
	counted storefmt.AppliedState
	// stale is the timestamp by which one in recountShare of the measured records has expired; 0 if that never happens.
	stale hlc.Timestamp
}

// add includes the measurement of an absorbed range, so that the size stays right until the next measurement.
func (m *measured) add(other *measured) {
	m.bytes += other.bytes
	m.records += other.records
	m.counted.Bytes += other.counted.Bytes
	m.counted.Records += other.counted.Records
}

// measuredToProto returns the last measurement for the followers; nil if the range was not measured within its present
// bounds.
func (s *replicaState) measuredToProto() *locuspb.Measured {
	m := &s.measured
	if m.bounds == 0 || m.bounds != s.desc.Epoch.Bounds {
		return nil
	}
	return &locuspb.Measured{
		BoundsEpoch: m.bounds, Bytes: m.bytes, Records: m.records, Stale: uint64(m.stale),
		CountedBytes: m.counted.Bytes, CountedRecords: m.counted.Records, CountedEntries: m.counted.Count,
	}
}

// noteMeasured takes over the measurement of the leaseholder. All replicas count alike (Invariant: I2), so it is as good
// here as there. Without it, a range would show overwritten records again after each transfer of its lease.
func (s *replicaState) noteMeasured(m *locuspb.Measured) {
	if s.desc == nil || s.leaseholder || m.BoundsEpoch != s.desc.Epoch.Bounds || m.CountedEntries < s.measured.counted.Count {
		return
	}
	s.measured = measured{
		bytes: m.Bytes, records: m.Records, bounds: m.BoundsEpoch, stale: hlc.Timestamp(m.Stale),
		counted: storefmt.AppliedState{Bytes: m.CountedBytes, Records: m.CountedRecords, Count: m.CountedEntries},
	}
}

// size returns the best known size of the range: the measured size, plus what was counted since.
func (s *replicaState) size() (bytes, records uint64) {
	m := &s.measured
	bytes = m.bytes + s.applied.Bytes
	if bytes <= m.counted.Bytes {
		return 0, 0
	}
	// Records fall only with the next measurement: a sweep also deletes those that the last one left out as expired.
	return bytes - m.counted.Bytes, m.records + s.applied.Records - min(s.applied.Records, m.counted.Records)
}

// recordSize estimates the size of a record that an entry deletes from a state. An ordinary delete lowers the counted
// records but leaves the value in the counted bytes, so their quotient grows while a range is emptied. A measurement is
// preferred for that reason, and without one the quotient is kept until bytes are added. REQUIRES: the apply queue.
func (r *Replica) recordSize(st *storefmt.AppliedState) uint64 {
	if m := r.snapshot().measured; m.records > 0 {
		r.apply.average, r.apply.averageAt = m.bytes/m.records, st.Bytes
	} else if st.Bytes > r.apply.averageAt && st.Records > 0 {
		r.apply.average, r.apply.averageAt = st.Bytes/st.Records, st.Bytes
	}
	return min(r.apply.average, keys.MaxValueLen)
}

// Counted returns the bytes and records that a replica has counted, without measurements. The result is the same on all
// replicas that have applied the same entries (Invariant: I2).
func (s *Store) Counted(id ids.RangeID) (bytes, records uint64) {
	if r := s.replica(id); r != nil {
		st := r.snapshot()
		return st.applied.Bytes, st.applied.Records
	}
	return 0, 0
}

// measuring is a measurement in progress.
type measuring struct {
	r     *Replica
	v     *readPoint
	done  func(Measure, error)
	spans []keys.Span // engine spans that are not read yet: the data, then the key records
	found Measure
	data  uint64 // the bytes of found without key records, which the marks do not cover
	grain uint64
	marks []measureMark
	now   hlc.Timestamp // records that have expired by then are not counted
	// expiries has the expiry of every stride-th record that expires, in key order.
	expiries []hlc.Timestamp
	expiring int // number of records that expire
	stride   int
	counted  storefmt.AppliedState
}

type measureMark struct {
	below uint64 // bytes below key
	key   []byte
}

// MeasureRange reads every record of a range on this store, in steps that interleave with other work. done gets the
// result, or an error: *api.RangeNotFoundError, or *api.EpochMismatchError if the range has other bounds.
func (s *Store) MeasureRange(id ids.RangeID, boundsEpoch uint64, done func(Measure, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(Measure{}, &api.RangeNotFoundError{Range: id})
		return
	}
	// Taken before the read point, so that an entry applied in between is counted twice rather than not at all.
	counted := r.snapshot().applied
	v, err := r.acquireReadPoint(boundsEpoch, 0)
	if err != nil {
		done(Measure{}, err)
		return
	}
	m := &measuring{
		r: r, v: v, done: done, spans: append([]keys.Span{storefmt.DataSpan(v.desc.Span)}, storefmt.RecordSpans(v.desc.Span)...), grain: measureGrain,
		now: s.clock.Wall(), stride: 1, counted: counted,
	}
	s.exec.Go(QueueDisk, m.step)
}

func (m *measuring) step() {
	s := m.r.store
	if s.stopped() {
		m.v.release()
		m.done(Measure{}, errStopped)
		return
	}
	it := s.engine.NewIterator(engine.IterOptions{Span: m.spans[0], Seq: m.v.seq, Tombstones: true})
	var err error
	until := m.found.Bytes + measureStepBytes
	for n := 0; it.Valid() && n < measureStep && m.found.Bytes < until && err == nil; n++ {
		if it.Deleted() {
			m.found.deleted += uint64(len(it.Key()))
			it.Next()
			continue
		}
		if it.Key()[0] == storefmt.PrefixRecord {
			m.found.Bytes += uint64(len(it.Key()) - 1 + len(it.Value()))
			it.Next()
			continue
		}
		var val engine.Value
		if val, err = engine.ParseValue(it.Value()); err == nil {
			m.add(it.Key()[1:], val)
			it.Next()
		}
	}
	if it.Valid() {
		m.spans[0].Start = append([]byte(nil), it.Key()...)
	} else {
		m.spans = m.spans[1:]
	}
	if err == nil {
		err = it.Err()
	}
	it.Close()
	switch {
	case err != nil:
		m.v.release()
		s.fatal(err)
		m.done(Measure{}, err)
	case len(m.spans) > 0:
		s.exec.Go(QueueDisk, m.step)
	default:
		m.finish()
	}
}

func (m *measuring) add(key []byte, val engine.Value) {
	if m.found.Bytes > 0 && (len(m.marks) == 0 || m.found.Bytes-m.marks[len(m.marks)-1].below >= m.grain) {
		if len(m.marks) == measureKeys { // keep every other one
			m.marks, m.grain = everyOther(m.marks), 2*m.grain
		}
		m.marks = append(m.marks, measureMark{below: m.found.Bytes, key: append([]byte(nil), key...)})
	}
	m.found.Bytes += uint64(len(key) + len(val.Data))
	m.data = m.found.Bytes
	if val.Expired(m.now) {
		return
	}
	m.found.Records++
	if val.Expires == 0 {
		return
	}
	m.expiring++
	if m.expiring%m.stride == 0 {
		m.expiries = append(m.expiries, val.Expires)
	}
	if len(m.expiries) == measureKeys {
		m.expiries, m.stride = everyOther(m.expiries), 2*m.stride
	}
}

// everyOther removes every other element of a sample, in place.
func everyOther[T any](sample []T) []T {
	kept := sample[:0]
	for i := 1; i < len(sample); i += 2 {
		kept = append(kept, sample[i])
	}
	return kept
}

// stale returns the timestamp by which one in recountShare records will have expired; 0 if that never happens.
func (m *measuring) stale() hlc.Timestamp {
	slices.Sort(m.expiries)
	if i := int(m.found.Records) / recountShare / m.stride; i < len(m.expiries) {
		return m.expiries[i]
	}
	return 0
}

func (m *measuring) finish() {
	m.v.release()
	half := m.data / 2
	best := uint64(1) << 63
	for _, k := range m.marks {
		m.found.Sample = append(m.found.Sample, k.key)
		if d := max(k.below, half) - min(k.below, half); d < best {
			best, m.found.Middle = d, k.key
		}
	}
	m.r.update(func(s *replicaState) {
		if s.desc != nil && s.desc.Epoch.Bounds == m.v.desc.Epoch.Bounds {
			s.measured = measured{
				bytes: m.found.Bytes, records: m.found.Records, bounds: m.v.desc.Epoch.Bounds, counted: m.counted, stale: m.stale(),
			}
		}
	})
	m.r.store.checkpoints.changed.Put(m.r.id, true)
	m.done(m.found, nil)
}

// The record counts of ranges are displayed to users, who expect them to be accurate. So a store measures the ranges
// that it leads, one at a time. It begins with the range whose count may be the most wrong, and skips ranges whose
// count can be only slightly wrong.

const (
	// recountShare: a range is measured again when one in recountShare of its records may have been miscounted since
	// the last measurement.
	recountShare = 20
	// recountPause is the length of the pause after a measurement, as a multiple of the time that it took. A large
	// store takes hours to measure all of its ranges, and its other work is hardly affected.
	recountPause = 100
	// slowestRecount is how many bytes a second a measurement reads at least. One that takes longer had to wait, for a
	// processor or for its queue, and that does not lengthen the pause: on a busy machine it could be minutes.
	slowestRecount = 20 << 20
	// costlyRecount is the size in bytes from which a measurement is worth messages and a checkpoint on an idle store.
	costlyRecount = 256 << 10
)

// recounter tracks whether a measurement is running, and when the next one may begin.
type recounter struct {
	running   atomic.Bool
	notBefore atomic.Int64 // no measurement begins before this time on the monotonic clock
	// waiting has the most miscounted of the ranges that housekeeping has visited, in descending order. It belongs to the ticker.
	waiting []*Replica
}

// maxMiscount returns an upper bound for the records that may have been miscounted since the range was measured, as far
// as the counters show; 0 if another measurement is not worthwhile.
func (s *replicaState) maxMiscount(now hlc.Timestamp) uint64 {
	m, a := &s.measured, &s.applied
	if s.desc == nil || !s.leaseholder {
		return 0
	}
	_, records := s.size()
	if m.bounds != s.desc.Epoch.Bounds || m.stale != 0 && m.stale <= now {
		return records + 1
	}
	changed := max(a.Count-min(a.Count, m.counted.Count), max(a.Records, m.counted.Records)-min(a.Records, m.counted.Records))
	// A few large records that are overwritten add more to the bytes than to the records.
	grown := s.roughAt > m.counted.Count && a.Bytes > m.counted.Bytes+m.bytes/recountShare
	if changed <= records/recountShare && !grown {
		return 0
	}
	return changed
}

// recountDue measures one of some replicas or of those that wait, if a measurement is due. REQUIRES: the ticker.
func (s *Store) recountDue(among []*Replica) {
	s.recountForQuotas(among)
	c := &s.recount
	c.waiting = mostMiscounted(distinct(append(c.waiting, among...)), s.clock.Wall(), s.opts.PacedReplicas)
	began := s.opts.Monotonic()
	if len(c.waiting) == 0 || c.running.Load() || began < time.Duration(c.notBefore.Load()) {
		return
	}
	worst := c.waiting[0]
	c.running.Store(true)
	// If the measurement fails, the range has changed or left this store.
	s.MeasureRange(worst.id, worst.snapshot().desc.Epoch.Bounds, func(m Measure, _ error) {
		c.notBefore.Store(int64(s.afterRecount(worst, m, began, recountPause)))
		c.running.Store(false)
	})
}

// mostMiscounted returns up to limit replicas that are worth measuring, the most miscounted first. It modifies among.
func mostMiscounted(among []*Replica, now hlc.Timestamp, limit int) []*Replica {
	miscounts := make(map[*Replica]uint64)
	among = slices.DeleteFunc(among, func(r *Replica) bool {
		st := r.snapshot()
		miscounts[r] = st.maxMiscount(now)
		return miscounts[r] == 0
	})
	slices.SortStableFunc(among, func(a, b *Replica) int { return cmp.Compare(miscounts[b], miscounts[a]) })
	return slices.Clone(among[:min(limit, len(among))])
}

// afterRecount passes a measurement on, and returns the end of a pause of so many times its duration.
func (s *Store) afterRecount(r *Replica, m Measure, began time.Duration, pause int) time.Duration {
	if m.Bytes >= costlyRecount {
		s.checkpoints.wanted.Store(true)
		r.post(raftInput{run: r.shareMeasured})
	}
	ended := s.opts.Monotonic()
	read := time.Millisecond + time.Duration(m.Bytes+m.deleted)*time.Second/slowestRecount
	return ended + time.Duration(pause)*min(ended-began, read)
}

// shareMeasured sends the measurement to the followers of a quiesced range, which get no regular heartbeats. Otherwise
// the next leaseholder would measure the range again.
func (r *Replica) shareMeasured() {
	for _, rep := range r.snapshot().desc.Replicas {
		r.repeatQuiesce(rep.ID)
	}
}
