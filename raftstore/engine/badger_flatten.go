package engine

import "fmt"

// Reclaim implements Engine. Data in memtables is not reclaimed: Badger flushes a memtable only when it is full, or at
// Close.
//
// Badger's Flatten stops normal compactions while it runs, and would run for as long as new tables are written. So
// Reclaim ends it once reclaimRotations memtables were filled since it began; Badger's normal compactions then free the
// rest.
func (b *Badger) Reclaim() error {
	until := b.logs.rotations.Load() + reclaimRotations
	return b.flatten(func() bool { return b.logs.rotations.Load() >= until })
}

// flatten runs Badger's Flatten, and ends it before the first step for which enough returns true.
func (b *Badger) flatten(enough func() bool) error {
	if err := b.log.failure(); err != nil {
		return err
	}
	done := make(chan error, 1)
	b.flattening.Lock()
	go func() {
		defer b.flattening.Unlock()
		b.hooks.flattened = enough
		done <- b.runFlatten()
	}()
	var err error
	select {
	case err = <-done:
	case <-b.reclaimEnds:
	case <-b.log.failed:
	}
	if failed := b.log.failure(); failed != nil {
		return failed
	}
	if err != nil {
		return fmt.Errorf("engine: reclaim: %w", err)
	}
	return nil
}

// EndReclaim makes a running Reclaim or Rewrite return at once, and later ones do nothing. The compaction step that is running is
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
