package enginetest

import (
	"bytes"
	"errors"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// A Crasher simulates a loss of power of an engine, and opens what is left of it.
type Crasher interface {
	// Synced is called after each successful Sync.
	Synced(e engine.Engine)
	// Crash ends e as a loss of power does, while during runs (its error is ignored), and opens what is left.
	Crash(e engine.Engine, during func()) engine.Engine
}

// sync makes a checkpoint, which later crashes go back to.
func (m *model) sync() {
	require.NoError(m.t, m.e.Sync())
	m.checkpoint, m.unsynced = m.last, nil
	if m.o.Crasher != nil {
		m.o.Crasher.Synced(m.e)
	}
}

// crash recovers as a store does: it undoes what survived above the checkpoint, and applies again what was lost.
func (m *model) crash() {
	old := m.e
	during := func() {}
	if m.rng.Intn(2) == 0 {
		batches := m.batches()
		during = func() { _ = old.Apply(batches) }
	}
	m.e = m.o.Crasher.Crash(old, during)
	m.checkSurvivors()
	for m.rng.Intn(4) == 0 {
		m.crashInUndo()
	}
	last, err := m.e.Undo(m.checkpoint)
	require.NoError(m.t, err)
	require.GreaterOrEqual(m.t, last, m.checkpoint)
	m.undone = slices.DeleteFunc(m.undone, func(u engine.Interval) bool { return u.After >= m.checkpoint })
	for key := range m.versions {
		m.wentBack(key, last)
	}
	m.undone = append(m.undone, engine.Interval{After: m.checkpoint, Last: last})
	m.last = last
	m.e.SetDiscard(m.discard)
	m.checkAll()
	m.replay()
}

// checkSurvivors checks what is left of the batches since the checkpoint. Unless they may be torn, each is there
// completely or not at all.
func (m *model) checkSurvivors() {
	for i := range m.unsynced {
		b := &m.unsynced[i]
		there := 0
		for _, op := range b.Ops {
			value, version, found, err := m.e.Get(op.Key, b.Seq)
			require.NoError(m.t, err)
			if version != b.Seq {
				continue
			}
			there++
			require.Equal(m.t, !op.Delete, found, "%q@%d", op.Key, b.Seq)
			require.True(m.t, bytes.Equal(op.Value, value), "%q@%d", op.Key, b.Seq)
		}
		if there != 0 && there != len(b.Ops) {
			require.True(m.t, m.o.TornBatches, "batch %d is torn: %d of %d operations", b.Seq, there, len(b.Ops))
			m.torn++
		}
		if len(b.Ops) > 0 {
			m.survived[there > 0]++
		}
	}
}

// crashInUndo interrupts an undo, and may lose a part of what the undo has written.
func (m *model) crashInUndo() {
	e := m.e
	limited := &stopping{Engine: e, left: m.rng.Intn(4)}
	m.e = m.o.Crasher.Crash(e, func() { _, _ = engine.Undo(limited, m.checkpoint) })
}

// stopping is an engine whose Apply fails after some calls. It accepts only small batches, so that an undo takes many.
type stopping struct {
	engine.Engine
	left int
}

func (s *stopping) Limits() engine.Limits {
	return engine.Limits{MaxBatchBytes: 300 << 10, MaxBatchOps: 20}
}

func (s *stopping) Apply(b []engine.Batch) error {
	s.left--
	if s.left < 0 {
		return errors.New("the power is gone")
	}
	return s.Engine.Apply(b)
}

// wentBack compares a key with its state at the checkpoint, and updates the model with the version at which the undo
// restored it, if it did.
func (m *model) wentBack(key string, last ids.Seq) {
	was, ok := m.at(key, m.checkpoint)
	value, v, found, err := m.e.Get([]byte(key), last)
	require.NoError(m.t, err)
	require.Equal(m.t, ok && !was.deleted, found, "%q after the crash, at the checkpoint %d", key, m.checkpoint)
	require.True(m.t, bytes.Equal(was.value, value), "%q after the crash, at the checkpoint %d", key, m.checkpoint)
	kept := slices.DeleteFunc(m.versions[key], func(x version) bool { return x.seq > m.checkpoint })
	switch {
	case v > m.checkpoint:
		kept = append(kept, version{v, was.value, !found})
	default:
		require.True(m.t, v == was.seq || v == 0 && was.seq <= m.discard, "%q: version %d, it was %d", key, v, was.seq)
	}
	m.versions[key] = kept
}

// replay applies a prefix of the lost batches again, at new sequences.
func (m *model) replay() {
	lost := m.unsynced
	m.unsynced = nil
	for _, b := range lost[:m.rng.Intn(len(lost)+1)] {
		m.last++
		b.Seq = m.last
		m.remember(b)
		require.NoError(m.t, m.e.Apply([]engine.Batch{b}))
	}
}

// remember adds a batch to the model.
func (m *model) remember(b engine.Batch) {
	for _, op := range b.Ops {
		m.versions[string(op.Key)] = append(m.versions[string(op.Key)], version{b.Seq, op.Value, op.Delete})
	}
	if m.o.Crasher != nil {
		m.unsynced = append(m.unsynced, b)
	}
}

// bound is the highest allowed discard sequence: with crashes it is the checkpoint.
func (m *model) bound() ids.Seq {
	if m.o.Crasher != nil {
		return m.checkpoint
	}
	return m.last
}
