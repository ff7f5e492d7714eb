package engine

import (
	"context"
	"errors"
	"slices"
	"sync"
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

// markerSeq is the version of fillers. It is at or below the discard sequence, so neither Versions nor Undo sees them.
const markerSeq ids.Seq = 1

// Rewrite implements Rewriter.
func (b *Badger) Rewrite() (complete bool, err error) {
	err = b.purge(context.Background(), ids.Seq(b.discard.Load()), func(int64) {})
	if errors.Is(err, ErrEraseInterrupted) {
		return false, nil
	}
	return err == nil, err
}

// purge removes the dead entries at or below seq from the tree. Without room for a flush, it still frees what it can.
func (b *Badger) purge(ctx context.Context, seq ids.Seq, progress func(left int64)) (err error) {
	b.purging.Lock()
	defer b.purging.Unlock()
	s := &sweeper{Badger: b, tree: b.tables.pacer.tree, seq: uint64(seq), progress: progress, clean: map[uint64]bool{}}
	hasRoom := b.hasRoomForFillers()
	if hasRoom && seq >= markerSeq {
		// Crash: Sync makes the removal of the flushed logs durable, before the tombstones that hide their records go.
		if err = b.flush(ctx); err == nil {
			err = b.Sync()
		}
	}
	if err == nil {
		err = b.compactLevel0(ctx)
	}
	if err != nil {
		return err
	}
	s.report()
	for range 2 {
		s.unfinished = false
		for level := 1; level <= b.lastLevel(); level++ {
			if err := s.sweep(ctx, level); err != nil {
				return err
			}
		}
		if hasRoom && !s.unfinished {
			progress(0)
			return nil
		}
	}
	return ErrEraseInterrupted
}

func (b *Badger) lastLevel() int { return b.db.Opts().MaxLevels - 1 }

// flush fills the active memtable, and waits until it is a table and its log is deleted.
func (b *Badger) flush(ctx context.Context) error {
	for n, first := 0, -1; ; n++ {
		// Fillers are not subject to admission control, so they must stay clear of a stall themselves.
		if err := b.poll(ctx, func() (bool, error) { return b.Pressure() < 1, nil }); err != nil {
			return err
		}
		batch := Batch{Seq: markerSeq, Ops: b.Filler(n)[fillerOps/2:]}
		b.writing.Lock()
		err := b.write([]Batch{batch}, batch.Bytes(), int64(len(batch.Ops)))
		active := b.logs.active
		b.writing.Unlock()
		switch {
		case err != nil:
			return err
		case first < 0:
			first = active
		case active > first:
			return b.poll(ctx, func() (bool, error) { return b.Flushed(active) })
		}
	}
}

// compactLevel0 compacts the tables that are in level 0 now, however few they are.
func (b *Badger) compactLevel0(ctx context.Context) error {
	if b.rewriteEnded() {
		return ErrEraseInterrupted // Flatten would stop the other compactor, and wait for the one that lacks room
	}
	tree := b.tables.pacer.tree
	// The tables are listed once Flatten has stopped the compactors, which might merge them within level 0.
	old := sync.OnceValue(func() []uint64 { return tree.TableIDs(0) })
	tree.Pad(b.lastLevel(), 1) // Flatten does nothing unless two levels have data
	defer tree.Pad(b.lastLevel(), -1)
	done := b.startFlatten(func() bool {
		return !slices.ContainsFunc(old(), func(id uint64) bool { return slices.Contains(tree.TableIDs(0), id) })
	})
	return b.poll(ctx, func() (bool, error) {
		select {
		case err := <-done:
			return true, err
		default:
			return false, nil
		}
	})
}

func (b *Badger) rewriteEnded() bool { return b.reclaimEnded() || b.tables.room.waiting.Load() > 0 }

// poll waits for a condition, unless the engine fails or the rewrite has to end.
func (b *Badger) poll(ctx context.Context, done func() (bool, error)) error {
	for ; ; time.Sleep(20 * time.Millisecond) {
		if err := b.log.failure(); err != nil {
			return err
		}
		if ctx.Err() != nil || b.rewriteEnded() {
			return ErrEraseInterrupted
		}
		if ok, err := done(); ok || err != nil {
			return err
		}
	}
}
