package engine

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
)

// badgerLogger forwards Badger's log messages, and remembers the first error.
//
// Badger only logs the errors of its background work: it retries a failed flush (a full disk, an fsync error) for ever,
// and leaves out a table that it can't read. An engine that has logged an error is not used any more.
//
// Some log messages are also the only sign of an event inside Badger. Badger calls the logger synchronously, on the
// goroutine that does the work, so the on... callbacks can delay or stop that work. The message texts are those of the
// release in go.mod. These tests fail when they change: TestBadgerLogsHaveTheirBlocks, TestBadgerLosesNoTable,
// TestBadgerReclaimEnds, TestBadgerOpensAfterAFailedManifestSync.
type badgerLogger struct {
	to     *slog.Logger
	first  atomic.Pointer[BackgroundError]
	failed chan struct{} // closed with the first error

	// onRotate: the active memtable was handed to the flush, and Badger creates a new one next. Badger's lock is held.
	onRotate func()
	// onTable: a compaction has collected the records of a table, and creates its file next. skipped is how many records
	// it dropped on the way.
	onTable func(compactor int, records, skipped uint64)
	// onCompacted: a compaction has ended, and its inputs are deleted.
	onCompacted func(compactor int)
	// onTablesBegun: one part of a compaction has started to write all of its tables. The compaction goes on, and
	// replaces its inputs, only after the callback returns.
	onTablesBegun func()
	// onFlatten: Flatten is about to run another compaction. It is called on the goroutine that called Flatten.
	onFlatten func()
	// onFailure is called with each error, before the first one is reported to anyone.
	onFailure func()
}

// Badger's messages are recognized by their format strings.
const (
	msgRotate      = "Flushing memtable, mt.size=%d size of flushChan: %d\n"
	msgTable       = "[%d] LOG Compact. Added %d keys. Skipped %d keys. Iteration took: %v"
	msgTablesBegun = "Discard stats: %v"
	msgCompacted   = "[Compactor: %d] Compaction for level: %d DONE"
	msgFlatten     = "Attempting to compact with %+v\n"
	// msgCompactionFailed is a warning in Badger, which retries the compaction. But the failure may have left the
	// MANIFEST with tables that were deleted.
	msgCompactionFailed = "[Compactor: %d] LOG Compact FAILED with error: %+v: %+v"
	// msgFlushFailed: Badger retries the flush every second, for ever.
	msgFlushFailed = "error flushing memtable to disk: %v, retrying"
	// levelsChanged begins the only error of a compaction that is harmless: the levels changed after it was planned.
	levelsChanged = "there is a non-empty level "
)

func newBadgerLogger(to *slog.Logger) *badgerLogger {
	nothing := func() {}
	return &badgerLogger{
		to: to, failed: make(chan struct{}),
		onRotate: nothing, onTable: func(int, uint64, uint64) {}, onCompacted: func(int) {}, onTablesBegun: nothing, onFlatten: nothing, onFailure: nothing,
	}
}

// BackgroundError is an error of Badger's background work, or of the code that watches it. It stops the engine: Apply,
// Sync and Close return it from then on.
type BackgroundError struct {
	Message string // Badger's message; empty if the error is not Badger's
	Err     error  // the cause, if it is known: an errno, or a *vfs.FullError
}

func (e *BackgroundError) Error() string {
	switch {
	case e.Message == "":
		return explainNoMemory("engine: " + e.Err.Error())
	case e.Err == syscall.ENOSPC:
		return "engine: the disk is full: badger: " + e.Message
	}
	return explainNoMemory("engine: badger: " + e.Message)
}

// Unwrap returns Err.
func (e *BackgroundError) Unwrap() error { return e.Err }

func (l *badgerLogger) failure() error {
	if e := l.first.Load(); e != nil {
		return e
	}
	return nil
}

// fail stops the engine. The first error is kept.
func (l *badgerLogger) fail(e *BackgroundError) {
	l.onFailure()
	if l.first.CompareAndSwap(nil, e) {
		close(l.failed)
	}
}

// failWith stops the engine with an error that Badger logged. Badger does not wrap its errors, so the cause is
// recognized by its text.
func (l *badgerLogger) failWith(m string) {
	e := &BackgroundError{Message: m}
	if strings.Contains(m, syscall.ENOSPC.Error()) {
		e.Err = syscall.ENOSPC
	}
	l.fail(e)
	l.to.Error("engine", "badger", m)
}

// Errorf stops the engine. It also blocks Badger's flush for ever, because each retry would leave the same damage.
func (l *badgerLogger) Errorf(format string, args ...any) {
	l.failWith(message(format, args))
	if format == msgFlushFailed {
		select {}
	}
}

func (l *badgerLogger) Warningf(format string, args ...any) {
	if format == msgCompactionFailed && !strings.HasPrefix(fmt.Sprint(args[1]), levelsChanged) {
		l.failWith(fmt.Sprintf("a compaction failed: %v", args[1]))
		select {}
	}
	l.to.Warn("engine", "badger", message(format, args))
}

// Infof logs at debug level: Badger's information is detail here.
func (l *badgerLogger) Infof(format string, args ...any) {
	if format == msgFlatten {
		l.onFlatten()
	}
	l.to.Debug("engine", "badger", message(format, args))
}

// Debugf only calls the callbacks and drops the message, because Badger writes several per transaction.
func (l *badgerLogger) Debugf(format string, args ...any) {
	switch format {
	case msgRotate:
		l.onRotate()
	case msgTable:
		l.onTable(args[0].(int), args[1].(uint64), args[2].(uint64))
	case msgCompacted:
		l.onCompacted(args[0].(int))
	case msgTablesBegun:
		l.onTablesBegun()
	}
}

func message(format string, args []any) string {
	return strings.TrimSpace(fmt.Sprintf(format, args...))
}
