package raftlog

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/ids"
)

// log implements Log. The fields before mu belong to the goroutine that writes. Only that goroutine changes what mu
// guards, so it reads it without the lock. The exception is the list of segments, which Compaction.Run shortens.
// No lock is held during file I/O.
type log struct {
	o    Options
	lock io.Closer

	active *segment
	off    int64    // offset of the next frame in active
	zeroed int64    // offset up to which active was written, with frames or with zeros
	bulk   int      // number of further frames for which no zeros are written ahead
	seq    uint64   // of the next frame
	synced position // everything before this position is durable
	marked bool     // the last frame says that all before it is synced, and is durable itself
	err    error    // the first failure; never cleared

	syncedFile syncedFile
	dataEnd    position // the end of the newest batch; during recovery, the position in syncedFile

	purgeBelow atomic.Uint64 // the segments with lower ids are to be dropped

	staging staging
	records []record
	buf     []byte

	mu struct {
		sync.RWMutex
		index    *index
		segments []*segment // oldest first; the last one is active
		closed   bool
	}
}

var _ Log = (*log)(nil)

// Open opens the log in a directory, or creates one. It cuts off a torn tail. Any other damage is a *CorruptionError,
// and a newer format a *FormatError. A directory can be open only once (vfs.ErrLocked).
func Open(o Options) (Log, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("raftlog: open: %w", err)
	}
	lock, err := o.FS.Lock(filepath.Join(o.Dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("raftlog: open: %w", err)
	}
	l := &log{o: o, lock: lock}
	if l.syncedFile, l.dataEnd, err = openSyncedFile(o.FS, o.Dir); err != nil {
		return nil, errors.Join(fmt.Errorf("raftlog: open: %w", err), lock.Close())
	}
	l.mu.index = newIndex(o.CacheBytes)
	if err := l.recover(); err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	return l, nil
}

// keptBuffer bounds the buffer that is kept for the next batch.
const keptBuffer = 4 << 20

// Append implements Log.
func (l *log) Append(b *Batch) error {
	if l.err != nil {
		return l.err
	}
	l.records = l.records[:0]
	for i := range b.Groups {
		l.records = recordsOf(l.records, &b.Groups[i])
	}
	for _, s := range b.Store {
		l.records = append(l.records, record{kind: recordStore, storeKind: s.Kind, group: s.Key, data: s.Value})
	}
	return l.appendRecords()
}

// appendRecords checks, writes and applies l.records. This order guarantees that everything written can be applied, and
// that reads see only what is written.
func (l *log) appendRecords() error {
	defer func() { clear(l.records) }()
	if size := encodedSize(l.records); size > maxFrame {
		return fmt.Errorf("raftlog: a batch of %d bytes is larger than %d", size, maxFrame)
	}
	l.staging.reset()
	records, err := l.mu.index.stage(&l.staging, l.records)
	if err != nil || len(records) == 0 {
		return err
	}
	buf := append(l.buf[:0], make([]byte, frameHeaderSize)...)
	for i := range records {
		buf = appendRecord(buf, frameHeaderSize, &records[i])
	}
	if cap(buf) <= keptBuffer {
		l.buf = buf
	}
	at, err := l.writeFrame(frameBatch, buf)
	if err != nil {
		return err
	}
	l.dataEnd = position{l.active.id, l.off}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.index.apply(&l.staging, records, l.active, at.offset+frameHeaderSize)
	return nil
}

func encodedSize(records []record) int64 {
	size := int64(frameHeaderSize)
	for i := range records {
		fixed, _, _ := bodySize(records[i].kind)
		size += align(int64(recordHeaderSize + fixed + len(records[i].data)))
	}
	return size
}

// writeFrame seals the frame in buf and writes it to the active segment, or to a new one.
func (l *log) writeFrame(kind frameKind, buf []byte) (at position, err error) {
	l.bulk = max(0, l.bulk-1)
	if len(buf) >= bulkFrameSize {
		l.bulk = bulkFrames
	}
	if l.off+int64(len(buf)) > l.active.capacity {
		if err := l.rotate(int64(len(buf))); err != nil {
			return at, l.fail(err)
		}
	}
	at = position{segment: l.active.id, offset: l.off}
	sealFrame(buf, kind, l.seq, l.synced, at)
	if _, err := l.active.file.WriteAt(buf, at.offset); err != nil {
		return at, l.fail(err)
	}
	l.off += int64(len(buf))
	l.seq++
	l.marked = false
	if err := l.zeroAhead(); err != nil {
		return at, l.fail(err)
	}
	return at, nil
}

// Sync implements Log.
func (l *log) Sync() error {
	if l.err != nil {
		return l.err
	}
	return l.syncActive()
}

// syncActive syncs the active segment. That is enough, because each earlier segment was synced before the next one was
// created.
func (l *log) syncActive() error {
	if l.synced == (position{l.active.id, l.off}) {
		return nil
	}
	if err := l.active.file.Sync(); err != nil {
		return l.fail(err)
	}
	l.synced = position{l.active.id, l.off}
	if err := l.syncedFile.record(l.dataEnd); err != nil {
		return l.fail(err)
	}
	return nil
}

// MarkEnd implements Log.
func (l *log) MarkEnd() error {
	if l.err != nil || l.marked {
		return l.err
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	if l.off+frameHeaderSize > l.active.capacity {
		if err := l.rotate(0); err != nil { // a new segment proves that all before it is synced
			return l.fail(err)
		}
		return nil
	}
	var buf [frameHeaderSize]byte
	if _, err := l.writeFrame(frameMark, buf[:]); err != nil {
		return err
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	l.marked = true
	return nil
}

// fail makes an error permanent: after a failed write or sync the content of the disk is unknown, and a later
// successful sync proves nothing.
func (l *log) fail(err error) error {
	if l.err == nil {
		l.err = fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return l.err
}

// Close implements Log.
func (l *log) Close() error {
	l.mu.RLock()
	closed := l.mu.closed
	l.mu.RUnlock()
	if closed {
		return ErrClosed
	}
	var err error
	if l.err == nil {
		err = errors.Join(l.MarkEnd(), l.syncedFile.Sync())
	}
	l.err = ErrClosed
	return errors.Join(err, l.closeFiles())
}

func (l *log) closeFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	var errs []error
	for _, s := range l.mu.segments {
		errs = append(errs, s.release())
	}
	l.mu.segments = nil
	return errors.Join(append(errs, l.syncedFile.Close(), l.lock.Close())...)
}

// Size implements Log.
func (l *log) Size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var n int64
	for _, s := range l.mu.segments {
		n += s.capacity
	}
	return n
}

// GroupSize implements Log.
func (l *log) GroupSize(id ids.RangeID) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.mu.index.groups[id]; g != nil {
		return g.bytes
	}
	return 0
}

// Newest implements Log.
func (l *log) Newest(id ids.RangeID, maxBytes int64) ids.Index {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.index.groups[id]
	switch {
	case g == nil:
		return 0
	case g.bytes <= maxBytes:
		return g.before.Index
	}
	i, left := g.last, maxBytes
	for ; i > g.before.Index; i-- {
		if left -= int64(g.slot(i).size); left < 0 {
			break
		}
	}
	return min(i, g.last-1)
}
