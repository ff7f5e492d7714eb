// Package mismatch tells a goroutine that Badger has met a wrong checksum on its behalf.
//
// Badger 4.9.6 treats a block whose checksum fails as the end of its table, and drops the error. Before that, it formats
// the exported variable y.ErrChecksumMismatch on the goroutine that reads the block. This package replaces the variable
// with an error of the same text that records which goroutine formats it. The variable is shared by all databases of
// the process, but a goroutine reads one database at a time, so a mismatch is attributed exactly.
package mismatch

import (
	"bytes"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/y"
)

var (
	// events counts mismatches.
	events atomic.Uint64
	// met maps a goroutine's id to the value of events at its last mismatch, until Watch.Met removes it. A goroutine
	// that meets damage without a Watch leaves one entry behind.
	met sync.Map
)

func init() { y.ErrChecksumMismatch = recorder{y.ErrChecksumMismatch} }

type recorder struct{ original error }

func (r recorder) Error() string {
	met.Store(GoroutineID(), events.Add(1))
	return r.original.Error()
}

// Watch observes the mismatches after some moment. The zero value observes all since the process began.
type Watch struct{ seen uint64 }

// NewWatch observes the mismatches from now on.
func NewWatch() Watch { return Watch{events.Load()} }

// Met reports whether the calling goroutine has met a mismatch, and restarts the watch. It takes microseconds.
func (w *Watch) Met() bool {
	since := w.seen
	w.seen = events.Load()
	at, ok := met.LoadAndDelete(GoroutineID())
	return ok && at.(uint64) > since
}

// GoroutineID takes the caller's id from the start of a stack trace: "goroutine 17 [running]:". Ids are never reused.
func GoroutineID() string {
	var buf [64]byte
	return string(bytes.Fields(buf[:runtime.Stack(buf[:], false)])[1])
}
