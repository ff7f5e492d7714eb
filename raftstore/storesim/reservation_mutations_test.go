package storesim

func init() {
	for _, m := range []struct {
		name, test string
		edit       edit
	}{
		{"the next holder overtakes writers (T18)", "TestT18AWriterGoesBeforeTheNextHolder", edit{"internal/reserve/table.go", " && !q.writersBefore(r, t.now)", ""}},
		{"a holder reads before the write is applied (T19)", "TestT19TheNextHolderReadsTheWrite", edit{"txn_reserve.go", "return !proposed &&", "return proposed ||"}},
		{"a refused commit does not yield (T20)", "TestT20AWaitingCommitYields", edit{"txn_reserve_write.go", "\t\ta.yield()\n", ""}},
		{"renewals never end (T21)", "TestT21ReservationsEnd", edit{"internal/reserve/table.go", " || now-r.since >= MaxLife", ""}},
		{"a commit outwaits its client (T22)", "TestT22ACommitThatIsHeldUpConflicts", edit{"txn_reserve_write.go", " && ms > 0 &&", " && false &&"}},
		{"the waits of a backlog add up (T5)", "TestT5ABacklogOutlastsLocks", edit{"txn_waitqueue.go", " && !c.wait.postponed", ""}},
		{"a backlog overflows the lock wait queue (T5)", "TestT5ABacklogOutlastsLocks", edit{"eval_postpone.go", "c.backlog = true;", ""}},
	} {
		mutations = append(mutations, mutant{name: "reservations: " + m.name, byHand: ". " + m.test, edits: []edit{m.edit}})
	}
}
