package raftstore

import (
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestIdleRangeMutations checks that the tests of rules D9, D10, E13 and M13 detect violations.
func TestIdleRangeMutations(t *testing.T) {
	testflag.SoakOnly(t, "compiles the package with mutations")
	mutation.Check(t, idleRangeFaults())
}

func idleRangeFaults() (faults []mutation.Fault) {
	for _, m := range []struct{ name, file, old, new, test string }{
		{"a returning store wakes no leader", "raft_wake.go", "return !s.absent(g.store)", "return false", "TestD9AnAbsent"},
		{"a lagging follower gets the last heartbeat", "raft_quiesce.go", "p.Replica == to && r.upToDate(p)", "true", "TestD9AFollower"},
		{"a leader quiesces without a quorum", "raft_quiesce.go", "{ return !r.store.absent(rep.Store) }", "{ return true }", "TestD9ALeader"},
		{"a voter does not ask its leader", "raft_wake.go", "} else {\n\t\tr.queryMembership(&s)\n", "", "TestD9OneCutLink"},
		{"a store wakes ranges while it is alone", "raft_wake.go", "\t\troom = 0\n", "", "TestD10ARestartOfAll"},
		{"a request waits for its turn", "replica.go", "r.post(raftInput{run: r.wakeIfDue})", "", "TestD10ARequest"},
		{"ticks pile up", "replica.go", "in.tick && r.inbox.ticking", "false", "TestD10Ticks"},
		{"a quiesced leader keeps its lease", "raft_quiesce.go", "= progress, 0 }", "= progress, s.leaseUntil }", "TestD10OneRead"},
		{"expiry waits for housekeeping", "gc_expiry.go", "w.listed.Put(r.id, unlessNever(d.Listed))", "", "TestAQuiescedRangeDeletes"},
		{"records count for any checkpoint", "store_checkpoint.go", " && ranges[0].Index == checkpoint.Seq", "", "TestE13Records"},
		{"each request has a checkpoint", "store_checkpoint.go", "c.running || ", "", "TestM13"},
	} {
		edits := []mutation.Edit{{File: m.file, Old: m.old, New: m.new}}
		faults = append(faults, mutation.Fault{Name: m.name, Edits: edits, Package: ".", Test: m.test})
	}
	return faults
}
