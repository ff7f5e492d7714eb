package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/vfs"
)

// Badger writes the logs of its memtables, and its tables, through shared mappings of sparse files. On a full disk the
// kernel answers a write to an unallocated page with SIGBUS, which ends the process. So the blocks of a log are
// allocated before they are written to, and a memtable is filled only if it can be flushed afterwards:
//
//   - Apply allocates the blocks of the active log some way ahead of what it writes.
//   - When a call might fill the memtable, the log of the next one is created first, under the name that Badger will
//     open. The file has length 0, so Badger takes it for a new file, and it has blocks allocated beyond its end, which
//     Badger keeps. There must also be space for the memtable's table.
//   - If there is too little space, Apply fails before it has written anything.
//
// Badger creates tables with O_EXCL, so they can't be created in advance: see badger_tables.go.

// memLogs allocates the logs of Badger's memtables. Its fields belong to the goroutine that calls Apply; Badger calls
// onRotate while Apply waits for it.
type memLogs struct {
	// rotating orders onRotate and claimLastTable: after a failure, Apply returns while Badger may still be writing.
	rotating sync.Mutex

	dir       string
	full      int64 // size in bytes at which Badger rotates to the next memtable
	log       *badgerLogger
	disk      *vfs.Reserve
	tables    *tableWatcher
	first     int           // number of the log that was active at the open
	rotations atomic.Uint64 // number of rotations so far

	active    int   // number of the active log
	allocated int64 // allocated bytes of the active log
	next      int64 // allocated bytes of the next log; 0: it does not exist yet
	filled    int64 // upper bound of the bytes written to the active log and memtable
	call      int64 // the part of filled that is the current call's
}

// logChunk is how far ahead of the written bytes a log is allocated. It also is the least that an idle store takes.
// Allocating a chunk takes some 50 µs.
func logChunk(memTable int64) int64 { return min(16<<20, memTable/4) }

// logBytes is the upper bound of the length of a memtable's log. Badger checks whether a memtable is full before it
// writes a transaction, which may have 15% of the memtable's size, and adds some bytes to each record.
func logBytes(memTable int64) int64 { return memTable + memTable/4 }

// tableBytes is the upper bound of the size of a memtable's table, with its index and its Bloom filter.
func tableBytes(memTable int64) int64 { return memTable + memTable/4 }

// fileSlack is for the file system's own blocks, beside those of the file.
const fileSlack = 1 << 20

// opMemory is the upper bound of what an operation takes in a memtable beside Batch.Bytes: a node of Badger's skip
// list.
const opMemory = 112

// ReservedBytes is how much of a disk's reserve is kept for flushes, given the size of memtables: a flush frees more
// space than it takes.
func ReservedBytes(memTable int64) int64 { return tableBytes(memTable) + fileSlack }

func memLogName(dir string, id int) string { return filepath.Join(dir, fmt.Sprintf("%05d.mem", id)) }

// memLogIDs returns the numbers of the memtable logs in a directory, ascending.
func memLogIDs(dir string) ([]int, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.mem"))
	if err != nil {
		return nil, err
	}
	var out []int
	for _, n := range names {
		if id, err := strconv.Atoi(strings.TrimSuffix(filepath.Base(n), ".mem")); err == nil {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out, nil
}

// openMemLogs allocates the first blocks of the log that Badger has just created. If the disk is full it waits until
// the logs of the previous process are flushed, which frees their blocks.
func openMemLogs(o BadgerOptions, log *badgerLogger, t *tableWatcher) (*memLogs, error) {
	m := &memLogs{dir: o.Dir, full: o.MemTableBytes, log: log, disk: o.Reserve, tables: t}
	for {
		ids, err := memLogIDs(o.Dir)
		if err != nil || len(ids) == 0 {
			return nil, errors.Join(err, errors.New("engine: badger created no memtable log"))
		}
		m.first = ids[len(ids)-1]
		m.active = m.first
		if m.allocated, err = m.allocate(m.active, 0, 0); err == nil {
			return m, nil
		}
		if len(ids) == 1 || log.failure() != nil || !errors.Is(err, syscall.ENOSPC) {
			return nil, errors.Join(err, log.failure())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// allocate allocates bytes and one more chunk of a log, and creates the file if there is none. If space is short it
// releases the disk's reserve, down to keep bytes.
func (m *memLogs) allocate(id int, bytes, keep int64) (allocated int64, err error) {
	f, err := os.OpenFile(memLogName(m.dir, id), os.O_RDWR|os.O_CREATE, 0o666)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	size := min(bytes+logChunk(m.full), logBytes(m.full))
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if err := m.disk.EnsureFree(max(0, size-blocks(info))+fileSlack, keep); err != nil {
		return 0, err
	}
	return size, vfs.Allocate(f, size)
}

// onRotate is called when Badger has begun to flush the active memtable; Badger opens the next log as soon as this
// returns. Apply has already made sure of the next log and of the space for the table. If one of them is missing,
// another process has used up the disk since.
func (m *memLogs) onRotate() {
	m.rotating.Lock()
	defer m.rotating.Unlock()
	m.active++
	m.filled = m.call // only a part of the current call can come after the rotation
	m.allocated = m.next
	m.next = 0
	err := m.tables.claimForFlush(tableBytes(m.full))
	if err == nil && m.allocated < min(m.filled, logBytes(m.full)) { // the call fills more than one memtable
		m.allocated, err = m.allocate(m.active, m.filled, 0)
	}
	if err != nil {
		m.log.fail(&BackgroundError{Err: err})
	}
	m.rotations.Add(1)
}

// ensureSpace makes sure that a call can write its data, which takes at most so many bytes in a memtable.
func (m *memLogs) ensureSpace(bytes int64) error {
	m.tables.beginWrite()
	m.call = bytes
	m.filled += bytes
	if m.filled <= m.allocated && m.filled < m.full {
		return nil
	}
	if err := m.extend(); err != nil {
		e := &BackgroundError{Err: err}
		m.log.fail(e)
		return e
	}
	return nil
}

func (m *memLogs) extend() (err error) {
	most := logBytes(m.full)
	if m.allocated < min(m.filled, most) {
		if m.allocated, err = m.allocate(m.active, m.filled, tableBytes(m.full)); err != nil {
			return err
		}
	}
	if m.filled < m.full {
		return nil
	}
	if m.next < min(m.call, most) {
		if m.next, err = m.allocate(m.active+1, m.call, tableBytes(m.full)); err != nil {
			m.next = 0
			return errors.Join(err, m.remove(m.active+1))
		}
	}
	// This is done for each call, because the disk may have filled since the last one. onRotate comes too late for it: the
	// flush has begun by then.
	return m.disk.EnsureFree(tableBytes(m.full), 0)
}

func (m *memLogs) remove(id int) error {
	if err := os.Remove(memLogName(m.dir, id)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// claimLastTable claims disk space for the table that Badger writes from the active memtable when it closes. Without
// that space Badger must not be closed, because it would end the process. Nothing is lost then: the memtable's log
// remains, and the store recovers as after a crash.
func (m *memLogs) claimLastTable() error {
	m.rotating.Lock()
	defer m.rotating.Unlock()
	if m.filled == 0 {
		return nil
	}
	err := m.tables.claim(min(tableBytes(m.filled)+fileSlack, tableBytes(m.full)), 0)
	if full := (*vfs.FullError)(nil); errors.As(err, &full) {
		return err
	}
	return nil // any other failure is for Badger to report
}

// close removes the next log if Badger has not opened it. REQUIRES: Badger is closed.
func (m *memLogs) close() error {
	if m.next == 0 {
		return nil
	}
	return m.remove(m.active + 1)
}
