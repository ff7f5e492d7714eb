package raftstore

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestMergeMutations checks that the tests of rules M1 to M11 detect violations.
func TestMergeMutations(t *testing.T) {
	testflag.SoakOnly(t, "compiles the package with mutations")
	mutation.Check(t, mergeFaults())
}

func mergeFaults() (faults []mutation.Fault) {
	for _, m := range []struct{ name, file, old, new, test string }{
		{"an unsettled replica change", "merge_eval.go", "!s.change.settled", "false", "TestM1Only"},
		{"a split during an attempt", "eval_batch.go", "b.q.r.snapshot().applied.Merge != ch.mergeFrom", "false", "TestM2ALate"},
		{"a thaw keeps the epoch", "merge_apply.go", "o.desc.Epoch.Bounds++", "", "TestM2ALate"},
		{"a majority of promises", "merge.go", "missing < 0", "missing < 0 || len(p.promises) > 1", "TestM3Every"},
		{"a promise for another attempt", "merge.go", "p.state.Attempt == env.MergePromise", "true", "TestM3Every"},
		{"a promise before the checkpoint", "merge.go", "!p.durable", "false", "TestM3APromise"},
		{"a lease while frozen", "read_lease.go", "s.applied.Merge.Frozen()", "false", "TestM4"},
		{"a read while frozen", "read_index.go", "s.applied.Merge.Frozen()", "false", "TestM4"},
		{"the left history is kept", "merge_apply.go", "left.history = m.history", "", "TestM6Old"},
		{"earlier parts are forgotten", "internal/retention/merge.go", "len(parts) == 0", "true", "TestM6Idle"},
		{"results are dropped", "internal/session/merge.go", "d.Add(from.results[n])", "", "TestM7Sessions"},
		{"the row cache is kept", "merge_apply.go", "s.gen = a.s.gens.Add(1)", "", "TestM8Rows"},
		{"the due queue is kept", "merge.go", "r.dueQueue.begin()", "", "TestM8Tasks"},
		{"the expiry summary is kept", "merge_apply.go", "st.Expiries.Join(from.Expiries)", "", "TestM8Tasks"},
		{"no tombstone", "merge_apply.go", "c.ended.Store = append(c.ended.Store, tombstoneRecord(r.id, endedTombstone, keys.Span{}, false))", "_, _ = c, keys.Span{}", "TestM9"},
		{"the log ends at once", "merge_apply.go", "a.destroyLogLater(r.id)", "a.s.logWriter.append(&appendTask{r: r, write: raftlog.Write{Group: r.id, Destroy: true}, sync: true})", "TestM9"},
		{"a snapshot leaves the right range", "snapshot_ingest.go", "g.replaceAbsorbed()", "", "TestM10"},
		{"an awaited replica is removed", "replica_destroy.go", "!s.awaited(r)", "true", "TestM11AnAwaited"},
		{"messages prove nothing", "raft_inbound.go", "s.removeEndedBy(env)", "", "TestM11AMessage"},
	} {
		edits := []mutation.Edit{{File: m.file, Old: m.old, New: m.new}}
		faults = append(faults, mutation.Fault{Name: m.name, Edits: edits, Package: ".", Test: m.test})
	}
	return faults
}

// TestMutationsMatchSource checks only that the source has the text which each mutation replaces.
func TestMutationsMatchSource(t *testing.T) {
	for _, f := range append(mergeFaults(), idleRangeFaults()...) {
		t.Run(f.Name, func(t *testing.T) { mutation.Apply(t, f.Edits...) })
	}
}
