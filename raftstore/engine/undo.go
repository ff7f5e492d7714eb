package engine

import (
	"bytes"
	"fmt"

	"github.com/locuskv/locus/internal/ids"
)

// Bounds of one batch of an undo: small enough for every engine, and large enough that there are few batches.
const (
	undoBatchBytes = 1 << 20
	undoBatchOps   = 4096
)

// Rule E5: The rollback covers every version.
// The rollback examines all versions, including tombstones, and uses the same cutoff sequence for all ranges. It
// restores each key separately, because a crash can leave part of a batch.
//
// Without it: a key is deleted after the checkpoint, and the rollback skips the tombstone. The key is then missing at
// an applied index at which the other replicas have it.
//
// Also enforced in raftstore/store_checkpoint.go (checkpointNow).
//
// Tests: TestMemoryModel, TestBadgerModel, TestBadgerKillReopenUndo, TestUndoAfterATornFlush in engine; the simulation.

// Undo implements Engine.Undo with the engine's other methods. It is a function of its own so that tests can interrupt
// it between any two batches.
//
// A key has a version above seq exactly if its newest version, which may be a tombstone, is above seq. So one iteration
// with Since finds all keys that must be restored. Their old values are read at seq; the discard sequence keeps them
// available.
//
// Crash: nothing written here is durable before the caller's next Sync, and any subset of the batches written so far
// may survive. All of them are above seq, so another run finds the same keys, including those already restored, and
// ends in the same state. A key whose newest value equals its value at seq is left alone. If a crash loses the write
// that made them equal, the versions above seq that remain are found by the next run.
func Undo(e Engine, seq ids.Seq) (ids.Seq, error) {
	last := max(seq, e.MaxSeq())
	it := e.NewIterator(IterOptions{Seq: last, Since: seq, Tombstones: true})
	defer it.Close()

	u := undo{engine: e, last: last, limits: undoLimits(e.Limits())}
	for ; it.Valid(); it.Next() {
		op, changed, err := undoOp(e, it, seq)
		if err != nil {
			return 0, err
		}
		if !changed {
			continue
		}
		if err := u.add(op); err != nil {
			return 0, err
		}
	}
	if err := it.Err(); err != nil {
		return 0, fmt.Errorf("engine: undo to sequence %d: %w", seq, err)
	}
	if err := u.flush(); err != nil {
		return 0, err
	}
	return u.last, nil
}

// undoOp returns the operation that restores the iterator's key to its state at seq; changed is false if the key has
// that state already.
func undoOp(e Engine, it Iterator, seq ids.Seq) (op Op, changed bool, err error) {
	key := bytes.Clone(it.Key())
	value, _, found, err := e.Get(key, seq)
	switch {
	case err != nil:
		return Op{}, false, fmt.Errorf("engine: undo to sequence %d: %w", seq, err)
	case !found:
		return Op{Key: key, Delete: true}, !it.Deleted(), nil
	default:
		same := !it.Deleted() && bytes.Equal(value, it.Value())
		return Op{Key: key, Value: value}, !same, nil
	}
}

func undoLimits(l Limits) Limits {
	return Limits{
		MaxBatchBytes: min(l.MaxBatchBytes, undoBatchBytes),
		MaxBatchOps:   min(l.MaxBatchOps, undoBatchOps),
	}
}

// undo collects operations into bounded batches.
type undo struct {
	engine Engine
	limits Limits
	last   ids.Seq // highest sequence used
	ops    []Op
	bytes  int64
}

func (u *undo) add(op Op) error {
	n := op.Bytes()
	if int64(len(u.ops)) == u.limits.MaxBatchOps || (len(u.ops) > 0 && u.bytes+n > u.limits.MaxBatchBytes) {
		if err := u.flush(); err != nil {
			return err
		}
	}
	u.ops = append(u.ops, op)
	u.bytes += n
	return nil
}

func (u *undo) flush() error {
	if len(u.ops) == 0 {
		return nil
	}
	if err := u.engine.Apply([]Batch{{Seq: u.last + 1, Ops: u.ops}}); err != nil {
		return fmt.Errorf("engine: undo: %w", err)
	}
	u.last++
	u.ops, u.bytes = u.ops[:0], 0
	return nil
}
