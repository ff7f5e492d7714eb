package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/hlc"
)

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
	if changed <= records/recountShare {
		return 0
	}
	return changed
}

// recountDue measures a range if a measurement is due. REQUIRES: the ticker.
func (s *Store) recountDue() {
	c := &s.recount
	began := s.opts.Monotonic()
	if c.running.Load() || began < time.Duration(c.notBefore.Load()) {
		return
	}
	var worst *Replica
	bounds, most, now := uint64(0), uint64(0), s.clock.Wall()
	for _, r := range s.allReplicas() {
		if st := r.snapshot(); st.maxMiscount(now) > most {
			worst, bounds, most = r, st.desc.Epoch.Bounds, st.maxMiscount(now)
		}
	}
	if worst == nil {
		return
	}
	c.running.Store(true)
	// If the measurement fails, the range has changed or left this store.
	s.MeasureRange(worst.id, bounds, func(m Measure, _ error) {
		ended := s.opts.Monotonic()
		read := time.Millisecond + time.Duration(m.Bytes)*time.Second/slowestRecount
		c.notBefore.Store(int64(ended + recountPause*min(ended-began, read)))
		c.running.Store(false)
		if m.Bytes >= costlyRecount {
			s.remeasured.Store(true)
			worst.post(raftInput{run: worst.shareMeasured})
		}
	})
}

// shareMeasured sends the measurement to the followers of a quiesced range, which get no regular heartbeats. Otherwise
// the next leaseholder would measure the range again.
func (r *Replica) shareMeasured() {
	for _, rep := range r.snapshot().desc.Replicas {
		r.repeatQuiesce(rep.ID)
	}
}
