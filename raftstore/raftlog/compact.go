package raftlog

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/locuskv/locus/internal/ids"
)

// Segments are dropped only from the oldest on, so a missing segment in the middle is always damage. Entries are usually
// truncated in about the order in which they were written, and then the oldest segment becomes empty by itself. But a
// single group that keeps its entries can hold the oldest segment, and with it all dead segments that follow. In that
// case its entries are copied to the end of the log.

// Compactor is a Log that can be compacted while its writer continues to append. The Log that Open returns is one.
type Compactor interface {
	// BeginCompaction returns the next step of compaction, or nil if there is nothing to do. Only the log's writer may
	// call it, and only after the previous step is finished. It may sync the log.
	BeginCompaction() (*Compaction, error)
}

// Purger is a Log that can remove truncated entries and replaced records from its files on request. The Log that Open
// returns is one.
type Purger interface {
	// Purge begins a new segment, and makes compactions drop all earlier ones. Only the log's writer may call it.
	Purge() error
	// Purged reports whether they are gone. Any goroutine may call it.
	Purged() bool
}

// Purge implements Purger.
func (l *log) Purge() error {
	if l.err != nil {
		return l.err
	}
	if err := l.rotate(0); err != nil {
		return l.fail(err)
	}
	l.purgeBelow.Store(l.active.id)
	return nil
}

// Purged implements Purger.
func (l *log) Purged() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return !l.mu.closed && l.mu.segments[0].id >= l.purgeBelow.Load()
}

// Compaction is one step of compaction: it either removes empty segments or copies about a mebibyte of entries. Call Run
// and then Finish. A step may be abandoned if the log is closed next.
type Compaction struct {
	l      *log
	empty  []*segment // the oldest segments, to be removed
	source *segment   // the segment to copy from, if there are no empty ones
	copies []record
	err    error
}

// slackSegments is the dead space, in segments, that is tolerated before entries are copied. Truncation in the order of
// writing leaves at most one. With two, entries much newer than those in the oldest segment have been truncated, so
// waiting for the next truncation is unlikely to help.
const slackSegments = 2

// BeginCompaction implements Compactor.
func (l *log) BeginCompaction() (*Compaction, error) {
	return l.beginCompaction(slackSegments * l.o.SegmentSize)
}

// beginCompaction copies only if the full segments have at least slack dead bytes, and at least as many dead as live
// ones. So on average each copied byte frees two. A purge copies whatever it has to.
//
// Crash: the copies and truncations that emptied a segment are synced before its file is removed.
func (l *log) beginCompaction(slack int64) (*Compaction, error) {
	if l.err != nil {
		return nil, l.err
	}
	full := l.mu.segments[:len(l.mu.segments)-1]
	var live, dead int64
	empty := 0
	for _, s := range full {
		live, dead = live+s.live, dead+s.capacity-s.live
		if live == 0 {
			empty++
		}
	}
	switch {
	case empty > 0:
		if err := l.syncActive(); err != nil {
			return nil, err
		}
		return &Compaction{l: l, empty: full[:empty]}, nil
	case live > 0 && (dead >= max(live, slack) || !l.Purged()):
		return &Compaction{l: l, source: full[0]}, nil
	}
	return nil, nil
}

// Run removes files or reads entries. Any goroutine may call it, concurrently with every method of the log but Close
// and Compact. Finish reports its error.
func (c *Compaction) Run() {
	if c.source != nil {
		c.err = c.read()
	}
	for _, s := range c.empty {
		if c.err = c.l.dropOldest(s); c.err != nil {
			return
		}
	}
}

// Finish appends the entries that Run has read in one frame, except for those that were truncated or replaced in the
// meantime. It does not sync. Only the log's writer may call it.
func (c *Compaction) Finish() error {
	l := c.l
	switch {
	case l.err != nil:
		return l.err
	case c.err != nil && c.source == nil:
		return l.fail(fmt.Errorf("dropping a segment: %w", c.err))
	case c.err != nil:
		return c.err
	}
	l.records = l.records[:0]
	for _, r := range c.copies {
		g, i := l.mu.index.groups[r.id()], r.pos.Index
		if g != nil && i > g.before.Index && i <= g.last && g.slot(i).seg == c.source {
			l.records = append(l.records, r)
		}
	}
	return l.appendRecords()
}

// read collects the next entries of the source. Reading checks their checksums, so damage is not copied.
func (c *Compaction) read() error {
	budget := min(maxRun, c.l.o.SegmentSize/4)
	for _, id := range c.l.Groups() {
		lo, hi, size := c.l.firstRun(id, c.source, budget)
		if size == 0 {
			continue
		}
		entries, err := c.l.Entries(id, lo, hi, uint64(size))
		if errors.Is(err, raft.ErrCompacted) || errors.Is(err, raft.ErrUnavailable) || errors.Is(err, ErrNoGroup) {
			continue // the writer has changed the group since firstRun
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			r := entryRecord(recordMoved, e)
			r.group = uint64(id)
			c.copies = append(c.copies, r)
		}
		if budget -= size; budget <= 0 {
			break
		}
	}
	return nil
}

// firstRun returns a group's first consecutive entries [lo, hi) in a segment, up to about maxBytes, and their size.
func (l *log) firstRun(id ids.RangeID, in *segment, maxBytes int64) (lo, hi ids.Index, size int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.index.groups[id]
	if g == nil {
		return 0, 0, 0
	}
	lo = g.before.Index + 1
	for lo <= g.last && g.slot(lo).seg != in {
		lo++
	}
	for hi = lo; hi <= g.last && g.slot(hi).seg == in && size < maxBytes; hi++ {
		size += int64(g.slot(hi).size)
	}
	return lo, hi, size
}

// dropOldest removes s, the oldest segment, which holds no live entry. Running reads keep its file open.
//
// Crash: each removal is synced before the next one, so that a crash can't leave a gap between segments.
func (l *log) dropOldest(s *segment) error {
	if err := l.o.FS.Remove(s.name); err != nil {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	l.mu.Lock()
	l.mu.segments = slices.Clone(l.mu.segments[1:])
	l.mu.Unlock()
	l.o.Logger.Debug("raftlog: dropped a segment", "file", s.name)
	return s.release()
}

// compactSteps bounds the work of one call of Compact.
const compactSteps = 16

// Compact implements Log.
func (l *log) Compact() error {
	for range compactSteps {
		c, err := l.beginCompaction(0)
		if c == nil {
			return err
		}
		c.Run()
		if err := c.Finish(); err != nil {
			return err
		}
	}
	return nil
}
