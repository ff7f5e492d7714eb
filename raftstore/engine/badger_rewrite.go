package engine

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// Rewriter is an engine that can free all dead space in small steps, while it takes writes at any rate.
type Rewriter interface {
	// Rewrite frees the space of all versions and tombstones that may be dropped when it is called, in memory or in files.
	// complete is false if the engine is closing, or if the disk was too full to reach all of them. Only one call may run at
	// a time.
	Rewrite() (complete bool, err error)
}

var _ Rewriter = (*Badger)(nil)

// A compaction takes one table and all tables of the next level that it overlaps. A table with few keys that lie far
// apart would take the whole store with it, in one step that needs as much free space and holds up level 0. Badger ends a
// table early if it overlaps fenceTables tables of the level below, but checks that only once in fenceKeys keys. So
// Rewrite writes a fence of that many tombstones at every fenceTables-th table of the last level.
const (
	fenceTables = 10
	fenceKeys   = 5000
	// fencePrefix bounds the part of a fence's keys that is taken from a real key.
	fencePrefix = 2048
	// markerSeq is the version of fences and fillers. It is at or below the discard sequence, so neither Versions nor
	// Undo sees them, and the last level drops them. It is below every later version of a real key.
	markerSeq ids.Seq = 1
)

// errRewriteEnded reports that EndReclaim was called, or that a compaction lacks disk space.
var errRewriteEnded = errors.New("the rewrite was ended")

// Rewrite implements Rewriter. It writes fences, flushes them, and has Badger's own compactors move one level after
// another down to the last one, at their usual pace.
func (b *Badger) Rewrite() (complete bool, err error) {
	if complete = b.hasRoomForFillers() && b.discard.Load() >= uint64(markerSeq); complete {
		if err = b.writeFences(); err == nil {
			err = b.flush()
		}
	}
	if err == nil {
		err = b.compactLevel0()
	}
	for level := 1; err == nil && level < b.lastLevel(); level++ {
		err = b.drain(level)
	}
	if errors.Is(err, errRewriteEnded) {
		return false, nil
	}
	return complete && err == nil, err
}

func (b *Badger) lastLevel() int { return b.db.Opts().MaxLevels - 1 }

// writeFences writes tombstones of keys that nobody uses, because they contain 128 random bits.
func (b *Badger) writeFences() error {
	const batchKeys = 250 // within the smallest engine's limit of a batch
	first, unique := b.tables.pacer.tree.FirstKeys(b.lastLevel()), []byte(rand.Text())
	for i := fenceTables; i < len(first); i += fenceTables {
		prefix := slices.Clip(slices.Concat(first[i][:min(len(first[i]), fencePrefix)], unique))
		ops := make([]Op, fenceKeys)
		for n := range ops {
			ops[n] = Op{Key: binary.BigEndian.AppendUint16(prefix, uint16(n)), Delete: true}
		}
		for batch := range slices.Chunk(ops, batchKeys) {
			if _, err := b.writeMarkers(batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush fills the active memtable, and waits until it is a table.
func (b *Badger) flush() error {
	for n, first := 0, -1; ; n++ {
		active, err := b.writeMarkers(b.Filler(n)[fillerOps/2:])
		switch {
		case err != nil:
			return err
		case first < 0:
			first = active
		case active > first:
			return b.poll(func() (bool, error) { return b.Flushed(active) })
		}
	}
}

// writeMarkers writes tombstones between two calls of Apply, and returns the number of the memtable that has them.
func (b *Badger) writeMarkers(ops []Op) (memtable int, err error) {
	// Markers are not subject to admission control, so they must stay clear of a stall themselves.
	if err := b.poll(func() (bool, error) { return b.Pressure() < 1, nil }); err != nil {
		return 0, err
	}
	batch := Batch{Seq: markerSeq, Ops: ops}
	b.writing.Lock()
	defer b.writing.Unlock()
	if err := b.write([]Batch{batch}, batch.Bytes(), int64(len(ops))); err != nil {
		return 0, err
	}
	return b.logs.active, nil
}

// compactLevel0 compacts the tables that are in level 0 now, however few they are.
func (b *Badger) compactLevel0() error {
	if b.rewriteEnded() {
		return errRewriteEnded // Flatten would stop the other compactor, and wait for the one that lacks room
	}
	tree := b.tables.pacer.tree
	old := tree.TableIDs(0)
	tree.Pad(b.lastLevel(), 1) // Flatten does nothing unless two levels have data
	defer tree.Pad(b.lastLevel(), 0)
	done := b.startFlatten(func() bool {
		return !slices.ContainsFunc(tree.TableIDs(0), func(id uint64) bool { return slices.Contains(old, id) })
	})
	return b.poll(func() (bool, error) {
		select {
		case err := <-done:
			return true, err
		default:
			return false, nil
		}
	})
}

// drain has the compactors move as many tables out of a level as it has now. It pauses while level 0 needs them.
func (b *Badger) drain(level int) error {
	p := b.tables.pacer
	defer p.tree.Pad(level, 0)
	goal := p.steps[level].Load() + int64(p.tree.Levels()[level].NumTables)
	return b.poll(func() (bool, error) {
		levels := p.tree.Levels()
		l, padding := levels[level], int64(0)
		if l.NumTables == 0 || p.steps[level].Load() >= goal {
			return true, nil
		}
		if levels[0].NumTables < p.tuning.Level0Tables {
			padding = max(0, l.TargetSize-l.Size)
		}
		p.tree.Pad(level, padding)
		return false, nil
	})
}

func (b *Badger) rewriteEnded() bool { return b.reclaimEnded() || b.tables.room.waiting.Load() > 0 }

// poll waits for a condition, unless the engine fails or the rewrite has to end.
func (b *Badger) poll(done func() (bool, error)) error {
	for ; ; time.Sleep(20 * time.Millisecond) {
		if err := b.log.failure(); err != nil {
			return err
		}
		if b.rewriteEnded() {
			return errRewriteEnded
		}
		if ok, err := done(); ok || err != nil {
			return err
		}
	}
}
