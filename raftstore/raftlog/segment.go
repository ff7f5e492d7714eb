package raftlog

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/vfs"
)

const (
	segmentSuffix = ".log"
	// tmpName is the name of a segment that is being created. It gets its final name once its header and state frame
	// are durable. So a segment with a final name has both, or is damaged.
	tmpName  = "next.tmp"
	lockName = "LOCK"
	// zeroChunk is how far ahead of the frames zeros are written. The first write to a preallocated block costs a
	// journal commit of the file system at the next sync; writing zeros ahead reduces that to one commit per mebibyte.
	// Zeroing a whole segment at once would make the log wait.
	zeroChunk = 1 << 20
	// Zeros double the bytes that reach the disk, which pays only if a chunk takes many frames. So none are written for
	// bulkFrames frames after one of at least bulkFrameSize bytes.
	bulkFrameSize = 32 << 10
	bulkFrames    = 64
)

var zeros [zeroChunk]byte

// segment is one file of the log.
type segment struct {
	id       uint64
	name     string // path
	file     vfs.File
	capacity int64
	live     int64 // bytes of the entries in this segment that the index refers to
	// refs counts the references of the log itself and of running reads: a dropped segment stays open until its last
	// read is done.
	refs atomic.Int32
}

func newSegment(id uint64, name string, file vfs.File, capacity int64) *segment {
	s := &segment{id: id, name: name, file: file, capacity: capacity}
	s.refs.Store(1)
	return s
}

// acquire adds a reference. REQUIRES: the log's lock, so that the log's own reference still exists.
func (s *segment) acquire() *segment { s.refs.Add(1); return s }

func (s *segment) release() error {
	if s.refs.Add(-1) == 0 {
		return s.file.Close()
	}
	return nil
}

func (s *segment) corruption(offset int64, reason string) *CorruptionError {
	return &CorruptionError{File: s.name, Offset: offset, Reason: reason}
}

func segmentName(dir string, id uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%016x%s", id, segmentSuffix))
}

// parseSegmentName returns the id of a segment's base name.
func parseSegmentName(base string) (id uint64, ok bool) {
	hex, ok := strings.CutSuffix(base, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	id, err := strconv.ParseUint(hex, 16, 64)
	return id, err == nil && id != 0
}

// rotate makes the active segment durable and continues in a new one, which has room for a frame of the given size.
//
// Crash: the new segment gets its name only after the old one, and its own header and state frame, are durable. So if a
// segment has a successor, all of its frames are known to be synced.
func (l *log) rotate(frameSize int64) error {
	if err := l.syncActive(); err != nil {
		return err
	}
	return l.createSegment(l.active.id+1, frameSize)
}

func (l *log) createSegment(id uint64, frameSize int64) error {
	begin := l.mu.index.appendState(make([]byte, segmentHeaderSize+frameHeaderSize))
	capacity, err := l.capacityFor(int64(len(begin)), frameSize)
	if err != nil {
		return err
	}
	segmentHeader{id: id, capacity: capacity, firstSeq: l.seq}.encode(begin)
	sealFrame(begin[segmentHeaderSize:], frameState, l.seq, l.synced, position{id, segmentHeaderSize})

	name := segmentName(l.o.Dir, id)
	file, err := l.makeFile(filepath.Join(l.o.Dir, tmpName), name, begin, capacity)
	if err != nil {
		return fmt.Errorf("creating segment %s: %w", name, err)
	}
	l.active = newSegment(id, name, file, capacity)
	l.seq++
	l.off = int64(len(begin))
	l.zeroed = l.off
	l.synced = position{id, l.off}
	l.marked = true
	l.mu.Lock()
	l.mu.segments = append(l.mu.segments, l.active)
	l.mu.Unlock()
	return nil
}

// capacityFor returns the size of a new segment. It is at least four times that of the state frame, so that copies of
// the state take at most a quarter of the log, however small SegmentSize is.
func (l *log) capacityFor(begin, frameSize int64) (int64, error) {
	if begin > maxFrame {
		return 0, fmt.Errorf("the groups' state has %d bytes, more than a frame can hold", begin)
	}
	const page = 4096
	need := max(l.o.SegmentSize, 4*begin, begin+frameSize+frameHeaderSize)
	return min((need+page-1)&^(page-1), 1<<32-page), nil
}

func (l *log) makeFile(tmp, name string, begin []byte, capacity int64) (vfs.File, error) {
	file, err := l.o.FS.Create(tmp)
	if err != nil {
		return nil, err
	}
	err = l.fillFile(file, begin, capacity)
	if err == nil {
		err = l.o.FS.Rename(tmp, name)
	}
	if err == nil {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

func (l *log) fillFile(file vfs.File, begin []byte, capacity int64) error {
	if err := file.Preallocate(capacity); err != nil {
		return err
	}
	if _, err := file.WriteAt(begin, 0); err != nil {
		return err
	}
	return file.Sync()
}

// zeroAhead writes more zeros when the frames come close to the end of the zeroed part.
func (l *log) zeroAhead() error {
	if l.bulk > 0 {
		return nil
	}
	if l.off <= l.zeroed && (l.zeroed-l.off >= zeroChunk/2 || l.zeroed == l.active.capacity) {
		return nil
	}
	from := max(l.off, l.zeroed)
	n := min(l.active.capacity-from, zeroChunk)
	if _, err := l.active.file.WriteAt(zeros[:n], from); err != nil {
		return err
	}
	l.zeroed = from + n
	return nil
}
