package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/merge"
)

// These assertions describe a valid entry. The leaseholder makes them before it proposes the entry, where a failure
// stops one node and leaves the log intact. In the applier it would stop every replica, again after each restart. So
// the applier repeats those that concern an entry's keys and descriptors only if invariant.Enabled is set.

// assertWrites checks the writes of one part of an entry of the range d. It is costly.
func assertWrites(d *topology.Descriptor, e *entry.Batch) {
	data, local := make(map[string]bool, len(e.Data)), make(map[string]bool, len(e.Local))
	for _, w := range e.Data {
		invariant.Check(d.Span.Contains(w.Key), "range %s writes %q outside of %s (I3)", d.ID, w.Key, d.Span)
		invariant.Check(!data[string(w.Key)], "range %s writes %q twice in one part (A5)", d.ID, w.Key)
		invariant.Check(w.TS < e.TS, "range %s: the entry at %s has a write from %s (T8, I14)", d.ID, e.TS, w.TS)
		invariant.Check(e.Sweep == nil || w.Delete, "range %s: a sweep puts %q (C10)", d.ID, w.Key)
		data[string(w.Key)] = true
	}
	for _, w := range e.Local {
		invariant.Check(!local[string(w.Suffix)],
			"range %s writes its record %q twice in one entry (B4)", d.ID, w.Suffix)
		local[string(w.Suffix)] = true
	}
}

// assertUnlocked checks that no transaction has locked a key that a command writes.
func (b *batch) assertUnlocked(writes []entry.DataWrite) {
	for i := 0; i < len(writes) && b.q.locks.Len() > 0; i++ {
		if l := b.q.locks.Exclusive(writes[i].Key); l != nil {
			invariant.Fail("range %s: a command writes a key of the lock %x (T5, T6)", b.q.r.id, l.ID)
		}
	}
}

// assertChange checks the descriptors that replace old. right is the child of a split, or nil for a replica change.
func assertChange(old, left, right *topology.Descriptor) {
	invariant.Check(left.ID == old.ID && left.Epoch.Newer(old.Epoch),
		"range %s at epoch %s becomes range %s at %s (I3)", old.ID, old.Epoch, left.ID, left.Epoch)
	invariant.Check(left.NextReplica >= old.NextReplica, "range %s: the next replica id falls (I11)", old.ID)
	for _, r := range left.Replicas {
		was, known := old.Replica(r.ID)
		invariant.Check(r.ID < left.NextReplica && (known && was.Store == r.Store || r.ID >= old.NextReplica),
			"range %s uses the replica id %s twice (I11)", old.ID, r.ID)
	}
	covered := left.Span
	if right != nil {
		covered.End = right.Span.End
		invariant.Check(bytes.Equal(left.Span.End, right.Span.Start) && !left.Span.Empty() && !right.Span.Empty(),
			"range %s splits into %s and %s (I3)", old.ID, left.Span, right.Span)
		invariant.Check(min(left.Epoch.Bounds, right.Epoch.Bounds) > old.Epoch.Bounds,
			"range %s at epoch %s splits into %s and %s (M11)", old.ID, old.Epoch, left.Epoch, right.Epoch)
	}
	invariant.Check(covered.Equal(old.Span), "range %s: a change of %s covers %s (I3)", old.ID, old.Span, covered)
}

// assertMergeStep checks that a step of a merge may follow a range's merge state.
func assertMergeStep(id ids.RangeID, from merge.State, step merge.Step) {
	ok := true // a thaw also ends attempts for which the range never froze
	switch step.Action {
	case merge.Want, merge.Freeze:
		ok = !from.Active()
	case merge.Commit, merge.Cancel:
		ok = from.Phase == merge.Wanting
	case merge.Clear:
		ok = from.Phase == merge.Canceled
	}
	invariant.Check(ok, "range %s: merge step %d in phase %d (M2, M4)", id, step.Action, from.Phase)
}
