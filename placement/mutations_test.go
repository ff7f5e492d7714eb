package placement_test

import (
	"strings"
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// mutations are faults, each with the test that must notice it. Tests of package simulate begin with its name.
var mutations = []struct{ name, file, old, new, test string }{
	{"L1 a draining node gets leases", "allocator.go", " && !s.Draining", "", "TestPlan"},
	{"L3 a new driver forgets decommissions", "driver.go", "d.setLeave(id, record)", "_, _ = id, record", "TestL3"},
	{"L4 remove before replace", "repair.go", "case missing > len(r.learners) && p.addLearner(r):",
		"case len(r.removable()) > 0:\np.removeGoing(r)\ncase missing > len(r.learners) && p.addLearner(r):", "TestL3"},
	{"L4 a silent store that leaves is waited for", "cluster.go", "n.leaving || n.succeeded", "n.succeeded", "TestL4Silent"},
	{"L4 the system range wants three nodes", "heartbeat.go", "max(1, min(n, len(d.cl.staying())))", "n", "TestL4OneNode"},
	{"L5 left with a replica there", "leave.go", "case n.state == Up && len(n.holding) > 0:", "case false:", "TestL3"},
	{"L5 left while a descriptor names it", "leave.go", "on.replicas > 0 || d.keepsEmpty", "d.keepsEmpty", "TestL4Silent"},
	{"L5 left while ranges are unknown", "leave.go", "case !d.rangesReported():", "case false:", "TestL5"},
	{"T16 a range is lost while a node is silent", "lost.go", "d.cl.countNodes(Up) < len(d.cl.nodes) || !d.cl.allReported()", "false", "TestT16"},
	{"T16 a range that has a majority is lost", "lost.go", " && !r.desc.Quorum(stays)", " && stays != nil", "TestT16"},
	{"T16 a hole in which a node has a replica is lost", "lost.go", "!d.cl.knowsAllHeld()", "false", "TestT16"},
	{"T16 a hole in a keyspace that exists is lost", "lost.go", "return !d.unused(s)", "return false", "TestT16"},
	{"T16 an unknown range of a dropped keyspace is waited for", "census.go", "used && r.source != reported", "r.source != reported", "TestT16"},
	{"L6 a replaced disk is waited for", "cluster.go", "n.leaving || n.succeeded", "n.leaving", "TestL6"},
	{"L6 known stores count too", "join.go", "info.StoreId >= d.cat.nextStore", "true", "TestL6"},
	{"a new keyspace waits for a silent node", "creation.go", " && n.silence(now) < d.o.SuspectAfter", " && now >= 0", "TestKeyspaceIsCreated"},
	{"L10 a lease moves whatever it weighs", "leases.go", "3*(r.weight-1) <= 2*(", "0 < (", "simulate TestMovesEnd"},
	{"L10 a lease moves at half only", "leases.go", "3*(r.weight-1) <= 2*(", "2*(r.weight-1) <= (", "TestPlan"},
	{"idle leases make up for work", "leases.go", "b.even((*storeLoad).work, 0, work,", "b.even((*storeLoad).totalWeight, leases, work,", "TestPlan"},
	{"L11 weights follow all noise", "weight.go", "max(old/5, workPerWeight/2)", "0", "TestL11"},
	{"L11 balancing begins where it ends", "leases.go", "workTolerancePercent = 30", "workTolerancePercent = 5", "simulate TestL11"},
	{"a new leaseholder seems idle", "weight.go", "now >= r.weighedAt", "true", "TestWorkFollows"},
	{"L12 a move for work is given up", "repair.go", "case r.forWork:", "case false:", "TestPlan"},
	{"L12 balance by number sends the range back", "balance.go", "r.weight > 1 && (r.leader == src || b.relieves(r, src))", "false", "TestPlan"},
	{"L13 the victim is chosen by load alone", "rules.go", "p.compareRemovals(r, a.at, b.at),", "", "simulate TestMovesEnd"},
	{"a move is judged before the others are counted", "allocator.go", "for range 2 {", "for range 1 {", "simulate TestMovesEnd"},
	{"L13 regions do not count", "rules.go", "s.regional++", "", "simulate TestMovesEnd"},
	{"L40 bytes do not count", "cost.go", "countWeight = 0.25", "countWeight = 1e30", "simulate TestL40"},
	{"L40 a range returns at once", "options.go", "leftFor = 30", "leftFor = 0", "TestL40"},
	{"L42 strict rules are preferences", "rules.go", "return r.Strict && ", "return false && ", "simulate TestMovesEnd"},
	{"a lost zone fills the other disks", "rules.go", "takeOverPercent = 80", "takeOverPercent = 100", "simulate TestLostZone"},
	{"L14 zones move replicas while a node has none", "rules.go", "p.unzoned = i", "p.unzoned = none", "TestPlan"},
	{"L15 balance ignores the lease zone", "rules.go", "r.voters[i].mayLead = inside(r.voters[i])", "_ = i", "TestAlterKeyspace"},
	{"O14 a voter is removed while another lags", "repair.go", "case other >= 0:", "case other >= 99:", "TestPlan"},
	{"O15 repairs go to every store", "damage.go", "case len(recent) == 0 && len(d.jobs)", "case len(recent) > 0 && recent[0].StoreId != uint64(x.Store):\nd.allowRepair(x)\ncase len(recent) == 0 && len(d.jobs)", "TestO15"},
	{"O15 a store is repaired again within a week", "damage.go", "repairAgain  = 7 * 24", "repairAgain = 24", "TestO15"},
	{"L35 the status does not wait for the count", "census.go", "c.recount(now) {", "c.recount(now) || true {", "TestL35Status"},
	{"L35 a store leaves before the count", "leave.go", " || !d.counted()", "", "TestL35Store"},
	{"L36 a plan has all ranges", "window.go", "len(c.ranges) <= d.batch", "true", "TestL36Work"},
	{"L36 a changed range waits for its sample", "window.go", "w.sample(&c.unplanned, d.batch)", "", "TestL36APlanHasBoth"},
	{"L36 each sample is balanced", "allocator.go", "o := v.outside[s.ID]", "o := outsideLoad{}", "TestGrowKillRevive"},
	{"a lease that moves makes nodes unsafe to stop", "nodestatus.go", "settlingTime = 2 * time.Second", "settlingTime = 0", "TestSafeToStopWhile"},
	{"a node that was just stopped counts for a drain", "census.go", "n.silence(now) >= d.o.reportWait()", "false", "TestSafeToStop"},
}

func mutationFaults() (faults []mutation.Fault) {
	for _, m := range mutations {
		pkg, test := ".", m.test
		if name, ok := strings.CutPrefix(m.test, "simulate "); ok {
			pkg, test = "./simulate", name
		}
		edits := []mutation.Edit{{File: m.file, Old: m.old, New: m.new}}
		faults = append(faults, mutation.Fault{Name: m.name, Edits: edits, Package: pkg, Test: test})
	}
	return faults
}

// TestMutationsMatchSource checks only that the source has the text which each mutation replaces.
func TestMutationsMatchSource(t *testing.T) {
	for _, f := range mutationFaults() {
		t.Run(f.Name, func(t *testing.T) { mutation.Apply(t, f.Edits...) })
	}
}
