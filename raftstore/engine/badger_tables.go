package engine

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// A compaction of Badger 4.9.6 that fails to create one of its tables (no file descriptor is left, the name is taken, a
// sync fails) goes on without it, and deletes the tables that held its records: data is lost without an error.
// tableWatcher prevents that:
//
//	Badger, one part of a compaction         tableWatcher
//	collects a table's records          →    onTable: waits for disk space (badger_room.go) and for its turn
//	                                         (badger_pacer.go), and expects a table with so many records
//	creates and syncs the file          →    follow: allocates its blocks, syncs it too, reads its number of records
//	has started to write its last table →    onTablesBegun: returns when all expected tables are durable
//	names the new tables in the MANIFEST, and deletes the old ones
//
// If an expected table does not appear, onTablesBegun never returns and the engine stops. Nothing is lost: the old
// tables still exist, and the next open removes the new ones, which the MANIFEST does not name.
//
// Two cases are not noticed. Linux reports a write-back error only once per open file, so one that happens before
// follow has opened the file, some microseconds after its creation, is missed. And a flush that writes a table with the
// same number of records may be taken for the missing table.
//
// Another process may take the disk space of a table after tableWatcher has claimed it and before follow has allocated
// the blocks. Then SIGBUS ends this process when Badger writes to the table. No acknowledged write is lost.
type tableWatcher struct {
	dir      string
	log      *badgerLogger
	disk     *vfs.Reserve
	keep     int64         // how much of the reserve compactions leave untouched
	waits    int           // how many memtables may wait to be flushed
	timeout  time.Duration // how long a table is waited for while nothing happens to any table
	watch    io.Closer
	tuning   Tuning
	pacer    *pacer // set once Badger is open, before attached is closed
	attached chan struct{}
	turn     machine.Mutex // held by the part of a compaction that writes the next table
	events   atomic.Uint64 // number of events of any table: created, durable
	closing  atomic.Bool
	room     compactionRoom

	mu struct {
		sync.Mutex
		expected []*expectedTable
		claims   []int64 // claimed disk space of tables that have no file yet, in bytes
		// unclaimed counts the tables that found no claim to release during the current write.
		unclaimed int
	}
}

// expectedTable is a table that a compaction is about to create.
type expectedTable struct {
	records uint64
	made    chan struct{} // closed once the table is durable
}

const (
	// tableTimeout is much longer than any usable disk takes to create a file, or to write the largest table.
	tableTimeout = time.Minute
	// tablePoll is how often a table that is being written is checked.
	tablePoll = time.Millisecond
	// tablesInFlight bounds the tables that compactions write at a time, each from a buffer of its own.
	tablesInFlight = 2
)

// newTableWatcher starts to watch a directory. It is called before Badger opens the directory.
func newTableWatcher(o BadgerOptions, log *badgerLogger) (*tableWatcher, error) {
	t := &tableWatcher{
		dir: o.Dir, log: log, disk: o.Reserve, keep: ReservedBytes(o.MemTableBytes) + logChunk(o.MemTableBytes), waits: o.MemTables,
		timeout: tableTimeout, tuning: o.Tuning.withDefaults(), attached: make(chan struct{}),
	}
	if o.tableTimeout != 0 {
		t.timeout = o.tableTimeout
	}
	var err error
	t.watch, err = watchDir(o.Dir, func(name string) {
		if filepath.Ext(name) == ".sst" {
			if f, err := os.OpenFile(filepath.Join(o.Dir, name), os.O_RDWR, 0); err == nil {
				t.events.Add(1)
				go t.follow(f)
			}
		}
	})
	return t, err
}

// attach is called once Badger is open.
func (t *tableWatcher) attach(db *badger.DB) (err error) {
	if t.pacer, err = startPacer(db, t.tuning); err == nil {
		close(t.attached)
	}
	return err
}

// paced returns the pacer; nil for a compaction that runs while Badger is still opening.
func (t *tableWatcher) paced() *pacer {
	select {
	case <-t.attached:
		return t.pacer
	default:
		return nil
	}
}

// detach is called before Badger is closed, which waits for the running compactions.
func (t *tableWatcher) detach() {
	t.closing.Store(true)
	if p := t.paced(); p != nil {
		p.stop()
	}
}

func (t *tableWatcher) close() error { return t.watch.Close() }

// onTable implements badgerLogger.onTable.
func (t *tableWatcher) onTable(compactor int, records, skipped uint64) {
	if records == 0 {
		return // Badger creates no table without records
	}
	p, size := t.paced(), t.tuning.TableBytes
	if p != nil {
		record := p.tree.Inputs().RecordBytes
		if p.tree.Codec() != options.None {
			// A table can exceed its size by the blocks that wait to be compressed, of which Badger allows six for each core.
			size += 6 * int64(runtime.NumCPU()) * int64(record)
		}
		size = min(size, int64(record*float64(records)))
		t.room.await(t, compactor, float64(records)/float64(records+skipped))
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	t.awaitTables(tablesInFlight - 1)
	if p != nil {
		p.await(size)
	}
	t.awaitSpace(size + spareBytes(size))
	if !t.log.requireMappings() {
		select {} // the compaction must not go on without this table
	}
	t.expect(records)
}

func (t *tableWatcher) expect(records uint64) *expectedTable {
	e := &expectedTable{records: records, made: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.expected = append(t.mu.expected, e)
	return e
}

// onCompacted implements badgerLogger.onCompacted.
func (t *tableWatcher) onCompacted(compactor int) {
	t.room.end(compactor)
	if p := t.paced(); p != nil {
		p.tree.TrimBuffers(tablesInFlight, 2*t.tuning.TableBytes)
	}
}

// awaitSpace delays a compaction until the disk has space for its next table. If a flush waits for that compaction,
// Apply would wait for ever, so the engine stops instead.
func (t *tableWatcher) awaitSpace(size int64) {
	for warned := false; ; time.Sleep(100 * time.Millisecond) {
		err := t.claim(size, t.keep)
		if err == nil {
			return
		}
		if !warned {
			t.log.to.Warn("a compaction waits for free disk space", "error", err)
			warned = true
			t.room.waiting.Add(1)
			defer t.room.waiting.Add(-1)
		}
		if lerr := t.pressed(); lerr != nil {
			t.log.fail(&BackgroundError{Err: errors.Join(err, lerr)})
			select {}
		}
	}
}

// errPressed: Apply waits for a flush, which waits for a compaction, or the engine closes.
var errPressed = errors.New("nothing can be written before the compaction has ended")

// pressed returns an error if a compaction must not wait any longer.
func (t *tableWatcher) pressed() error {
	logs, err := memLogIDs(t.dir)
	if err == nil && (len(logs) > t.waits+2 || t.closing.Load()) {
		err = errPressed
	}
	return err
}

// claim claims disk space for a table that Badger creates next.
func (t *tableWatcher) claim(bytes, keep int64) error {
	if err := t.disk.Claim(bytes, keep); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.claims = append(t.mu.claims, bytes)
	return nil
}

// allocate allocates the blocks of a table, and releases the claim that was made for it.
func (t *tableWatcher) allocate(f *os.File, size int64) error {
	err := vfs.Allocate(f, size)
	t.releaseClaim(size)
	if errors.Is(err, syscall.ENOSPC) {
		if err = t.disk.EnsureFree(size, 0); err == nil {
			err = vfs.Allocate(f, size)
		}
	}
	return err
}

// releaseClaim releases the claim that fits a table best, because it is not known which claim was made for it. Badger
// keeps all versions of a key in one table, so a table may be larger than every claim; then the largest claim is
// released.
func (t *tableWatcher) releaseClaim(size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.mu.claims) > 0 {
		slices.Sort(t.mu.claims)
		best, _ := slices.BinarySearch(t.mu.claims[:len(t.mu.claims)-1], size) // the smallest that suffices, or the last
		t.disk.ReleaseClaim(t.mu.claims[best])
		t.mu.claims = slices.Delete(t.mu.claims, best, best+1)
	} else {
		t.mu.unclaimed++
	}
}

// beginWrite is called before each write, which may start a flush.
func (t *tableWatcher) beginWrite() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.unclaimed = 0
}

// claimForFlush claims disk space for the table of a flush that the current write has started. Badger reports the flush
// after it has begun, so the table may have its blocks already, and then the claim is released at once.
func (t *tableWatcher) claimForFlush(bytes int64) error {
	if err := t.claim(bytes, 0); err != nil {
		return err
	}
	t.mu.Lock()
	overtaken := t.mu.unclaimed > 0
	t.mu.unclaimed = max(0, t.mu.unclaimed-1)
	t.mu.Unlock()
	if overtaken {
		t.releaseClaim(bytes)
	}
	return nil
}

// onTablesBegun implements badgerLogger.onTablesBegun.
func (t *tableWatcher) onTablesBegun() { t.awaitTables(0) }

// awaitTables waits until the tables that are expected now are durable, except for the newest ones.
func (t *tableWatcher) awaitTables(except int) {
	t.mu.Lock()
	expected := append([]*expectedTable(nil), t.mu.expected...) // also those of other compactions
	t.mu.Unlock()
	for _, e := range expected[:max(0, len(expected)-except)] {
		if !t.await(e) {
			t.log.fail(&BackgroundError{Err: fmt.Errorf("a table of %d records could not be made; no data is lost, and the compaction is repeated after a restart",
				e.records)})
			select {} // the compaction must not go on: it would delete its inputs
		}
	}
}

// await waits for a table. It gives up when nothing has happened to any table for the whole timeout.
func (t *tableWatcher) await(e *expectedTable) bool {
	const looks = 100
	tick := time.NewTicker(t.timeout / looks)
	defer tick.Stop()
	events := t.events.Load()
	for quiet := 0; quiet < looks; quiet++ { // counts ticks, not time: the machine may have been suspended
		select {
		case <-e.made:
			return true
		case <-t.log.failed:
			return false
		case <-tick.C:
			if now := t.events.Load(); now != events {
				events, quiet = now, 0
			}
		}
	}
	return false
}

// follow waits until a table is durable. Its file was opened before Badger can have synced it, so a sync error is
// reported here too.
func (t *tableWatcher) follow(f *os.File) {
	defer func() { _ = f.Close() }() // nothing was written through f
	records, err := t.finished(f)
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		if !errors.Is(err, errUnfinished) {
			t.log.fail(&BackgroundError{Err: fmt.Errorf("table %s: %w", filepath.Base(f.Name()), err)})
		}
		return
	}
	t.events.Add(1)
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, e := range t.mu.expected {
		if e.records == records {
			close(e.made)
			t.mu.expected = append(t.mu.expected[:i], t.mu.expected[i+1:]...)
			return
		}
	}
}

// errUnfinished: Badger removed the table, or never finished it.
var errUnfinished = errors.New("never finished")

// finished waits until a table is completely written, and returns its number of records. It allocates the file's blocks
// as soon as the file has its length: Badger writes through a mapping, and has touched only a few of its pages by then.
func (t *tableWatcher) finished(f *os.File) (records uint64, err error) {
	size := int64(0)
	for range t.timeout / tablePoll { // counts polls, not time: the process may have been paused
		info, err := f.Stat()
		if err != nil {
			return 0, err
		}
		switch {
		case info.Size() < size:
			return 0, errUnfinished // removed: a flush's table may be compacted at once
		case info.Size() > size:
			size = info.Size()
			if err := t.allocate(f, size); err != nil {
				return 0, err
			}
		}
		if records, ok := tablefile.Records(f, size); ok {
			return records, nil
		}
		time.Sleep(tablePoll)
	}
	return 0, errUnfinished
}
