package engine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/dgraph-io/badger/v4"
)

// FormatVersion is the version of the engine's format (docs/internals/format.md). Badger's MANIFEST stores it as the
// application's magic number; a directory with another version is refused.
const FormatVersion = 1

// badgerFormat is the version of Badger's own format that the release in go.mod reads.
const badgerFormat = 8

// OpenBadger opens the engine in a directory, or creates it. An error that Badger finds in the directory is an
// *OpenError.
//
// The discard sequence begins at 0, and nothing is dropped until SetDiscard is called.
func OpenBadger(o BadgerOptions) (*Badger, error) {
	if err := cmp.Or(o.Validate(), CheckDependencies()); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	lock, err := lockDir(o.Dir)
	if err != nil {
		return nil, err
	}
	b, err := openLocked(o, lock)
	if err != nil {
		return nil, errors.Join(err, lock.release())
	}
	return b, nil
}

func openLocked(o BadgerOptions, lock *dirLock) (*Badger, error) {
	if err := checkManifest(o.Dir); err != nil {
		return nil, err
	}
	if err := removeEmptyLogs(o.Dir); err != nil {
		return nil, err
	}
	// This comes before anything is written, because the disk may have no free byte.
	if err := ensureSpaceToOpen(o); err != nil {
		return nil, err
	}
	if err := checkMappingsToOpen(o.Dir); err != nil {
		return nil, &OpenError{Dir: o.Dir, Err: err}
	}
	if err := checkSyncedManifest(o.Dir); err != nil {
		return nil, openError(o.Dir, err)
	}
	if err := errors.Join(lock.sign(), repairManifest(o.Dir)); err != nil {
		return nil, &OpenError{Dir: o.Dir, Detail: err.Error(), Err: ErrUnusable}
	}
	if err := checkRecordedDamage(o.Dir); err != nil {
		return nil, openError(o.Dir, err)
	}
	flushed, compressed, err := verifyAtOpen(o)
	if err != nil {
		return nil, openError(o.Dir, err)
	}
	o.watchReads = compressed || o.Compression.Enabled()
	b := &Badger{hooks: &hooks{}, dir: o.Dir, lock: lock, log: newBadgerLogger(o.Logger), reclaimEnds: make(chan struct{})}
	b.damage = &damageState{dir: o.Dir, log: b.log}
	if b.synced, err = openSyncedLogs(o.Dir, flushed); err != nil {
		return nil, openError(o.Dir, err)
	}
	if b.tables, err = newTableWatcher(o, b.log); err != nil {
		return nil, &OpenError{Dir: o.Dir, Detail: err.Error(), Err: ErrUnusable}
	}
	if err := b.open(o); err != nil {
		return nil, errors.Join(err, b.tables.close())
	}
	b.startScrub(o)
	return b, nil
}

// open opens Badger. The callbacks are set first, so that no file is written without them.
func (b *Badger) open(o BadgerOptions) error {
	guard := newCompactionGuard(b.damage)
	b.log.onTable = func(compactor int, records, skipped uint64) {
		guard.hold(guard.onTable(compactor))
		b.tables.onTable(compactor, records, skipped)
	}
	b.log.onTablesBegun = func() {
		guard.hold(guard.onTablesBegun())
		if tree := guard.tree.Load(); tree != nil { // while Badger opens, it has no discard sequence and drops nothing
			guard.hold(b.damage.report(b.synced.forget(tree.MaxVersion())))
		}
		b.tables.onTablesBegun()
	}
	b.log.onCompacted = func(compactor int) {
		guard.onCompacted(compactor)
		b.tables.onCompacted(compactor)
	}
	var recording sync.Mutex // several goroutines can fail together, and would share one temporary file
	b.log.onFailure = func() {
		recording.Lock()
		defer recording.Unlock()
		if err := recordUnmade(o.Dir); err != nil {
			o.Logger.Error("can't record which tables are missing after a failure", "error", err)
		}
	}
	b.log.onFlatten = b.checkFlatten
	var err error
	if b.db, err = badger.OpenManaged(badgerOptions(o, b.log)); err != nil {
		return explainRefusal(o.Dir, err)
	}
	if err = b.tables.attach(b.db); err == nil {
		guard.tree.Store(b.tables.pacer.tree)
		b.tables.pacer.tree.WatchReads(func(table uint64, err error) { guard.hold(b.damage.failRead(table, err)) })
		err = b.check(o)
	}
	if err == nil {
		b.logs, err = openMemLogs(o, b.log, b.tables)
	}
	if err != nil {
		b.tables.detach()
		return errors.Join(err, b.db.Close())
	}
	b.log.onRotate = func() {
		b.synced.written(b.logs.active, b.tables.pacer.tree.MemTableVersion())
		b.logs.onRotate()
		b.log.requireMappings()
	}
	b.compression = o.Compression
	if !o.DeferCompression {
		b.StartCompression()
	}
	b.maxSeq.Store(b.db.MaxVersion())
	return nil
}

// ensureSpaceToOpen makes sure that the disk has space for what Badger writes while it opens: some small files, and the
// tables of the memtables that were not flushed. Those tables are written one after another, and each frees the blocks
// of its log, so space for the largest is enough.
func ensureSpaceToOpen(o BadgerOptions) error {
	need := int64(0)
	ids, err := memLogIDs(o.Dir)
	if err != nil {
		return &OpenError{Dir: o.Dir, Detail: err.Error(), Err: ErrUnusable}
	}
	for _, id := range ids {
		if info, err := os.Stat(memLogName(o.Dir, id)); err == nil {
			need = max(need, tableBytes(blocks(info)))
		}
	}
	const smallFiles = 8 << 20
	if err := o.Reserve.EnsureFree(need+smallFiles, 0); err != nil {
		return fmt.Errorf("engine: open %s: %w", o.Dir, err)
	}
	return nil
}

// removeEmptyLogs deletes memtable and value logs of length 0. Crash: Badger creates such a file and sets its length in
// two steps; a process that is killed in between leaves an empty file, which Badger refuses to open.
func removeEmptyLogs(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return &OpenError{Dir: dir, Detail: err.Error(), Err: ErrUnusable}
	}
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext != ".mem" && ext != ".vlog" {
			continue
		}
		info, err := e.Info()
		if err == nil && info.Size() == 0 {
			err = os.Remove(filepath.Join(dir, e.Name()))
		}
		if err != nil {
			return &OpenError{Dir: dir, Detail: err.Error(), Err: ErrUnusable}
		}
	}
	return nil
}

// check checks an open database before it is used.
func (b *Badger) check(o BadgerOptions) error {
	// Badger opens without a table that it can't read, and only logs that: data would be lost silently.
	if err := b.log.failure(); err != nil {
		return &OpenError{Dir: o.Dir, Detail: err.Error(), Err: ErrCorrupt}
	}
	b.limits = batchLimits(b.db.MaxBatchSize(), b.db.MaxBatchCount())
	if b.limits.MaxBatchBytes < o.MinBatchBytes {
		return fmt.Errorf("engine: the largest batch with MemTableBytes %d is %d bytes, and must be at least %d",
			o.MemTableBytes, b.limits.MaxBatchBytes, o.MinBatchBytes)
	}
	return nil
}

// batchLimits stays a 64th below Badger's own limits, to leave room for what Badger adds to each transaction. Badger
// counts at most 12 bytes for an operation beside its key and value; OpOverhead counts 16.
func batchLimits(bytes, count int64) Limits {
	return Limits{MaxBatchBytes: bytes - bytes/64, MaxBatchOps: count - count/64}
}

// checkManifest refuses a directory of another format before Badger opens it.
func checkManifest(dir string) error {
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return &OpenError{Dir: dir, Detail: err.Error(), Err: ErrUnusable}
	}
	defer func() { _ = f.Close() }()

	var head [8]byte // "Bdgr", u16 FormatVersion, u16 badgerFormat; big endian
	if _, err := io.ReadFull(f, head[:]); err != nil || string(head[:4]) != "Bdgr" {
		return &OpenError{Dir: dir, Detail: "MANIFEST has an invalid header", Err: ErrCorrupt}
	}
	ours, theirs := binary.BigEndian.Uint16(head[4:]), binary.BigEndian.Uint16(head[6:])
	if ours != FormatVersion || theirs != badgerFormat {
		return &OpenError{Dir: dir, Err: ErrNewerFormat, Detail: fmt.Sprintf(
			"engine format %d over Badger format %d, this release reads %d over %d", ours, theirs, FormatVersion, badgerFormat)}
	}
	return nil
}
