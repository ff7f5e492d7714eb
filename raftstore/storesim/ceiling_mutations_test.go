package storesim

func init() { mutations = append(mutations, ceilingMutations...) }

// ceilingMutations break the rules by which timestamps are closed in memory, and by which stores make a fresh one.
var ceilingMutations = []mutant{
	{name: "closing ignores the entries in flight (C11)", seeds: 20, edits: []edit{
		{"read_ceiling.go", "f.entry.First() <= want && f.entry.ChangesRecords()", "false"},
	}},
	{name: "closing ignores the evaluation (C11)", byHand: ". TestC11AReadWaitsForTheEvaluation", edits: []edit{
		{"read_ceiling.go", "c.evaluating != 0 {", "false {"},
	}},
	{name: "closing has no ceiling (C11)", byHand: ". TestC11ClosingNeedsNoEntryBelowTheCeiling", edits: []edit{
		{"read_ceiling.go", "limit = min(want, c.at)", "limit = want"},
	}},
	{name: "a split sets a ceiling (C11)", byHand: ". TestC11OnlyOrdinaryEntriesSetACeiling", edits: []edit{
		{"read_ceiling.go", "e.Kind != entry.KindBatch || ", ""},
	}},
	{name: "a new leader ignores the ceiling (C12)", byHand: ". TestC12ANewLeaderWritesAboveTheCeiling", edits: []edit{
		{"raft_ready.go", " && r.passCeiling(s)", ""},
	}},
	{name: "a transfer hands over nothing (C12)", byHand: ". TestC12ATransferHandsOverWhatWasClosed", edits: []edit{
		{"read_ceiling.go", "bound = r.store.clock.Last()", "bound = 0"},
	}},
	{name: "closing goes on during a transfer (C12)", byHand: ". TestC12NothingIsClosedInMemoryOnceATransferBegan", edits: []edit{
		{"read_ceiling.go", "s.leaseholder && !s.leaseVoid && ", "s.leaseholder && "},
	}},
	{name: "a store's clock lacks the entries that are not applied (C13)", byHand: ". TestC13AFollowerCountsEntriesThatItHasNotApplied", edits: []edit{
		{"store_coverage.go", ", s.logged.highest.Load()),", "),"},
	}},
	{name: "a replica counts whatever its log has (C13)", byHand: ". TestC13ALoggedChange", edits: []edit{
		{"store_coverage.go", " || st.applied.Index < settledAt", ""},
	}},
}
