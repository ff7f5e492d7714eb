package storesim

func init() {
	for _, m := range []struct {
		name, test string
		edit       edit
	}{
		{"the next holder overtakes writers (T18)", "TestT18AWriterGoesBeforeTheNextHolder", edit{"internal/reserve/table.go", " && !q.writersBefore(r, t.now)", ""}},
		{"a holder reads before the write is applied (T19)", "TestT19TheNextHolderReadsTheWrite", edit{"txn_reserve.go", "(early || !proposed) &&", "(early || !proposed || true) &&"}},
		{"a refused commit does not yield (T20)", "TestT20AWaitingCommitYields", edit{"txn_reserve_write.go", "\t\ta.yield()\n", ""}},
		{"renewals never end (T21)", "TestT21ReservationsEnd", edit{"internal/reserve/table.go", " || now-r.since >= MaxLife", ""}},
		{"a commit outwaits its client (T22)", "TestT22ACommitThatIsHeldUpConflicts", edit{"txn_reserve_write.go", " && ms > 0 &&", " && false &&"}},
		{"the waits of a backlog add up (T5)", "TestT5ABacklogOutlastsLocks", edit{"txn_waitqueue.go", " && !c.wait.postponed", ""}},
		{"a backlog overflows the lock wait queue (T5)", "TestT5ABacklogOutlastsLocks", edit{"eval_postpone.go", "c.backlog = true", ""}},
		{"a digest omits the value (T30)", "TestT30ALostWriteIsAConflict", edit{"txn_proposed.go", "\th.Write(r.Value)\n", ""}},
		{"a digest omits the expiry (T30)", "TestT30ALostWriteIsAConflict", edit{"txn_proposed.go", "uint64(r.Expires)", "0"}},
		{"an older node validates a proposed timestamp (T30)", "TestT30ALostWriteIsAConflict", edit{"../internal/protocol/message/message.go", "timestamp = math.MaxUint64", "_ = uint64(math.MaxUint64)"}},
		{"a confirmation does not wait (T31)", "TestT31AConfirmationKeepsTheTurn", edit{"internal/reserve/table.go", " || !old.Early ||", " || old.Early ||"}},
	} {
		mutations = append(mutations, mutant{name: "reservations: " + m.name, byHand: ". " + m.test, edits: []edit{m.edit}})
	}
	mutations = append(mutations,
		mutant{name: "reservations: a commit trusts a proposed read (T30)", seeds: 10, edits: []edit{
			{"txn_proposed.go", "return bytes.Equal(r.digest(), read.Digest)", "return true"},
		}},
		mutant{name: "reservations: a lone proposed read is not confirmed (T31)", seeds: 60, edits: []edit{
			{"storesim/reservations.go", "\tif i < 0 {", "\tif i < 0 || len(wanted) == 1 {"},
		}},
	)
}
