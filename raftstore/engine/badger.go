package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
	"github.com/locuskv/locus/raftstore/engine/internal/scrub"
)

// Badger is the production Engine. See doc.go for how Badger is used, and which of its promises are not relied on.
type Badger struct {
	db     *badger.DB
	dir    string
	lock   *dirLock
	log    *badgerLogger
	logs   *memLogs
	tables *tableWatcher
	limits Limits

	compression Compression

	damage   *damageState
	synced   *syncedLogs
	scrubber *scrub.Scrubber
	hooks    *hooks

	writing   machine.Mutex // orders Apply and the writes of Rewrite
	maxSeq    atomic.Uint64
	iterators atomic.Int64

	purging     machine.Mutex // held by Reclaim, Rewrite and Erase; taken before flattening
	flattening  machine.Mutex // held while Badger's Flatten runs
	reclaimEnds chan struct{} // closed by EndReclaim
	endReclaim  sync.Once

	discarding sync.Mutex // keeps Badger's discard sequence in step with discard
	discard    atomic.Uint64
}

// hooks has the function fields of Badger, which must remain a comparable type.
type hooks struct {
	stopScrub func()      // returns when the scrub has ended
	flattened func() bool // says when the running Flatten is to end
}

var _ Engine = (*Badger)(nil)

// Apply implements Engine: one transaction per batch, committed at the batch's sequence. All transactions are sent
// before the first is waited for, so that Badger's writer takes them together; it keeps their order.
//
// It never uses a WriteBatch: that splits large batches, and omits the end markers by which Badger applies a torn
// transaction either whole or not at all.
func (b *Badger) Apply(batches []Batch) error {
	if err := b.log.failure(); err != nil {
		return err
	}
	bytes, ops, err := checkBatches(batches, b.limits, b.MaxSeq())
	if err != nil {
		return err
	}
	b.writing.Lock()
	defer b.writing.Unlock()
	if err := b.write(batches, bytes, ops); err != nil {
		return err
	}
	for _, batch := range slices.Backward(batches) {
		if len(batch.Ops) > 0 { // an empty batch leaves nothing in the log
			b.synced.written(b.logs.active, uint64(batch.Seq))
			break
		}
	}
	if n := len(batches); n > 0 {
		b.maxSeq.Store(uint64(batches[n-1].Seq))
	}
	return nil
}

// write commits batches that have so many bytes and operations together. REQUIRES: b.writing.
func (b *Badger) write(batches []Batch, bytes, ops int64) error {
	if err := b.logs.ensureSpace(bytes + ops*opMemory); err != nil {
		return err
	}
	commits := commits{ended: make(chan struct{})}
	commits.underWay.Store(1) // keeps ended open until all are sent
	var err error
	for i := 0; i < len(batches) && err == nil; i++ {
		err = b.send(&batches[i], &commits)
	}
	commits.done(err)
	select {
	case <-commits.ended:
	case <-b.log.failed:
		// Apply may be waiting for a flush that has failed and is not retried.
		return b.log.failure()
	}
	if err := commits.err; err != nil {
		return cmp.Or(b.log.failure(), fmt.Errorf("engine: apply: %w", err)) // a failure is the cause
	}
	return nil
}

// send hands a batch to Badger, which refers to the keys and values until the commit is done.
func (b *Badger) send(batch *Batch, c *commits) error {
	txn := b.db.NewTransactionAt(math.MaxUint64, true)
	defer txn.Discard()
	entries := make([]badger.Entry, len(batch.Ops)) // one allocation instead of one for each write
	for i := range batch.Ops {
		op := &batch.Ops[i]
		var err error
		if op.Delete {
			err = txn.Delete(op.Key)
		} else {
			entries[i].Key, entries[i].Value = op.Key, op.Value
			err = txn.SetEntry(&entries[i])
		}
		if err != nil {
			return fmt.Errorf("sequence %d, key %q: %w", batch.Seq, op.Key, err)
		}
	}
	c.underWay.Add(1)
	return txn.CommitAt(uint64(batch.Seq), c.done)
}

// commits tracks the transactions that were sent, and keeps their first error.
type commits struct {
	underWay atomic.Int64
	ended    chan struct{} // closed when all transactions are done
	failing  sync.Once
	err      error // may be read once ended is closed
}

func (c *commits) done(err error) {
	if err != nil {
		c.failing.Do(func() { c.err = err })
	}
	if c.underWay.Add(-1) == 0 {
		close(c.ended)
	}
}

// Get implements Engine.
func (b *Badger) Get(key []byte, seq ids.Seq) ([]byte, ids.Seq, bool, error) {
	if err := b.readable(seq); err != nil {
		return nil, 0, false, err
	}
	if len(key) == 0 {
		return nil, 0, false, nil
	}
	e, damaged, err := b.tables.pacer.tree.Get(key, uint64(seq))
	if err != nil {
		return nil, 0, false, fmt.Errorf("engine: get %q at sequence %d: %w", key, seq, b.damage.failRead(damaged, err))
	}
	if e.Version == 0 || e.Meta&lsm.MetaDeleted != 0 {
		return nil, ids.Seq(e.Version), false, nil
	}
	return e.Value, ids.Seq(e.Version), true, nil
}

func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// readable returns an error if seq is discarded, or the engine is damaged or closed.
func (b *Badger) readable(seq ids.Seq) error {
	if d := ids.Seq(b.discard.Load()); seq < d {
		return &DiscardedError{Seq: seq, Discard: d}
	}
	if err := b.damage.err(); err != nil {
		return err
	}
	if b.db.IsClosed() {
		return fmt.Errorf("engine: read: %w", badger.ErrDBClosed)
	}
	return nil
}

// Sync implements Engine.
//
// Badger's own Sync covers only the log of the active memtable. A batch that Apply returned for is in one of three
// places, and each of them is synced here or is durable already (read in the source of Badger 4.9.6):
//
//   - In the log (*.mem) of the active memtable, or of one that waits to be flushed. Badger does not sync the old log
//     when it rotates to a new memtable, so all of them are synced here. They are mapped files; on Linux fsync writes
//     back what was stored through a shared mapping.
//   - In a table (*.sst). The flush syncs the table's contents (msync), then writes and fsyncs its MANIFEST record, and
//     only then removes the memtable's log. Compactions do the same, and sync the directory. So a log that has been
//     removed in the meantime needs no sync: its content is in a table.
//   - In the value log (*.vlog): never, because values are smaller than its threshold. It is synced all the same, so
//     that the files that Badger expects exist after a crash.
//
// Batches that are applied while Sync runs may be durable or not; the caller relies only on those that Apply returned
// for before it called Sync. A log that is created while Sync runs holds only later batches.
//
// Crash: a flush does not sync the directory between creating its table and removing the log. It relies on the file
// system to make a new file's name durable with the file's fsync or msync, and to keep the order of a later removal, as
// ext4, XFS and Btrfs do. On other file systems the store may fail to open after a crash, and the error names the
// missing table.
func (b *Badger) Sync() error {
	if err := b.log.failure(); err != nil {
		return err
	}
	if err := b.synced.sync(b.syncFiles); err != nil {
		return fmt.Errorf("engine: sync: %w", b.damage.report(err))
	}
	return b.log.failure()
}

func (b *Badger) syncFiles() error {
	entries, err := os.ReadDir(b.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); strings.HasSuffix(name, ".mem") || strings.HasSuffix(name, ".vlog") {
			if err := fsync(filepath.Join(b.dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return fsync(b.dir)
}

func fsync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read only: nothing is written by closing it
	return f.Sync()
}

// Undo implements Engine.
func (b *Badger) Undo(seq ids.Seq) (ids.Seq, error) { return Undo(b, seq) }

// MaxSeq implements Engine. The engine tracks it itself, because asking Badger during a write is a data race.
func (b *Badger) MaxSeq() ids.Seq { return ids.Seq(b.maxSeq.Load()) }

// SetDiscard implements Engine.
func (b *Badger) SetDiscard(seq ids.Seq) {
	b.discarding.Lock()
	defer b.discarding.Unlock()
	if uint64(seq) <= b.discard.Load() {
		return
	}
	b.discard.Store(uint64(seq)) // first, so that no new reader starts below the sequence at which Badger drops versions
	b.db.SetDiscardTs(uint64(seq))
}

// Limits implements Engine.
func (b *Badger) Limits() Limits { return b.limits }

// flushGrace is how long Close waits for Badger after a background failure.
const flushGrace = 2 * time.Second

// Close implements Engine. It flushes the memtables into tables, so that the next open replays nothing. Badger retries
// a failed flush for ever. Therefore, after a failure, Close waits for flushGrace at most. Then it returns the failure,
// and the directory stays locked until the process ends. The same holds for a compaction that waits for space on a full
// disk.
func (b *Badger) Close() error {
	if b.iterators.Load() > 0 {
		return ErrOpenIterators
	}
	if b.db.IsClosed() {
		return nil
	}
	b.EndReclaim()
	b.hooks.stopScrub()
	b.tables.detach()
	b.purging.Lock()
	defer b.purging.Unlock()
	if err := b.logs.claimLastTable(); err != nil {
		return fmt.Errorf("engine: close: %w", &BackgroundError{Err: err})
	}
	closed := make(chan error, 1)
	go func() {
		b.flattening.Lock()
		defer b.flattening.Unlock()
		closed <- b.db.Close()
	}()
	var err error
	select {
	case err = <-closed:
	case <-b.log.failed:
		select {
		case err = <-closed:
		case <-time.After(flushGrace):
			return fmt.Errorf("engine: close: %w", b.log.failure())
		}
	}
	err = errors.Join(err, b.logs.close(), b.tables.close())
	if failed := b.log.failure(); failed != nil {
		err = failed
	}
	if err == nil {
		err = b.damage.report(b.synced.close())
	}
	released := b.lock.release()
	if err == nil {
		err = released
	}
	if err != nil {
		return fmt.Errorf("engine: close: %w", err)
	}
	return nil
}
