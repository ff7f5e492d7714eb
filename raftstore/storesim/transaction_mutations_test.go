package storesim

// The mutations of transactions. Their names begin alike, so that -run can select them.
func init() {
	for _, m := range transactionMutations {
		m.name = "transactions: " + m.name
		mutations = append(mutations, m)
	}
}

var transactionMutations = []mutant{
	{name: "a commit may be any time after its locks (T1)", byHand: ". TestT1ACommitIsWithinASecond", edits: []edit{
		{"txn_commit.go", "if tooLate || expired {", "if tooLate && false || expired {"},
	}},
	{name: "the coordinator drops the locks of a commit whose answer is lost (T2)", byHand: ". TestT2LocksAreLeftToTheLog", edits: []edit{
		{"txn_coordinator.go", "\t\ta.reply(resp) // the entry may", "\t\ta.drop()\n\t\ta.reply(resp) // the entry may"},
	}},
	{name: "a drop leaves a request for a lock waiting (T2)", byHand: ". TestT2ADropEndsAWaitingRequest", edits: []edit{
		{"txn_unlock.go", "\t\tb.q.refuseBlocked(m.Id)\n", ""},
	}},
	{name: "a lock is given up by the anchor's clock (T2)", byHand: ". TestT2TheLogPassesTheDeadline", edits: []edit{
		{"job_message.go", "gone = e.TS\n\t\te.forceEntry()", "gone = e.TS"},
	}},
	{name: "a lock is given up before its deadline (T2)", byHand: ". TestT2TheLogPassesTheDeadline", edits: []edit{
		{"txn_unlock.go", " || hlc.Timestamp(answer.Gone) <= l.Deadline() {", " {"},
	}},
	{name: "a committed lock is given up (T2)", byHand: ". TestT2ACommittedLockStays", edits: []edit{
		{"txn_unlock.go", "answer == nil || answer.Open ||", "answer == nil ||"},
	}},
	{name: "a message ends any lock with its id (T3)", byHand: ". TestT3AMessageNamesItsLock", edits: []edit{
		{"txn_unlock.go", " && (m.Commit == 0 || l.Granted == hlc.Timestamp(m.Granted)):", ":"},
	}},
	{name: "attempts are numbered (T3)", byHand: ". TestT3AttemptsHaveIDsOfTheirOwn", edits: []edit{
		{"txn_coordinator.go", "(nil, s.incarnation), s.tries", "(nil, 0), s.tries"},
	}},
	{name: "the younger waits too (T4)", byHand: ". TestT4WaitDie", edits: []edit{
		{"txn_lock.go", "(b.anyOlder(holders, l.Age) || b.q", "(b.q"},
	}},
	{name: "a commit waits for an older lock (T4)", byHand: ". TestT4ACommitDies", edits: []edit{
		{"txn_commit.go", "if len(a.parts) > 0 && b.anyOlder(", "if false && b.anyOlder("},
	}},
	{name: "waiting commands do not count (T4)", byHand: ". TestT4WaitingCommandsCount", edits: []edit{
		{"txn_lock.go", " || b.q.blocked.olderWants(&l.Claim, l.Age))", ")"},
	}},
	{name: "only the key at which a function has stopped last counts (T4)", byHand: ". TestT4WaitingCommandsCount", edits: []edit{
		{"txn_waitqueue.go", "w.wants.With(&c.wait.wants),", "w.wants,"},
	}},
	{name: "a function that has met a lock keeps its writes (T5)", byHand: ". TestT5CommandsAreSetAside", edits: []edit{
		{"eval_tx.go", "\tif tx.locked {\n", "\tif false {\n"},
	}},
	{name: "an optimistic call minds no lock (T5, T10)", byHand: ". TestT5CommandsAreSetAside", edits: []edit{
		{"eval_optimistic.go", "\tif b.q.locks.Len() > 0 {", "\tif false {"},
	}},
	{name: "a split leaves commands set aside (T5)", byHand: ". TestT5WaitingEnds", edits: []edit{
		{"eval_sequencer.go", "q.sessions == nil || q.bounds != s.desc.Epoch.Bounds {", "q.sessions == nil {"},
	}},
	{name: "commands wait for locks for ever (T5)", byHand: ". TestT5WaitingEnds", edits: []edit{
		{"txn_waitqueue.go", "!q.mustWait(c.wait) || now-c.wait.since >= patience(c.req) }", "!q.mustWait(c.wait) }"},
	}},
	{name: "a step passes a locked key without a record (T5)", byHand: ". TestOwnWorkWaitsForLocks", edits: []edit{
		{"internal/jobeval/step.go", "keys.Span{Start: p.Next, End: target.End}", "target"},
	}},
	{name: "a lock ends within its entry (T6)", byHand: ". TestT6ALockLastsToTheEndOfItsEntry", edits: []edit{
		{"txn_unlock.go", "\tb.unlocked = append(b.unlocked, l)\n", "\tb.unlocked = append(b.unlocked, l)\n\tb.q.locks.Remove(l.ID)\n"},
	}},
	{name: "a refusal passes by the anchor's sessions (T7)", byHand: ". TestT7RefusalsAreOutcomes", edits: []edit{
		{"txn_coordinator.go", "\t\ta.refusal = err\n\t\ta.submit()\n", "\t\ta.fail(err)\n"},
	}},
	{name: "the anchor's clock is not advanced (T8)", byHand: ". TestT8TheCommitIsAboveItsLocks", edits: []edit{
		{"txn_coordinator.go", "a.r.store.clock.Advance(hlc.Timestamp(p.grant.GetGranted()))", "_ = p"},
	}},
	{name: "the participant's clock is not advanced (T8)", byHand: ". TestT8WritesAreBelowTheirEntry", edits: []edit{
		{"store_requests.go", "s.clock.Advance(hlc.Timestamp(op.Unlock.Commit))", "_ = op"},
	}},
	{name: "a participant takes any coordinator's clock (T8)", byHand: ". TestT8AClockFarBehindIsRefused", edits: []edit{
		{"txn_lock.go", "case hlc.Timestamp(q.Clock).Add(locks.CommitWithin) < b.entry.TS:", "case hlc.Timestamp(q.Clock) == 0:"},
	}},
	{name: "an expiry before the commit is ignored (T8)", byHand: ". TestT8AnExpiryIsAConflict", edits: []edit{
		{"txn_commit.go", "if tooLate || expired {", "if tooLate || expired && false {"},
	}},
	{name: "the client is answered before clocks are advanced (T9)", byHand: ". TestT9TheParticipantsClockIsAdvanced", edits: []edit{
		{"txn_commit.go", "\t\ta.r.transactions.Post(a.advance)\n", ""},
	}},
	{name: "any store's clock will do (T9)", byHand: ". TestT9AnotherStoresClockDoesNotCount", edits: []edit{
		{"txn_coordinator.go", "GetStore() != p.grant.Store", "GetStore() == 0"},
	}},
	{name: "a new leader writes at once (T9)", byHand: ". TestT9ANewLeaderWaitsForLocks", edits: []edit{
		{"txn_waitqueue.go", "q.blocked.barrier, q.blocked.needsScan = q.locks.ExclusiveIn(keys.Span{}), true", "q.blocked.needsScan = true"},
	}},
	{name: "a retry does not wait for the delivery (T9)", byHand: ". TestT9ARetryWaitsForTheDelivery", edits: []edit{
		{"txn_coordinator.go", "\t\ta.awaitUnlocked(resp)\n", "\t\ta.reply(resp)\n"},
	}},
	{name: "a split does not wait for locks (T9)", byHand: ". TestT9ASplitWaitsForLocks", edits: []edit{
		{"eval_batch.go", "if b.maySplit() != nil {", "if false {"},
	}},
	{name: "the row cache answers for a locked key (T10)", byHand: ". TestT10ReadsMindLocks", edits: []edit{
		{"read_rowcache.go", " && st.locks.Exclusive(key) == nil", ""},
	}},
	{name: "a read-only call minds no lock (T10)", byHand: ". TestT10ReadsMindLocks", edits: []edit{
		{"read_call.go", "\t\tlocks:     v.locks,\n", ""},
	}},
	{name: "only the page of a scan counts (T10)", byHand: ". TestT10TheRestOfAScanCounts", edits: []edit{
		{"read.go", "(len(resp.GetScan().GetResume()) > 0 ||", "(false ||"},
	}},
	{name: "a limit hides the locks behind it (T10)", byHand: ". TestT10ADeleteMakesAScanLonger", edits: []edit{
		{"read.go", "len(v.locks.ExclusiveIn(read)) > 0", "false"},
	}},
	{name: "a read waits and starts again (T10)", byHand: ". TestT10ABusyRangeCanBeScanned", edits: []edit{
		{"txn_asof.go", "\t\tq.waited = true\n", ""},
	}},
	{name: "a fresh timestamp is what leaseholders have closed (C2, T11)", byHand: ". TestT11FreshTimestampsWait", edits: []edit{
		{"store_requests.go", "now := uint64(r.store.clock.Now())\n\t\treply", "now := uint64(st.applied.Closed)\n\t\treply"},
	}},
	{name: "a fresh timestamp waits for no lock (T11)", byHand: ". TestT11FreshTimestampsWait", edits: []edit{
		{"store_requests.go", "err == nil && len(held) > 0 {", "err == nil && len(held) < 0 {"},
	}},
	{name: "a fresh timestamp waits for the end of a lock (T11)", byHand: ". TestT11FreshTimestampsWait", edits: []edit{
		{"store_requests.go", "endedOrBehind", "ended"},
	}},
	{name: "a read at a timestamp does not wait (T12)", seeds: 20, edits: []edit{
		{"txn_asof.go", "\t\theld, err = v.complete(span)\n", "\t\tif held, err = v.complete(span); q.ts != 0 {\n\t\t\theld = nil\n\t\t}\n"},
	}},
	{name: "a late write is shown whatever its commit is (T12)", seeds: 20, edits: []edit{
		{"txn_asof.go", "commit != 0 && commit <= v.at {", "commit != 0 {"},
	}},
	{name: "no late write is shown (T12)", seeds: 20, edits: []edit{
		{"txn_asof.go", "commit != 0 && commit <= v.at {", "commit != 0 && false {"},
	}},
	{name: "the search for a lock's end stops in undone sequences (T12)", byHand: ". TestT12ARecoveryUndoesTheEnd", edits: []edit{
		{"txn_asof.go", "ClampUndone(seq, undone)", "ClampUndone(seq, undone[:0])"},
	}},
	{name: "a delete has the timestamp of its entry (T12, T13)", byHand: ". TestT12ReadsAtATimestamp", edits: []edit{
		{"txn_unlock.go", "\t\tif w.Delete {\n", "\t\tif false {\n"},
	}},
	{name: "a watch begins above a lock (W2)", byHand: ". TestW2ABeginningWaitsForLocks", edits: []edit{
		{"internal/feed/page.go", "if l.Granted < p.to {", "if l.Granted == 0 {"},
	}},
	{name: "a job begins above a lock (Y2)", byHand: ". TestY2ABeginningWaitsForLocks", edits: []edit{
		{"internal/jobeval/follow.go", "e.Span)); err != nil {", "e.Span)); false {"},
	}},
	{name: "a page passes a lock (T13)", seeds: 20, edits: []edit{
		{"internal/feed/page.go", "p.to, p.held = l.Granted, []*locks.Lock{l}", "_ = l"},
	}},
	{name: "a request stays parked at a locked key (T13)", byHand: ". TestT13FeedsEndAtLocks", edits: []edit{
		{"internal/feed/wait.go", "Add(e, locked...)", "Add(e, locked[:0]...)"},
	}},
	{name: "a page up to a timestamp lacks late writes (T13)", byHand: ". TestT13FeedsEndAtLocks", edits: []edit{
		{"internal/feed/page.go", " && p.to < s.Applied && !v.late {", " && p.to < s.Applied {"},
	}},
	{name: "a trigger rests above a lock (T13)", byHand: ". TestT13ARestPassesNoLock", edits: []edit{
		{"eval_context.go", "if len(b.q.locks.ExclusiveIn(span)) > 0 {", "if false {"},
	}},
	{name: "erasing removes the messages of commits (T15)", byHand: ". TestT15ErasingMindsTransactions", edits: []edit{
		{"eval_keyrecords.go", "kind == keyrecord.Outbox || kind == keyrecord.Lock", "kind == keyrecord.Lock"},
	}},
	{name: "a range with locks quiesces (T15)", byHand: ". TestT15Limits", edits: []edit{
		{"raft_quiesce.go", " || s.locks != nil", ""},
	}},
	{name: "a delivered message has an entry of its own (T32)", byHand: ". TestT32ATransactionWritesThreeEntries", edits: []edit{
		{"txn_unlock.go", "if !ok || r.outbox.spend(d) {", "if !ok {"},
	}},
	{name: "a delivered message waits for an entry for ever (T32)", byHand: ". TestT32AnIdleRangeRemovesItsMessages", edits: []edit{
		{"txn_unlock.go", "\t\ts.forgetWhenDue(r, d, done)\n", "\t\tdone(0)\n"},
	}},
	{name: "a split gives the child no locks (R7)", byHand: ". TestSplitDividesALock", edits: []edit{
		{"replica_split.go", "\tr.apply.locks = c.locks\n", ""},
	}},
	{name: "a snapshot brings no locks", seeds: 40, edits: []edit{
		{"snapshot_ingest.go", "\tr.apply.locks = held\n", "\tr.apply.locks, held = nil, nil\n"},
	}},
	{name: "a shared lock stops no write (serializability)", byHand: ". TestSharedLockPreventsWriteSkew", edits: []edit{
		{"internal/locks/table.go", "\t\tif slices.ContainsFunc(c.Writes, l.Reading) {", "\t\tif false && slices.ContainsFunc(c.Writes, l.Reading) {"},
	}},
}
