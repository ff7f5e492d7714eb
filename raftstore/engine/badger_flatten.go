package engine

import (
	"cmp"
	"fmt"
)

// Reclaim implements Engine. Data in memtables is not reclaimed: Badger flushes a memtable only when it is full, or at
// Close.
//
// Badger's Flatten stops normal compactions while it runs, and would run for as long as new tables are written. So
// Reclaim ends it once reclaimRotations memtables were filled since it began; Badger's normal compactions then free the
// rest.
func (b *Badger) Reclaim() error {
	b.purging.Lock() // Flatten fails if it meets a reserved table
	defer b.purging.Unlock()
	until := b.logs.rotations.Load() + reclaimRotations
	var err error
	select {
	case err = <-b.startFlatten(func() bool { return b.logs.rotations.Load() >= until }):
	case <-b.reclaimEnds:
	case <-b.log.failed:
	}
	return cmp.Or(b.log.failure(), err)
}

// startFlatten runs Badger's Flatten in the background, after any earlier one, and ends it before the first step for
// which enough returns true. A step may wait indefinitely for disk space, so the caller is free to abandon the result.
func (b *Badger) startFlatten(enough func() bool) <-chan error {
	done := make(chan error, 1)
	go func() {
		defer close(done)
		b.flattening.Lock()
		defer b.flattening.Unlock()
		if b.reclaimEnded() || b.log.failure() != nil { // Badger may be closed by now
			return
		}
		b.hooks.flattened = enough
		if err := b.runFlatten(); err != nil {
			done <- fmt.Errorf("engine: reclaim: %w", err)
		}
	}()
	return done
}

// EndReclaim makes a running Reclaim, Rewrite or Erase return, and later ones do nothing. The compaction step that is running is
// finished before Close returns.
func (b *Badger) EndReclaim() { b.endReclaim.Do(func() { close(b.reclaimEnds) }) }

// reclaimRotations is how many memtables may be filled while Reclaim runs.
const reclaimRotations = 4

// flattenStopped is the panic value by which checkFlatten ends Badger's Flatten.
type flattenStopped struct{}

func (b *Badger) runFlatten() (err error) {
	defer func() {
		if r := recover(); r != nil && r != any(flattenStopped{}) {
			panic(r)
		}
	}()
	return b.db.Flatten(1)
}

// checkFlatten is called from within Badger's Flatten before each of its steps, and panics to end it. Flatten has no
// other way to be cancelled. The panic is safe: no step is running then, and Flatten restarts normal compactions in a
// deferred call.
func (b *Badger) checkFlatten() {
	if b.reclaimEnded() || b.hooks.flattened() {
		panic(flattenStopped{})
	}
}

func (b *Badger) reclaimEnded() bool {
	select {
	case <-b.reclaimEnds:
		return true
	default:
		return false
	}
}
