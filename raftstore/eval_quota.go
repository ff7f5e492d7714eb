package raftstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Rule A11: The bytes of a keyspace with a quota are counted exactly.
// The leaseholder looks up what each write replaces or deletes, and the entry carries the sum, so that all replicas
// subtract it. Other keyspaces do without these reads. A split shares the range's size equally between both sides. A
// range that was split or merged, or that may have rough counts from before the quota, is measured out of turn: after a
// write, and while the keyspace is over its quota.
//
// Without it: a keyspace of 1 MB that is overwritten a thousand times between two measurements is refused for a quota of
// 1 GB. Or it stays refused after its largest records were deleted.
//
// Tests: TestA11…; the simulation has quotas in half of its runs.

// hasQuota reports whether the keyspace of a range has a quota.
func (s *Store) hasQuota(d *topology.Descriptor) bool {
	id, ok := keys.KeyspaceOf(d.Span.Start)
	return ok && s.opts.HasQuota != nil && s.opts.HasQuota(id) && s.opts.Gate.Version() >= version.Sharing
}

// countReplaced adds the record of a key to the entry's Replaced. REQUIRES: the batch has not written the key yet.
func (b *batch) countReplaced(key []byte) {
	if !b.entry.Exact {
		return
	}
	if w, ok := b.reader.overlay.Get(string(key)); ok {
		b.noteReplaced(key, w.Value, !w.Delete, nil)
		return
	}
	rows := b.reader.rows
	rows.fill = false // the record is about to be replaced
	value, found, err := b.reader.store.get(key, b.reader.seq, rows)
	b.noteReplaced(key, value.Data, found, err)
}

// countReplacedRecord is countReplaced for a key record.
func (b *batch) countReplacedRecord(key []byte) {
	if !b.entry.Exact {
		return
	}
	if w, ok := b.reader.overlay.GetRecord(string(key)); ok {
		b.noteReplaced(key, w.Value, w.Value != nil, nil)
		return
	}
	value, _, found, err := b.reader.store.engine.Get(storefmt.RecordKey(key), b.reader.seq)
	b.noteReplaced(key, value, found, err)
}

func (b *batch) noteReplaced(key, value []byte, found bool, err error) {
	if b.fail(err) == nil && found {
		b.entry.Replaced += uint64(len(key) + len(value))
	}
}

// exactBytes returns the counted bytes of a range after an entry that is exact.
func exactBytes(before uint64, e *entry.Batch) uint64 {
	for i := range e.Data {
		if w := &e.Data[i]; !w.Delete {
			before += uint64(len(w.Key) + len(w.Value))
		}
	}
	for _, w := range e.Records {
		if w.Value != nil {
			before += uint64(len(w.Key) + len(w.Value))
		}
	}
	return before - min(before, e.Replaced)
}

// roughly reports whether an accepted entry may have made the counted bytes wrong. They can't fall below 0, which they
// would after an uneven split.
func (o *outcome) roughly() bool {
	e := o.entry
	return len(e.Data)+len(e.Records) > 0 && (!e.Exact && e.Sweep == nil || o.applied.Bytes == 0)
}

// halveSize makes one side of a split show half of the size that the parent had, until it is measured.
func (s *replicaState) halveSize(parent *replicaState) {
	bytes, records := parent.size()
	s.measured = measured{bytes: bytes / 2, records: records / 2, counted: s.applied}
}

// quotaPause is like recountPause for the measurements out of turn.
const quotaPause = 10

// quotaRecounter has the ranges that wait for a measurement out of turn, each once.
type quotaRecounter struct {
	running   atomic.Bool
	notBefore atomic.Int64
	mu        sync.Mutex
	waiting   []*Replica
}

// isRough reports whether the size of a range depends on more than its measurement and exact entries.
func (s *replicaState) isRough() bool {
	return s.desc != nil && (s.measured.bounds != s.desc.Epoch.Bounds || s.roughAt > s.measured.counted.Count)
}

// recountSoon has a range measured out of turn if its size is rough.
func (r *Replica) recountSoon() {
	if st := r.snapshot(); st.isRough() && r.awaitsRecount.CompareAndSwap(false, true) {
		c := &r.store.quotaRecount
		c.mu.Lock()
		c.waiting = append(c.waiting, r)
		c.mu.Unlock()
	}
}

// recountForQuotas measures the next range that waits for it and is led here. Those of some replicas whose keyspace is over
// its quota begin to wait, because no write may ever reach them. REQUIRES: the ticker.
func (s *Store) recountForQuotas(among []*Replica) {
	for _, r := range among {
		if st := r.snapshot(); st.leaseholder && st.isRough() && s.hasQuota(st.desc) && s.opts.Disks.Full(st.desc, st.desc.Span.Start) != nil {
			r.recountSoon()
		}
	}
	c, began := &s.quotaRecount, s.opts.Monotonic()
	for !c.running.Load() && began >= time.Duration(c.notBefore.Load()) {
		r := c.next()
		if r == nil {
			return
		}
		r.awaitsRecount.Store(false)
		if st := r.snapshot(); st.leaseholder && st.isRough() {
			c.running.Store(true)
			s.MeasureRange(r.id, st.desc.Epoch.Bounds, func(m Measure, _ error) {
				c.notBefore.Store(int64(s.afterRecount(r, m, began, quotaPause)))
				c.running.Store(false)
			})
		}
	}
}

func (c *quotaRecounter) next() (r *Replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) > 0 {
		r = c.waiting[0]
		c.waiting[0] = nil
		c.waiting = c.waiting[1:]
	}
	return r
}
