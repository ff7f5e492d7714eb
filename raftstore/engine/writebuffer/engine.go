package writebuffer

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// Base is the engine behind the buffer. [engine.Badger] implements it, and documents Load and Err.
type Base interface {
	engine.Engine
	engine.Pressured
	engine.Rewriter
	Load(versions iter.Seq[engine.Record]) error
	Err() error
}

// Engine is a Base with a write buffer in front of it.
type Engine struct {
	base     Base
	capacity capacity // of each table

	tables  atomic.Pointer[tables] // replaced under mu
	maxSeq  atomic.Uint64
	discard atomic.Uint64

	mu struct {
		machine.Mutex
		flushEnded sync.Cond
		err        error // of a flush
	}
}

// tables are the buffered writes. Either table may be nil.
type tables struct {
	active   *table // receives the batches
	flushing *table // is being written to the base, or stays for good if that has failed
}

var _ interface {
	engine.Engine
	engine.Pressured
	engine.Rewriter
} = (*Engine)(nil)

// New puts a buffer in front of base, which from then on must be read, written and closed only through the result. The
// buffer takes up to memory bytes, and none while it is empty. With too little memory for a batch, the batch is written
// straight to the base.
func New(base Base, memory int64) *Engine {
	// There are two tables, and a flush allocates up to as much again for the base's copies of the keys.
	e := &Engine{base: base, capacity: capacityFor(memory/4, base.Limits())}
	e.mu.flushEnded.L = &e.mu
	e.tables.Store(&tables{})
	e.maxSeq.Store(uint64(base.MaxSeq()))
	return e
}

// Apply implements engine.Engine. It waits for the base only if both tables are full, or a batch is larger than a table.
func (e *Engine) Apply(batches []engine.Batch) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := cmp.Or(e.mu.err, e.base.Err(), engine.CheckBatches(batches, e.Limits(), e.MaxSeq())); err != nil {
		return err
	}
	last := e.MaxSeq()
	for i := range batches {
		if err := e.add(&batches[i], last); err != nil {
			return err
		}
		last = batches[i].Seq
	}
	e.maxSeq.Store(uint64(last))
	return nil
}

// Flushing reports whether a table is being written to the base. Otherwise Apply takes a small batch without waiting.
func (e *Engine) Flushing() bool { return e.tables.Load().flushing != nil }

// add writes the batch that follows the sequence last. REQUIRES: mu.
func (e *Engine) add(b *engine.Batch, last ids.Seq) error {
	switch t := e.tables.Load().active; {
	case len(b.Ops) == 0:
		return nil
	case t != nil && t.room().holds(b):
		t.add(b)
		return nil
	case !e.capacity.holds(b):
		if err := e.flushLocked(); err != nil {
			return err
		}
		return e.base.Apply([]engine.Batch{*b})
	}
	if err := e.startFlush(); err != nil {
		return err
	}
	t := newTable(e.capacity, last)
	t.add(b)
	e.tables.Store(&tables{active: t, flushing: e.tables.Load().flushing})
	return nil
}

// startFlush returns when the flush of the table that is active now has begun. REQUIRES: mu, which it may release.
func (e *Engine) startFlush() error {
	t := e.tables.Load().active
	for t != nil && e.mu.err == nil && e.tables.Load().active == t {
		if e.tables.Load().flushing != nil {
			e.mu.flushEnded.Wait()
			continue
		}
		e.tables.Store(&tables{flushing: t})
		go e.write(t)
	}
	return e.mu.err
}

// write writes a table to the base, and then takes it out of the buffer.
func (e *Engine) write(t *table) {
	err := e.base.Load(t.all)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.err = err
	if err == nil {
		e.tables.Store(&tables{active: e.tables.Load().active})
	}
	e.mu.flushEnded.Broadcast()
}

// flush returns when the base has all that was applied before the call. Apply goes on meanwhile.
func (e *Engine) flush() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.flushLocked()
}

func (e *Engine) flushLocked() error {
	if err := e.startFlush(); err != nil {
		return err
	}
	for t := e.tables.Load().flushing; t != nil && e.mu.err == nil && e.tables.Load().flushing == t; {
		e.mu.flushEnded.Wait()
	}
	return e.mu.err
}

// Sync implements engine.Engine.
func (e *Engine) Sync() error {
	if err := e.flush(); err != nil {
		return err
	}
	return e.base.Sync()
}

// Reclaim implements engine.Engine.
func (e *Engine) Reclaim() error { return e.base.Reclaim() }

// Rewrite implements engine.Rewriter.
func (e *Engine) Rewrite() (complete bool, err error) {
	if err := e.flush(); err != nil {
		return false, err
	}
	return e.base.Rewrite()
}

// Erase implements engine.Eraser. It returns errors.ErrUnsupported if the base does not.
func (e *Engine) Erase(ctx context.Context, seq ids.Seq, progress func(left int64)) error {
	base, ok := e.base.(engine.Eraser)
	if !ok {
		return errors.ErrUnsupported
	}
	if err := e.flush(); err != nil {
		return err
	}
	return base.Erase(ctx, seq, progress)
}

// UncompressedSize serves engine.UncompressedSize.
func (e *Engine) UncompressedSize() int64 { return engine.UncompressedSize(e.base) }

// ExcessVersions implements engine.Crowded.
func (e *Engine) ExcessVersions(multiple int) ids.Seq {
	if base, ok := e.base.(engine.Crowded); ok {
		return base.ExcessVersions(multiple)
	}
	return 0
}

// SetDiscard implements engine.Engine.
func (e *Engine) SetDiscard(seq ids.Seq) {
	for old := e.discard.Load(); old < uint64(seq) && !e.discard.CompareAndSwap(old, uint64(seq)); {
		old = e.discard.Load()
	}
	e.base.SetDiscard(seq)
}

// Undo implements engine.Engine.
func (e *Engine) Undo(seq ids.Seq) (ids.Seq, error) { return engine.Undo(e, seq) }

// MaxSeq implements engine.Engine.
func (e *Engine) MaxSeq() ids.Seq { return ids.Seq(e.maxSeq.Load()) }

// Pressure implements engine.Pressured.
func (e *Engine) Pressure() float64 { return e.base.Pressure() }

// Limits implements engine.Engine.
func (e *Engine) Limits() engine.Limits { return e.base.Limits() }

// Size implements engine.Engine.
func (e *Engine) Size() int64 { return e.base.Size() }

// Close implements engine.Engine. It flushes the buffer, and closes the base even if that fails.
func (e *Engine) Close() error {
	flushErr := e.flush()
	return cmp.Or(e.base.Close(), flushErr)
}
