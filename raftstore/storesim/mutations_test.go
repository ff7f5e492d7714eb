package storesim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/locuskv/locus/internal/testutil/mutation"
)

// mutant is a deliberate bug that the simulation must find. The code under test contains no trace of it: the changed
// source replaces the original when the simulation is built (go build -overlay).
//
// To add one, give it a name that says what is broken, and the source text before and after the change. Where two
// mechanisms protect the same guarantee, breaking one of them has no visible effect, so the mutation breaks both.
type mutant struct {
	name  string
	edits []edit
	// seeds is the number of seeds, from 1, in which the bug must be found: several times what it took when it was
	// added.
	seeds int
	// byHand names the test that must find the bug instead, where the simulation does not reach it: a package, relative to
	// raftstore, and a test.
	byHand string
}

// edit replaces text in a file, whose path is relative to raftstore. old must occur exactly once.
type edit struct{ file, old, new string }

var mutations = []mutant{
	{name: "a read of several ranges is not validated (C24)", seeds: 20, edits: []edit{
		{"storesim/relay.go", "y.validate(y.keys, first, second,", "y.validate(nil, first, second,"},
	}},
	{name: "a sweep trusts its candidates (C10)", byHand: ". TestC10ReplacedRecordIsKept", edits: []edit{
		{"gc_expiry.go", "expires != 0 && expires <= b.entry.TS && ", ""},
	}},
	{name: "a put does not lower the range's first expiry (C10)", byHand: ". TestC10ScheduleIsReplicated", edits: []edit{
		{"apply.go", "\t\t\tst.Expiries.Add(w)\n", ""},
	}},
	{name: "watchers that read the engine see sweeps (C10)", seeds: 10, edits: []edit{{"internal/feed/page.go", "case facts.swept:", "case false:"}}},
	{name: "writes of one key share a timestamp (A5)", seeds: 10, edits: []edit{
		{"eval_parts.go", "\tb.entry.Cuts = append(b.entry.Cuts, b.entry.End())\n", "\tif true {\n\t\treturn true\n\t}\n"},
	}},
	{name: "a new leaseholder reads only the first bundle (B10)", seeds: 10, edits: []edit{
		{"internal/outcomes/index.go", " == nil {\n\t\t\tbreak", " == nil || stored.count > 0 {\n\t\t\tbreak"},
	}},
	{name: "the index of outcomes outlives a split (B10)", byHand: ". TestB10SplitAndMerge", edits: []edit{
		{"eval_sequencer.go", "\t\tq.outcomes.Clear() //", "\t\t//"},
	}},
	{name: "a run at home ignores locks (T28)", byHand: ". TestT28RunsWaitForLocks", edits: []edit{
		{"eval_home.go", " || h.stop(h.batch.mayScan(span)) != nil", ""},
	}},
	{name: "an error at home is not stored (T28)", byHand: ". TestT28BothPathsShareTheOutcome", edits: []edit{
		{"txn_procedure.go", "req.GetProcedure() != nil || req.GetTransact().Outcome.Error != nil", "req.GetTransact().GetOutcome().GetError() != nil"},
	}},
	{name: "a retry at home does not wait for the delivery (T28)", byHand: ". TestT28ARetryAtHomeWaitsForTheDelivery", edits: []edit{
		{"eval_home.go", "if call.decided {", "if true {"},
	}},
	{name: "the fuel of a call on a key limits a procedure (T29)", byHand: "../server TestT29AGuestThatNeedsMoreFuelRunsInTheLoop", edits: []edit{
		{"../server/internal/compute/procedure/home.go", " || api.CodeOf(err) == api.CodeFuelExhausted", ""},
	}},
	{name: "answer before the sync (I9)", seeds: 20, edits: []edit{{
		"raft_logwriter.go",
		"\tw.queue.Post(func() { w.sync(tasks, since, sync) })\n",
		"\tfor _, t := range tasks {\n\t\tif t.r != nil {\n\t\t\tt.r.deliver(t.responses, false)\n\t\t\tt.responses = nil\n\t\t}\n\t}\n\tw.queue.Post(func() { w.sync(tasks, since, sync) })\n",
	}}},
	// None of the three has an effect alone. A range that is frozen for a split, or that has any change of its
	// descriptor under way, evaluates nothing until that is applied, so no entry is too late for its bounds. An entry
	// that is too late nevertheless is refused.
	{name: "no epoch check at apply, no freeze by a split, and no wait for changes (A1, A2)", seeds: 40, edits: []edit{
		{"apply.go", " && be.Bounds == r.apply.desc.Epoch.Bounds\n", "\n"},
		{"eval_batch.go", "\t\tb.q.r.freeze()\n", ""},
		{"eval_sequencer.go", " || q.changingLocked() || ", " || "},
	}},
	// Neither has an effect alone. A proposal that follows a dropped one is not made, and if it is made, it is refused.
	{name: "no base check, and proposals of old generations are made (A1)", seeds: 100, edits: []edit{
		{"apply.go", " && be.Base == st.Count && ", " && "},
		{"raft_ready.go", "\tif p.generation < r.raft.generation {\n\t\treturn\n\t}\n", ""},
	}},
	{name: "sessions are lost in a split (B5)", seeds: 150, edits: []edit{
		{"replica_split.go", "for _, w := range sessions {", "for _, w := range sessions[:0] {"},
	}},
	{name: "a retry is not told which extra mutations were applied (B7)", seeds: 20, edits: []edit{
		{"eval_results.go", "\t\terr = proto.Unmarshal(prior.Result, write)\n", "\t\terr = proto.Unmarshal(prior.Result, write)\n\t\twrite.ExtraWritten = nil\n"},
	}},
	{name: "extra mutations ignore locks (B7)", byHand: ". TestB7LockedKeysAreSkipped", edits: []edit{
		{"eval_extra.go", " || b.lockedForWrite(m.Key)", ""},
	}},
	{name: "the log is truncated before the checkpoint (I10)", seeds: 20, edits: []edit{
		{"store_checkpoint.go", "\ts.disk.Post(func() {\n", "\ts.truncate(applied)\n\ts.disk.Post(func() {\n"},
	}},
	{name: "a snapshot's log reset is in a frame before its checkpoint's (E4)", seeds: 40, edits: []edit{
		{"snapshot_ingest.go", "\ta.s.checkpointNow(raftlog.Batch{Groups: []raftlog.Write{w}}, func() {\n", "\ta.s.logWriter.append(&appendTask{extra: raftlog.Batch{Groups: []raftlog.Write{w}}})\n\ta.s.checkpointNow(raftlog.Batch{}, func() {\n"},
	}},
	{name: "a snapshot's file is read without its checksums", seeds: 40, edits: []edit{
		{"snapshot_file.go", "\tif crc32.Checksum(chunk, castagnoli) != binary.BigEndian.Uint32(head[4:]) {\n", "\tif false {\n"},
	}},
	{name: "a removed replica is gone at once (I11)", seeds: 40, edits: []edit{{
		"apply.go",
		"\ta.s.metrics.apply(o.bytes, refused)\n\ta.s.yield()\n",
		"\ta.s.metrics.apply(o.bytes, refused)\n\ta.s.yield()\n\tif o.desc != nil && r.retired(o.desc) {\n\t\ta.s.destroy(r, o.desc.NextReplica)\n\t}\n",
	}}},
	{name: "a replica id is used twice (I11)", seeds: 20, edits: []edit{
		{"replica_operators.go", "ID: n.NextReplica, Role: topology.Learner", "ID: n.Replicas[len(n.Replicas)-1].ID + 1, Role: topology.Learner"},
	}},
	{name: "reads at the engine's newest sequence (D1)", seeds: 20, edits: []edit{
		{"read.go", "Acquire(s.visible)\n\t\tv.rows = s.rowsAt(published)\n", "Acquire(r.store.engine.MaxSeq())\n"},
	}},
	{name: "a child begins without its parent's clock (C1)", seeds: 20, edits: []edit{
		{"replica_split.go", "TS: o.entry.TS, Closed: o.entry.TS,\n", "\n"},
	}},
	{name: "a vote is lost in the replay of a split (E2)", seeds: 20, edits: []edit{
		{"replica_split.go", "Groups: []raftlog.Write{{Group: r.id, Create:", "Groups: []raftlog.Write{{Group: r.id, Destroy: true}, {Group: r.id, Create:"},
	}},
	{name: "a lease is counted from the answer (D3)", seeds: 100, edits: []edit{
		{"read_lease.go", "until := asked + r.store.opts.leaseLength()", "until := r.store.opts.Monotonic() + r.store.opts.leaseLength()"},
	}},
	{name: "a lease is checked for a time before the request (D3)", byHand: ". TestD3ALeaseAnswersAlone", edits: []edit{
		{"read_rowcache.go", "st.leased(req.Witness, &s.opts)", "st.leased(&locuspb.Witness{At: 1, Since: 1}, &s.opts)"},
	}},
	{name: "a lease needs no witness (D15)", seeds: 100, edits: []edit{
		{"read_lease.go", "serving && s.vouchedFor(w, o)", "serving && o.Monotonic() < s.leaseUntil"},
	}},
	{name: "a lease stays in a transfer (D3)", seeds: 100, edits: []edit{
		{"raft_transfer.go", "s.transferring, s.leaseVoid = true, true", "s.transferring = true"},
	}},
	{name: "the row cache is filled without the check (D4)", seeds: 40, edits: []edit{
		{"rowcache/cache.go", "\tif read < s.touched {\n\t\ts.stats.Refused++\n\t\treturn\n\t}\n", "\t_ = read\n"},
	}},
	{name: "a write does not end a block of the scan cache (D5)", seeds: 100, edits: []edit{
		{"scancache/cache.go", "\tif b := c.holder(key); b != nil {\n", "\tif b := c.holder(key); b != nil && false {\n"},
	}},
	{name: "a block of the scan cache forgets its tombstones (D5)", seeds: 100, edits: []edit{
		{"engine/scan.go", "\t\t\ts.facts.MaxVersion = max(s.facts.MaxVersion, r.Version)\n", ""},
	}},
	{name: "a block of the scan cache forgets what was written above its scan (D5)", seeds: 100, edits: []edit{
		{"scancache/bounds.go", "To: b.Later, ", "To: 0 * b.Later, "},
	}},
	{name: "a write does not drop the results of its cell (K4)", seeds: 40, edits: []edit{
		{"scancache/cache.go", "c.cellOf(key); l != nil {", "c.cellOf(key); l != nil && false {"},
	}},
	{name: "a cache without blocks does not look at writes (K4)", seeds: 100, edits: []edit{
		{"scancache/cache.go", " && ordered.AsSet(c.mu.cells).Len() == 0 {", " {"},
	}},
	{name: "a result is kept that a write has made old (K2)", seeds: 200, edits: []edit{
		{"scancache/fill.go", "f.span.ContainsSpan(part) && f.takeWrites", "f.span.ContainsSpan(part) || f.takeWrites"},
	}},
	{name: "a result forgets the blocks without records (K3)", byHand: ". TestK3AnEmptyResultHasBounds", edits: []edit{
		{"read_rangefunc.go", "\t\tc.bounds.Narrow(b.Bounds)", "\t\tif len(b.Batch) > 0 {\n\t\t\tc.bounds.Narrow(b.Bounds)\n\t\t}"},
	}},
	{name: "a result is kept although one of its blocks has an end (K1)", seeds: 100, edits: []edit{
		{"scancache/cells.go", "\tif r == nil || b.To != 0 {", "\tif r == nil {"},
		{"scancache/cells.go", "\tresult.Expires = b.Expires\n", "\tresult.Expires, b.To = b.Expires, 0\n"},
	}},
	{name: "a put does not divide a gap (D6)", seeds: 40, edits: []edit{
		{"gapcache/cache.go", "\tg := c.holder(key)\n\tif g == nil {\n", "\tg := c.holder(key)\n\tif g == nil || true {\n"},
	}},
	{name: "a gap is for readers at any sequence (D6)", seeds: 40, edits: []edit{
		{"gapcache/cache.go", "return g.From <= seq && ", "return "},
	}},
	{name: "no undo (E1)", seeds: 20, edits: []edit{
		{"store_recover.go", "\tif have <= from {\n", "\tif have <= from || true {\n"},
	}},
	{name: "sessions are ignored (B1)", seeds: 20, edits: []edit{
		{"eval_batch.go", "\t\tif prior != nil {\n\t\t\tb.answerRetry(c, prior)\n", "\t\tif prior != nil && false {\n\t\t\tb.answerRetry(c, prior)\n"},
	}},
	{name: "a retry may come for longer than its first attempt (B1)", seeds: 100, edits: []edit{{
		"../internal/protocol/clientcore/dispatch.go",
		"\tif o.identity != nil || o.session != nil {\n\t\treturn true\n",
		"\tif o.identity != nil || o.session != nil {\n\t\to.firstAttempt = c.locusClock()\n\t\treturn true\n",
	}}},
	{name: "a session ends a minute early (B2)", seeds: 100, edits: []edit{
		{"internal/session/table.go", "return now > s.lastFirstAttempt.Add(Window+t.limits.MaxOffset)", "return now > s.lastFirstAttempt.Add(Window-time.Minute)"},
	}},
	{name: "a session lasts as long as its last command, not its longest (B2)", seeds: 300, edits: []edit{
		{"internal/session/table.go", "d.Floor, d.TS = s.floor, s.lastFirstAttempt", "d.Floor = s.floor"},
	}},
	{name: "a client that closes always says that its sessions have ended (B2)", seeds: 100, edits: []edit{
		{"../internal/protocol/clientcore/release.go", "Ended: closing && !s.lateCopies", "Ended: closing"},
	}},
	{name: "a released session is forgotten with its floor (B2)", seeds: 100, edits: []edit{
		{"eval_results.go", "\t\tcase r.ended:\n", "\t\tcase true:\n"},
	}},
	{name: "a fresh clock without the leadership check (C2)", seeds: 100, edits: []edit{
		{"store_requests.go", "\tr.confirmFor(req, nil, func(err error) {\n\t\tif held", "\tfunc(f func(error)) { f(nil) }(func(err error) {\n\t\tif held"},
	}},
	{name: "garbage collection passes a held timestamp (C9)", seeds: 20, edits: []edit{
		{"internal/retention/holds.go", "start = min(start, t.Add(-apart))", "_ = t"},
	}},
	{name: "a checkpoint does not name what it kept (C9)", seeds: 20, edits: []edit{
		{"store_checkpoint.go", "uint64(discard), uint64(kept)", "uint64(discard), uint64(0*kept)"},
	}},
	{name: "a step of the wall clock is believed (C4)", seeds: 40, edits: []edit{
		{"../internal/hlc/steady.go", "return (ahead - c.mu.ahead).Abs() <= c.Tolerance() }", "return true }"},
	}},
	{name: "a store whose clock is off goes on (C4)", seeds: 40, edits: []edit{
		{"store_clocks.go", "return r.store.clocks.off.Load() && d != nil", "return false && d != nil"},
	}},
	{name: "what was said of a failed condition is not waited for (A3)", seeds: 100, edits: []edit{
		{"eval_batch.go", "\t\tif keepsRefusal(c.req, sess) && !asksForRetry(err)", "\t\tif true {\n\t\t\tc.done(resp)\n\t\t\treturn\n\t\t}\n\t\tif keepsRefusal(c.req, sess) && !asksForRetry(err)"},
	}},
	{name: "a call that only reads asks nobody whether it leads (A3)", seeds: 60, edits: []edit{{
		"read_call.go", "\tr.confirmFor(req, tl, func(err error) {\n", "\tfunc(f func(error)) { f(nil) }(func(err error) {\n",
	}}},
	{name: "a call that only reads tells what has expired by the clock alone (C7)", seeds: 60, edits: []edit{{
		"read_call.go", "\tcase tx.reader.expiredByClock:\n", "\tcase false:\n",
	}}},
	{name: "a write does not see in the overlay what it replaces (A8)", seeds: 20, edits: []edit{
		{"eval_reader.go", "ok {\n\t\tif w.Delete || v.expired(w.Expires) {", "ok && false {\n\t\tif w.Delete || v.expired(w.Expires) {"},
	}},
	{name: "a record that has expired is replaced (A8)", seeds: 20, edits: []edit{
		{"eval_reader.go", " || v.expired(val.Expires) {\n\t\treturn 0, err", " {\n\t\treturn 0, err"},
	}},
	{name: "a job's progress is an entry of its own (R11)", seeds: 20, edits: []edit{
		{"internal/jobeval/step.go", "\t\te.saveProgress(p)\n", "\t\te.Range.(interface{ Later(func(Eval)) }).Later(func(e Eval) { e.saveProgress(p) })\n"},
		{"eval_context.go", "", "func (b jobBatch) Later(f func(jobeval.Eval)) {\nb.q.r.submitJob(func(e jobEval) error { f(e.Eval); return nil }, func(error) {})\n}"},
	}},
	{name: "a job's step after the deadline (R12)", byHand: ". TestR12NoStepAfterTheDeadline", edits: []edit{
		{"internal/jobeval/step.go", "\tif e.TS > deadline {\n", "\tif false {\n"},
	}},
	{name: "a job's progress is removed before the deadline (R13)", byHand: ". TestR13ProgressOutlivesTheGrant", edits: []edit{
		{"internal/jobeval/progress.go", "if e.TS <= deadline {", "if false {"},
	}},
	{name: "a split does not cut a job's progress (R7)", seeds: 20, edits: []edit{
		{"eval_keyrecords.go", "\t\t\tif !r.Crosses(at) {\n", "\t\t\tif true {\n"},
	}},
	{name: "a split copies a job's counts to both sides (J3)", seeds: 20, edits: []edit{
		{"../internal/record/keyrecord/frontier.go", "l, r := f, Frontier{Next: f.Next, Done: f.Done, Backlog: f.Backlog}", "l, r := f, f"},
	}},
	{name: "a job that goes by group moves on by one key (J1)", seeds: 20, edits: []edit{
		{"internal/jobeval/step.go", "p.Next = target.End ", "p.Next = keys.Next(r.Key) "},
	}},
	{name: "a step writes rows that lie before the job's progress (H6)", seeds: 20, edits: []edit{
		{"internal/jobeval/step.go", "\tleft := keys.Span{Start: p.Next,", "\tp.Next = rows.Span.Intersect(p.span).Start\n\tleft := keys.Span{Start: p.Next,"},
	}},
	{name: "a step writes rows that begin behind the job's progress (H6)", seeds: 20, edits: []edit{
		{"internal/jobeval/step.go", " || !rows.Span.Contains(p.Next) {", " || rows.Span.End != nil && bytes.Compare(p.Next, rows.Span.End) >= 0 {"},
	}},
	{name: "a snapshot has no key records", seeds: 20, edits: []edit{
		{"snapshot.go", "storefmt.RecordSpans(sr.p.desc.Span)\n", "storefmt.RecordSpans(sr.p.desc.Span)[:0]\n"},
	}},
	{name: "a message's receipt is removed at once (R10)", seeds: 20, edits: []edit{
		{"job_message.go", "hlc.Timestamp(answer.Gone).Add(lateAfter)+1", "hlc.Timestamp(answer.Gone)+1"},
	}},
	{name: "a late message is accepted (R10)", seeds: 20, edits: []edit{
		{"job_message.go", "\tif e.TS > hlc.Timestamp(d.Shown).Add(lateAfter) {\n", "\tif false {\n"},
	}},
	{name: "a message is deleted before it is delivered", seeds: 20, edits: []edit{
		{"job_message.go", "\t\tcase resp.GetError() != nil || answer == nil:\n", "\t\tcase resp.GetError() != nil || answer == nil:\n\t\t\tdelivered = len(ids)\n\t\tcase false:\n"},
	}},
	{name: "a task that was started twice runs twice (R8)", seeds: 20, edits: []edit{
		{"eval_batch.go", "rec == nil || rec.Due > b.entry.TS {\n", "rec != nil && false {\n"},
		{"job_task.go", "\trec := e.dueNow(&run.dueRecord)\n", "\trec := &keyrecord.Record{Kind: run.kind, Key: run.key, ID: run.id, Revision: run.revision}\n"},
	}},

	// It takes a Settle between the proposal of an entry and its loss, and then a minute without any delivery.
	{name: "a Settle is answered from the overlay (R9)", byHand: ". TestR9AReceiptOutlivesALostEntry", edits: []edit{{
		"eval_batch.go", "\tif c.task != nil && b.failed == nil {\n",
		"\tif resp.GetSettle() != nil {\n\t\tc.done(resp)\n\t\treturn\n\t}\n\tif c.task != nil && b.failed == nil {\n",
	}}},
	// A step that is taken for an old revision still begins where the progress ends, so no count is wrong.
	{name: "a job's step does not check the revision (R8)", byHand: ". TestR8AnOldStepDoesNothing", edits: []edit{
		{"internal/jobeval/step.go", "p.revision != s.Revision || ", ""},
	}},
	// Only a merge of ranges leaves records to join.
	{name: "joined progress has the revision of its first part (R8)", byHand: ". TestR8JoinedProgressHasANewRevision", edits: []edit{
		{"internal/jobeval/progress.go", "\tp.revision = max(p.revision, r.Revision)\n", "\tif p.revision == 0 {\n\t\tp.revision = r.Revision\n\t}\n"},
	}},
	// The stores of the simulation are all of one program, and their gates don't change.
	{name: "key records are applied only behind the gate (R2)", byHand: ". TestR2ApplyingNeverAsksTheGate", edits: []edit{
		{"apply.go", "\t\tw := &be.Records[i]\n", "\t\tif a.s.opts.Gate.Need(version.Records) != nil {\n\t\t\tbreak\n\t\t}\n\t\tw := &be.Records[i]\n"},
	}},
	{name: "an unknown section is skipped (R5)", byHand: "internal/entry TestUnknownContentIsRefused", edits: []edit{
		{"internal/entry/sections.go", "\t\t\td.FailWith(&UnknownEntryError{What: \"section\", Number: tag})\n\t\t\treturn\n", "\t\t\tcontinue\n"},
	}},
	// The test of the cache puts a write exactly between a reader's look and its result.
	{name: "a reader of cells begins to watch writes after it has read (K2)", byHand: "scancache TestK2AWriteDuringTheRun", edits: []edit{
		{"scancache/cells.go", "\tleast := p.leastPart\n", "\tleast := p.leastPart\n\tr.fill.End()\n\tr.fill = r.c.Begin(r.within)\n"},
	}},
	{name: "a page ends at the clock (W1)", seeds: 10, edits: []edit{
		{"internal/feed/request.go", "\tq.feeds.o.Changes.", "\tif q.op.Kind == 0 && q.op.UpTo == 0 && !p.full() {\n\t\tp.to = max(p.to, q.feeds.o.Clock.Now())\n\t}\n\tq.feeds.o.Changes."},
	}},
	// The next request closes the timestamp a moment later, and a deposed leader only makes a watch begin earlier.
	{name: "a watch begins at a timestamp that is not closed (W2)", byHand: ". TestW2ARangeClosesTheBeginning", edits: []edit{
		{"internal/feed/request.go", "\tcase applied < need:", "\tcase applied < need && q.op.Kind != locuspb.ChangesRequest_BEGIN:"},
	}},
	{name: "a deposed leader begins a watch (W2)", byHand: ". TestW2ADeposedLeaderBeginsNothing", edits: []edit{
		{"internal/feed/request.go", "_BEGIN && !op.AnyReplica {", "_BEGIN && false && !op.AnyReplica {"},
	}},
	{name: "undone versions are changes (W3)", seeds: 10, edits: []edit{
		{"internal/feed/page.go", "return u.Contains(r.Version) }", "return false }"},
	}},
	// It needs a tail whose entries are older than the retention window.
	{name: "the values before are read without a hold (W3)", byHand: ". TestW3DroppedHistoryIsRefused", edits: []edit{
		{"internal/feed/page.go", "q.Match == nil && !q.op.Previous && !q.op.Expiries {", "true {"},
	}},
	// A watcher that is refused for long enough ends because its position is too old, which is no violation.
	{name: "only the leaseholder answers for changes (W3)", byHand: ". TestW3AYoungReplicaRefersToOthers", edits: []edit{
		{"internal/feed/request.go", "case !leaseholder && !q.op.AnyReplica:", "case !leaseholder:"},
	}},
	{name: "a tombstone is looked up without the lineage (W4)", seeds: 40, edits: []edit{
		{"internal/retention/history.go", "\t\tif seq > le.lo {", "\t\tif true {"},
	}},
	{name: "a request parks although it has missed an entry (W5)", seeds: 10, edits: []edit{
		{"internal/tail/tail.go", "t.closed || t.last != seen {", "t.closed {"},
	}},
	// It needs a request from the entry's own timestamp between two statements of the applier.
	{name: "an entry is visible before the tail has it (W5)", byHand: ". TestW5ATailBeginsDuringAPublication", edits: []edit{
		{"apply.go", "\t\twoken = r.feedLocked(o)\n\t\ts.applied, s.visible = o.applied, o.seq\n", "\t\ts.applied, s.visible = o.applied, o.seq\n\t})\n\ta.s.yield()\n\tr.update(func(s *replicaState) {\n\t\twoken = r.feedLocked(o)\n"},
	}},
	// These delay a watcher by 30 s at most, or until the partition ends, which the simulation allows.
	{name: "a follower answers with an empty page (W5)", byHand: ". TestW5AFollowerWithNothingNewRefuses", edits: []edit{
		{"internal/feed/request.go", "_CHANGES && applied <= q.from:", "_CHANGES && false && applied <= q.from:"},
	}},
	{name: "a split leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"feed.go", "case o.child != nil:", "case false:"},
	}},
	{name: "a lost lead leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"raft_ready.go", "\tr.closeFeed()\n", ""},
	}},
	{name: "a store that stops leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"job_taskwait.go", "\ts.feeds.Refuse()\n", ""},
	}},
	{name: "a leader that is cut off leaves requests for changes parked (W6)", byHand: ". TestW6AQuiescedLeaderThatIsCutOff", edits: []edit{
		{"internal/feed/wait.go", "cutOff := thorough &&", "cutOff := false && thorough &&"},
	}},
	// The simulation drops no keyspaces.
	{name: "a page is not checked after its read (W6)", byHand: ". TestW6NoDeletesOfADropDuringTheRead", edits: []edit{
		{"internal/feed/request.go", "if err == nil && len(p.changes) > 0 {", "if false && err == nil && len(p.changes) > 0 {"},
	}},
	{name: "the page of a hot key keeps its end (W7)", seeds: 10, edits: []edit{
		{"internal/feed/page.go", "\t\t\tp.span.End, p.to = keys.Next(k.key), last\n", "\t\t\tp.span.End, _ = keys.Next(k.key), last\n"},
	}},
	{name: "a record that leaves the selection is no change (W8)", seeds: 10, edits: []edit{
		{"internal/feed/page.go", "\t\tdeleted = !matches\n", "\t\tif !matches {\n\t\t\treturn nil, nil\n\t\t}\n"},
	}},
	{name: "a position covers the rest of an entry whose first change was taken", seeds: 30, edits: []edit{
		{"../internal/protocol/frontier/frontier.go", "\treturn f.Raise(span, at-1)", "\treturn f.Raise(span, at)"},
	}},
	{name: "a trigger's step for old progress is taken (Y1)", seeds: 20, edits: []edit{
		{"internal/jobeval/follow.go", "\treturn p.revision != f.Revision || ", "\treturn "},
	}},
	{name: "a trigger's frontier passes the whole page (Y1)", seeds: 20, edits: []edit{
		{"internal/jobeval/follow.go", "e.pass(f, out.Taken)", "e.pass(f, len(f.Calls.Page.Changes))"},
	}},
	{name: "a job rests above a change that it has not read (Y5)", seeds: 20, edits: []edit{
		{"eval_context.go", "since < b.q.lastData", "false"},
	}},
	{name: "a trigger's writes have no cause (Y6)", seeds: 20, edits: []edit{
		{"internal/jobeval/trigger.go", "e.Emit(made, change.Key, by)", "e.Emit(Effects{Writes: made.Writes}, nil, Cause{})\ne.Emit(Effects{Sent: made.Sent}, change.Key, by)"},
	}},
	{name: "a schedule does not save its run (Y7)", seeds: 20, edits: []edit{
		{"internal/jobeval/schedule.go", "\te.SetRecord(rec)\n", ""},
	}},
	{name: "a part is merged again (V1)", seeds: 20, edits: []edit{
		{"job_message.go", "if receipt == nil {", "if receipt == nil || len(m.Parts) > 0 {"},
	}},
	{name: "parts that are left are not sent anew (V1)", seeds: 20, edits: []edit{
		{"job_message.go", "partsLeft[i] > 0 {", "false {"},
	}},
	{name: "a part is merged in another range than that of its window (V1)", seeds: 20, edits: []edit{
		{"internal/jobeval/window.go", "e.Full() || !e.Span.Contains(key) {", "e.Full() {"},
	}},
	{name: "the outbox lacks the messages from before the lease (V2, Q2)", seeds: 20, edits: []edit{
		{"job_outbox.go", "if !o.mu.delivered[key] {", "if false {"},
	}},
	{name: "the watermark passes a part on its way (V2)", seeds: 40, edits: []edit{
		{"job_outbox.go", "after = min(after, m.after)", "after = hlc.Max"},
	}},
	{name: "a result does not wait for the watermark (V4)", seeds: 20, edits: []edit{
		{"job_step.go", "if watermark < wanted && !ended {", "if false {"},
	}},
	{name: "a window is removed with its first result (V4)", seeds: 20, edits: []edit{
		{"internal/jobeval/window.go", "if ended || watermark >= atMillis(state.FinalMs) {", "if true {"},
	}},
	{name: "check: the digest has the applied index (I2)", seeds: 20, edits: []edit{
		{"digest_range.go", "d.resp.Entries = applied.Count", "d.resp.Entries = uint64(applied.Index)"},
	}},
	{name: "check: the digest is of the newest state (O11)", seeds: 5, edits: []edit{
		{"digest_range.go", "r.readPointLocked(s, keys.Span{}, 0, ts)", "r.readPointLocked(s, keys.Span{}, 0, 0)"},
	}},
	{name: "check: a damaged replica answers reads (O12)", seeds: 40, edits: []edit{
		{"read.go", "if s.damaged && !s.gone {", "if false {"},
	}},
	{name: "check: a damaged replica becomes the leaseholder (O12)", seeds: 40, edits: []edit{
		{"digest_damage.go", "return s.damaged || r.fenced(s.desc)", "return r.fenced(s.desc)"},
	}},
	{name: "check: a damaged replica is fenced, and does not campaign (O12)", seeds: 40, edits: []edit{
		{"store_clocks.go", "return r.store.clocks.off.Load() && d != nil", "return (r.store.clocks.off.Load() || r.mu.state.damaged) && d != nil"},
	}},
	{name: "check: the child of a damaged replica has no mark (O12)", seeds: 40, edits: []edit{
		{"replica_split.go", "r.mu.state.damaged = from.damaged", "r.mu.state.damaged = false"},
	}},
	{name: "check: a replica with a newer id does not replace the damaged one (O14)", seeds: 40, edits: []edit{
		{"replica_destroy.go", "r != nil && r.self < next &&", "r != nil && r.self < next && !r.snapshot().damaged &&"},
	}},
	// In the simulation no follower needs a snapshot while a damaged replica leads, and all replicas are old by then.
	{name: "check: a damaged replica sends snapshots (O12)", byHand: ". TestO12ADamagedReplicaServesNothing", edits: []edit{
		{"snapshot.go", " || s.damaged {", " {"},
	}},
	{name: "check: a damaged replica counts as one with history (O13)", byHand: ". TestO13ADamagedReplicaKeepsNoHistory", edits: []edit{
		{"replica_history.go", "if r.mu.state.damaged {", "if false {"},
	}},
	{name: "check: a voter that does not answer passes (O10)", byHand: "../internal/protocol/replicacheck TestO10UncheckedIsNeverAPass", edits: []edit{
		{"../internal/protocol/replicacheck/verdict.go", "case len(failures) > 0:", "case false:"},
	}},
	{name: "check: one timestamp is enough for a verdict", byHand: "../internal/protocol/replicacheck TestADifferenceNeedsTwoTimestamps", edits: []edit{
		{"../internal/protocol/replicacheck/check.go", "_EQUAL || first.marked:", "_EQUAL || true:"},
	}},
	// The simulation has no package server.
	{name: "a node is ready for a version before the sync", byHand: "../server/internal/member/datadir TestReadyMeansDurable", edits: []edit{
		{"../server/internal/member/datadir/directory.go", "\treturn d.writeFormatLocked(to)\n", "\td.format.Number = to\n\treturn d.writeFormatLocked(to)\n"},
	}},
	{name: "DeleteSpan returns before its timestamp is closed (J2)", byHand: "../server TestJ2DeletingBeginsAtAClosedTimestamp", edits: []edit{
		{"../server/internal/compute/jobhost/service.go", "== \"\" && !jobs.Ended(job.State):", "== \"\" && false:"},
	}},
	{name: "a result's expiry is not compared with the clock (K5)", byHand: "../server TestRememberedResults", edits: []edit{
		{"../server/internal/compute/rangerun/accumulate.go", "if a.mayHaveExpired(known.Expires) {", "if false {"},
	}},
	{name: "a result's name lacks the hash of the module", byHand: "../server/internal/compute/rangerun TestResultName", edits: []edit{
		{"../server/internal/compute/rangerun/accumulate.go", "[]string{req.Function, f.Hash, req.Table, user}", "[]string{req.Function, req.Table, user}"},
	}},
}

func mutationFaults(t *testing.T) (faults []mutation.Fault) {
	for _, m := range mutations {
		if (m.seeds == 0) == (m.byHand == "") || len(m.edits) == 0 {
			t.Fatalf("%s needs edits, and either a number of seeds or a test", m.name)
		}
		faults = append(faults, m.fault())
	}
	return faults
}

// TestMutationsMatchSource checks only that the source has the text which each mutation replaces.
func TestMutationsMatchSource(t *testing.T) {
	for _, f := range append(mutationFaults(t), recoveryFaults()...) {
		t.Run(f.Name, func(t *testing.T) { mutation.Apply(t, f.Edits...) })
	}
}

func (m *mutant) fault() mutation.Fault {
	f := mutation.Fault{Name: m.name}
	for _, e := range m.edits {
		f.Edits = append(f.Edits, mutation.Edit{File: "../" + e.file, Old: e.old, New: e.new})
	}
	if pkg, test, ok := strings.Cut(m.byHand, " "); ok {
		f.Package, f.Test = "../"+pkg, test
		return f
	}
	f.Package, f.Test = ".", "TestSimulation"
	f.Args = []string{"-test.timeout=45m", "-test.cpu=1", "-sim.parallel=1", fmt.Sprint("-sim.seeds=", m.seeds)}
	f.Report = " failed after " // a SeedError, and not merely an event that the seeds have missed
	return f
}
