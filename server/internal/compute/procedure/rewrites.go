package procedure

import (
	"errors"
	"sync/atomic"

	"github.com/locuskv/locus/internal/structures/fulltx"
)

// errRewritten ends a run in which two calls have written one key. A transaction keeps only the last write of a key,
// but each call's write has to be a change of its own (rule A5).
var errRewritten = errors.New("two calls of a transaction write the same key")

// writers notices when a call writes a key that an earlier call of the run has written.
type writers struct {
	call      int // the index of the current call
	first     map[writtenKey]int
	rewritten bool
}

type writtenKey struct{ keyspace, key string }

// Before implements fulltx.Hooks.
func (w *writers) Before(a *fulltx.Access) error {
	if a.Kind != fulltx.Write && a.Kind != fulltx.Add {
		return nil
	}
	key := writtenKey{a.Keyspace, string(a.Key)}
	if first, written := w.first[key]; !written {
		w.first[key] = w.call
	} else if first != w.call {
		w.rewritten = true
	}
	return nil
}

// After implements fulltx.Hooks.
func (w *writers) After(_ *fulltx.Access, err error) error { return err }

// limitedBatches is the number of batches for which a BatchLimit lasts.
const limitedBatches = 16

// BatchLimit remembers how many calls of a job have fitted into one transaction before one rewrote a key. Otherwise
// every batch of a job that updates a total would run twice. The zero value has no limit. It is safe for concurrent
// use.
type BatchLimit struct {
	calls, batchesLeft atomic.Int64
}

func (l *BatchLimit) set(calls int) {
	l.calls.Store(int64(calls))
	l.batchesLeft.Store(limitedBatches)
}

// next returns how many of the waiting calls the next batch should make.
func (l *BatchLimit) next(waiting int) int {
	if l.batchesLeft.Add(-1) < 0 {
		return waiting
	}
	return min(waiting, int(l.calls.Load()))
}
