package storesim

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/testflag"
)

// mutation is a deliberate bug that the simulation must find. The code under test contains no trace of it: the changed
// source replaces the original when the simulation is built (go build -overlay).
//
// To add one, give it a name that says what is broken, and the source text before and after the change. Where two
// mechanisms protect the same guarantee, breaking one of them has no visible effect, so the mutation breaks both.
type mutation struct {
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

var mutations = []mutation{
	{name: "a sweep trusts its candidates (C10)", byHand: ". TestC10ReplacedRecordIsKept", edits: []edit{
		{"sweeper.go", "expires != 0 && expires <= b.entry.TS && ", ""},
	}},
	{name: "a put does not lower the range's first expiry (C10)", byHand: ". TestC10ScheduleIsReplicated", edits: []edit{
		{"apply.go", "\t\t\tst.Expiries.Add(w)\n", ""},
	}},
	{name: "watchers that read the engine see sweeps (C10)", seeds: 10, edits: []edit{{"feedpage.go", "case facts.swept:", "case false:"}}},
	{name: "writes of one key share a timestamp (A5)", seeds: 10, edits: []edit{
		{"postpone.go", "\t\tb.sealed[i] = true\n", "\t\tb.sealed[i], ok = false, false\n"},
	}},
	{name: "answer before the sync (I9)", seeds: 20, edits: []edit{{
		"logwriter.go",
		"\tw.queue.Post(func() { w.sync(tasks, sync) })\n",
		"\tfor _, t := range tasks {\n\t\tif t.r != nil {\n\t\t\tt.r.deliver(t.responses)\n\t\t\tt.responses = nil\n\t\t}\n\t}\n\tw.queue.Post(func() { w.sync(tasks, sync) })\n",
	}}},
	// None of the three has an effect alone. A range that is frozen for a split, or that has any change of its
	// descriptor under way, evaluates nothing until that is applied, so no entry is too late for its bounds. An entry
	// that is too late nevertheless is refused.
	{name: "no epoch check at apply, no freeze by a split, and no wait for changes (A1, A2)", seeds: 40, edits: []edit{
		{"apply.go", " && be.Bounds == r.apply.desc.Epoch.Bounds\n", "\n"},
		{"evaluate.go", "\t\tb.q.r.freeze()\n", ""},
		{"sequencer.go", " || q.changingLocked() || ", " || "},
	}},
	// Neither has an effect alone. A proposal that follows a dropped one is not made, and if it is made, it is refused.
	{name: "no base check, and proposals of old generations are made (A1)", seeds: 100, edits: []edit{
		{"apply.go", " && be.Base == st.Count && ", " && "},
		{"driver.go", "\tif p.generation < r.raft.generation {\n\t\treturn\n\t}\n", ""},
	}},
	{name: "sessions are lost in a split (B5)", seeds: 150, edits: []edit{
		{"split.go", "for _, w := range sessions {", "for _, w := range sessions[:0] {"},
	}},
	{name: "the log is truncated before the checkpoint (I10)", seeds: 20, edits: []edit{
		{"checkpoint.go", "\ts.disk.Post(func() {\n", "\ts.truncate(applied)\n\ts.disk.Post(func() {\n"},
	}},
	{name: "a snapshot's log reset is in a frame before its checkpoint's (E4)", seeds: 40, edits: []edit{
		{"ingest.go", "\ta.s.checkpointNow(raftlog.Batch{Groups: []raftlog.Write{w}}, func() {\n", "\ta.s.logWriter.append(&appendTask{extra: raftlog.Batch{Groups: []raftlog.Write{w}}})\n\ta.s.checkpointNow(raftlog.Batch{}, func() {\n"},
	}},
	{name: "a snapshot's file is read without its checksums", seeds: 40, edits: []edit{
		{"snapshotfile.go", "\tif crc32.Checksum(chunk, castagnoli) != binary.BigEndian.Uint32(head[4:]) {\n", "\tif false {\n"},
	}},
	{name: "a removed replica is gone at once (I11)", seeds: 40, edits: []edit{{
		"apply.go",
		"\ta.s.metrics.apply(o.bytes, refused)\n\ta.s.yield()\n",
		"\ta.s.metrics.apply(o.bytes, refused)\n\ta.s.yield()\n\tif o.desc != nil && r.retired(o.desc) {\n\t\ta.s.destroy(r, o.desc.NextReplica)\n\t}\n",
	}}},
	{name: "a replica id is used twice (I11)", seeds: 20, edits: []edit{
		{"operators.go", "ID: n.NextReplica, Role: topology.Learner", "ID: n.Replicas[len(n.Replicas)-1].ID + 1, Role: topology.Learner"},
	}},
	{name: "reads at the engine's newest sequence (D1)", seeds: 20, edits: []edit{
		{"read.go", "v.seq, v.rows, v.count = r.store.holds.Acquire(s.visible), s.rowsAt(published), s.applied.Count", "v.seq, v.count, _ = r.store.holds.Acquire(r.store.engine.MaxSeq()), s.applied.Count, published"},
	}},
	{name: "a child begins without its parent's clock (C1)", seeds: 20, edits: []edit{
		{"split.go", "TS: o.entry.TS, Closed: o.entry.TS,\n", "\n"},
	}},
	{name: "a vote is lost in the replay of a split (E2)", seeds: 20, edits: []edit{
		{"split.go", "Groups: []raftlog.Write{{Group: r.id, Create:", "Groups: []raftlog.Write{{Group: r.id, Destroy: true}, {Group: r.id, Create:"},
	}},
	{name: "a lease is counted from the answer (D3)", seeds: 100, edits: []edit{
		{"lease.go", "until := asked + r.store.opts.leaseLength()", "until := r.store.opts.Monotonic() + r.store.opts.leaseLength()"},
	}},
	{name: "a lease is checked for a time before the request (D3)", seeds: 100, edits: []edit{
		{"rows.go", "st.leased(arrived)", "st.leased(arrived-time.Minute)"},
	}},
	{name: "a lease stays in a transfer (D3)", seeds: 100, edits: []edit{
		{"transfer.go", "s.transferring, s.leaseVoid = true, true", "s.transferring = true"},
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
		{"scancache/cache.go", "l != nil && len(l.results) > 0 {", "l != nil && len(l.results) > 1000 {"},
	}},
	{name: "a cache without blocks does not look at writes (K4)", seeds: 100, edits: []edit{
		{"scancache/cache.go", " && c.mu.cells.Len() == 0 {", " {"},
	}},
	{name: "a result is kept that a write has made old (K2)", seeds: 200, edits: []edit{
		{"scancache/fill.go", "f.span.ContainsSpan(part) && f.takeWrites", "f.span.ContainsSpan(part) || f.takeWrites"},
	}},
	{name: "a result forgets the blocks without records (K3)", seeds: 100, edits: []edit{
		{"view.go", "\t\tc.bounds.Narrow(b.Bounds)", "\t\tif len(b.Batch) > 0 {\n\t\t\tc.bounds.Narrow(b.Bounds)\n\t\t}"},
	}},
	{name: "a result is kept although one of its blocks has an end (K1)", seeds: 100, edits: []edit{
		{"scancache/cells.go", "\tif r == nil || b.To != 0 {", "\tb.To = 0\n\tif r == nil {"},
	}},
	{name: "a put does not divide a gap (D6)", seeds: 40, edits: []edit{
		{"gapcache/cache.go", "\tg := c.holder(key)\n\tif g == nil {\n", "\tg := c.holder(key)\n\tif g == nil || true {\n"},
	}},
	{name: "a gap is for readers at any sequence (D6)", seeds: 40, edits: []edit{
		{"gapcache/cache.go", "return g.From <= seq && ", "return "},
	}},
	{name: "no undo (E1)", seeds: 20, edits: []edit{
		{"recover.go", "\tif have <= from {\n", "\tif have <= from || true {\n"},
	}},
	{name: "sessions are ignored (B1)", seeds: 20, edits: []edit{
		{"evaluate.go", "\t\tif prior != nil {\n\t\t\tb.answerRetry(c, prior)\n", "\t\tif prior != nil && false {\n\t\t\tb.answerRetry(c, prior)\n"},
	}},
	{name: "a retry may come for longer than its first attempt (B1)", seeds: 100, edits: []edit{{
		"../internal/clientcore/dispatch.go",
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
		{"../internal/clientcore/release.go", "Ended: closing && !s.lateCopies", "Ended: closing"},
	}},
	{name: "a released session is forgotten with its floor (B2)", seeds: 100, edits: []edit{
		{"evaluate.go", "\t\tcase r.ended:\n", "\t\tcase true:\n"},
	}},
	{name: "a fresh clock without the leadership check (C2)", seeds: 100, edits: []edit{
		{"requests.go", "\tr.confirmLeadership(hlc.Timestamp(req.Token), func(err error) {\n\t\tif held", "\tfunc(f func(error)) { f(nil) }(func(err error) {\n\t\tif held"},
	}},
	{name: "garbage collection passes a held timestamp (C9)", seeds: 20, edits: []edit{
		{"internal/retention/holds.go", "start = min(start, t.Add(-apart))", "_ = t"},
	}},
	{name: "a checkpoint does not name what it kept (C9)", seeds: 20, edits: []edit{
		{"checkpoint.go", "uint64(discard), uint64(kept)", "uint64(discard), uint64(0*kept)"},
	}},
	{name: "a step of the wall clock is believed (C4)", seeds: 40, edits: []edit{
		{"../internal/hlc/steady.go", "return (ahead - c.mu.ahead).Abs() <= c.Tolerance() }", "return true }"},
	}},
	{name: "a store whose clock is off goes on (C4)", seeds: 40, edits: []edit{
		{"clocks.go", "return r.store.clocks.off.Load() && d != nil", "return false && d != nil"},
	}},
	{name: "what was said of a failed condition is not waited for (A3)", seeds: 100, edits: []edit{
		{"evaluate.go", "\t\tif sess.GetRetry() && !asksForRetry(err)", "\t\tif true {\n\t\t\tc.done(resp)\n\t\t\treturn\n\t\t}\n\t\tif sess.GetRetry() && !asksForRetry(err)"},
	}},
	{name: "a call that only reads asks nobody whether it leads (A3)", seeds: 60, edits: []edit{{
		"readcall.go", "\tr.confirmLeadership(hlc.Timestamp(req.Token), func(err error) {\n", "\tfunc(f func(error)) { f(nil) }(func(err error) {\n",
	}}},
	{name: "a call that only reads tells what has expired by the clock alone (C7)", seeds: 60, edits: []edit{{
		"readcall.go", "\tcase tx.view.expiredByClock:\n", "\tcase false:\n",
	}}},
	{name: "a write does not see in the overlay what it replaces (A8)", seeds: 20, edits: []edit{
		{"replaced.go", "\tif w, ok := v.overlay.writes.Get(string(key)); ok {\n", "\tif w, ok := v.overlay.writes.Get(string(key)); ok && false {\n"},
	}},
	{name: "a record that has expired is replaced (A8)", seeds: 20, edits: []edit{
		{"replaced.go", "\tif err != nil || !found || v.expired(val.Expires) {\n", "\tif err != nil || !found {\n"},
	}},
	{name: "a job's progress is an entry of its own (R11)", seeds: 20, edits: []edit{{
		"step.go", "\t\tb.saveProgress(p)\n",
		"\t\tb.q.submit(&command{\n\t\t\tact:  func(b *batch) (*locuspb.Response, error) { b.saveProgress(p); return &locuspb.Response{}, nil },\n\t\t\tdone: func(*locuspb.Response) {},\n\t\t})\n",
	}}},
	{name: "a job's step after the deadline (R12)", seeds: 20, edits: []edit{
		{"step.go", "\tif b.entry.TS > deadline {\n", "\tif false {\n"},
	}},
	{name: "a job's progress is removed before the deadline (R13)", byHand: ". TestR13ProgressOutlivesTheGrant", edits: []edit{
		{"progress.go", "\t\t\tif b.entry.TS <= deadline {\n", "\t\t\tif false {\n"},
	}},
	{name: "a split does not cut a job's progress (R7)", seeds: 20, edits: []edit{
		{"keyrecords.go", "\t\t\tif !r.Crosses(at) {\n", "\t\t\tif true {\n"},
	}},
	{name: "a split copies a job's counts to both sides (J3)", seeds: 20, edits: []edit{
		{"internal/keyrecord/frontier.go", "l, r := f, Frontier{Next: f.Next, Done: f.Done}", "l, r := f, f"},
	}},
	{name: "a job that goes by group moves on by one key (J1)", seeds: 20, edits: []edit{
		{"step.go", "p.Next = target.End ", "p.Next = keys.Next(r.Key) "},
	}},
	{name: "a step writes rows that lie before the job's progress (H6)", seeds: 20, edits: []edit{
		{"steprows.go", "\tleft := keys.Span{Start: p.Next,", "\tp.Next = rows.Span.Intersect(p.span).Start\n\tleft := keys.Span{Start: p.Next,"},
	}},
	{name: "a step writes rows that begin behind the job's progress (H6)", seeds: 20, edits: []edit{
		{"steprows.go", " || !rows.Span.Contains(p.Next) {", " || rows.Span.End != nil && bytes.Compare(p.Next, rows.Span.End) >= 0 {"},
	}},
	{name: "a snapshot has no key records", seeds: 20, edits: []edit{
		{"snapshot.go", "recordSpans(sr.p.desc.Span)\n", "recordSpans(sr.p.desc.Span)[:0]\n"},
	}},
	{name: "a message's receipt is removed at once (R10)", seeds: 20, edits: []edit{
		{"message.go", "hlc.Timestamp(answer.Gone).Add(lateAfter)+1", "hlc.Timestamp(answer.Gone)+1"},
	}},
	{name: "a late message is accepted (R10)", seeds: 20, edits: []edit{
		{"message.go", "\tif b.entry.TS > hlc.Timestamp(d.Shown).Add(lateAfter) {\n", "\tif false {\n"},
	}},
	{name: "a message is deleted before it is delivered", seeds: 20, edits: []edit{
		{"message.go", "\t\tcase resp.GetError() != nil || answer == nil:\n", "\t\tcase resp.GetError() != nil || answer == nil:\n\t\t\tdelivered = len(ids)\n\t\tcase false:\n"},
	}},
	{name: "a task that was started twice runs twice (R8)", seeds: 20, edits: []edit{
		{"evaluate.go", "rec == nil || rec.Due > b.entry.TS {\n", "rec != nil && false {\n"},
		{"task.go", "\trec := b.dueNow(&run.dueRecord)\n", "\trec := &keyrecord.Record{Kind: run.kind, Key: run.key, ID: run.id, Revision: run.revision}\n"},
	}},

	// It takes a Settle between the proposal of an entry and its loss, and then a minute without any delivery.
	{name: "a Settle is answered from the overlay (R9)", byHand: ". TestR9AReceiptOutlivesALostEntry", edits: []edit{{
		"evaluate.go", "\tif c.task != nil && b.failed == nil {\n",
		"\tif resp.GetSettle() != nil {\n\t\tc.done(resp)\n\t\treturn\n\t}\n\tif c.task != nil && b.failed == nil {\n",
	}}},
	// A step that is taken for an old revision still begins where the progress ends, so no count is wrong.
	{name: "a job's step does not check the revision (R8)", byHand: ". TestR8AnOldStepDoesNothing", edits: []edit{
		{"step.go", "p.revision != s.Seen.Revision || ", ""},
	}},
	// Only a merge of ranges leaves records to join.
	{name: "joined progress has the revision of its first part (R8)", byHand: ". TestR8JoinedProgressHasANewRevision", edits: []edit{
		{"progress.go", "\tp.revision = max(p.revision, r.Revision)\n", "\tif p.revision == 0 {\n\t\tp.revision = r.Revision\n\t}\n"},
	}},
	// The stores of the simulation are all of one program, and their gates don't change.
	{name: "key records are applied only behind the gate (R2)", byHand: ". TestR2ApplyingNeverAsksTheGate", edits: []edit{
		{"apply.go", "\t\tw := &be.Records[i]\n", "\t\tif a.s.opts.Gate.Need(version.Records) != nil {\n\t\t\tbreak\n\t\t}\n\t\tw := &be.Records[i]\n"},
	}},
	{name: "an unknown section is skipped (R5)", byHand: "internal/entry TestUnknownContentIsRefused", edits: []edit{
		{"internal/entry/sections.go", "\t\t\td.failWith(&UnknownEntryError{What: \"section\", Number: tag})\n\t\t\treturn\n", "\t\t\tcontinue\n"},
	}},
	// The test of the cache puts a write exactly between a reader's look and its result.
	{name: "a reader of cells begins to watch writes after it has read (K2)", byHand: "scancache TestK2AWriteDuringTheRun", edits: []edit{
		{"scancache/cells.go", "\tresult.Expires = b.Expires\n", "\tresult.Expires = b.Expires\n\tr.fill.End()\n\tr.fill = r.c.Begin(r.within)\n"},
	}},
	{name: "a page ends at the clock (W1)", seeds: 10, edits: []edit{
		{"feed.go", "\tq.r.store.metrics.changesRead.", "\tif q.op.Kind == 0 && q.op.UpTo == 0 && !p.full() {\n\t\tp.to = max(p.to, q.r.store.clock.Now())\n\t}\n\tq.r.store.metrics.changesRead."},
	}},
	// The next request closes the timestamp a moment later, and a deposed leader only makes a watch begin earlier.
	{name: "a watch begins at a timestamp that is not closed (W2)", byHand: ". TestW2ARangeClosesTheBeginning", edits: []edit{
		{"feed.go", "\tcase st.applied.TS < need:", "\tcase st.applied.TS < need && q.op.Kind != locuspb.ChangesRequest_BEGIN:"},
	}},
	{name: "a deposed leader begins a watch (W2)", byHand: ". TestW2ADeposedLeaderBeginsNothing", edits: []edit{
		{"feed.go", "_BEGIN && !op.AnyReplica {", "_BEGIN && false && !op.AnyReplica {"},
	}},
	{name: "undone versions are changes (W3)", seeds: 10, edits: []edit{
		{"feedpage.go", "return u.Contains(r.Version) }", "return false }"},
	}},
	// It needs a tail whose entries are older than the retention window.
	{name: "the values before are read without a hold (W3)", byHand: ". TestW3DroppedHistoryIsRefused", edits: []edit{
		{"feedpage.go", "q.Match == nil && !q.op.Previous {", "true {"},
	}},
	// A watcher that is refused for long enough ends because its position is too old, which is no violation.
	{name: "only the leaseholder answers for changes (W3)", byHand: ". TestW3AYoungReplicaRefersToOthers", edits: []edit{
		{"feed.go", "case !st.leaseholder && !q.op.AnyReplica:", "case !st.leaseholder:"},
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
		{"feed.go", "_CHANGES && st.applied.TS <= q.from:", "_CHANGES && false && st.applied.TS <= q.from:"},
	}},
	{name: "a split leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"feedwait.go", "case o.child != nil:", "case false:"},
	}},
	{name: "a lost lead leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"driver.go", "\tr.closeFeed()\n", ""},
	}},
	{name: "a store that stops leaves requests for changes parked (W6)", byHand: ". TestW6FeedsHaveNoDeadEnds", edits: []edit{
		{"taskwait.go", "\ts.refuseFeeds()\n", ""},
	}},
	{name: "a leader that is cut off leaves requests for changes parked (W6)", byHand: ". TestW6AQuiescedLeaderThatIsCutOff", edits: []edit{
		{"feedwait.go", "cutOff := thorough &&", "cutOff := false && thorough &&"},
	}},
	// The simulation drops no keyspaces.
	{name: "a page is not checked after its read (W6)", byHand: ". TestW6NoDeletesOfADropDuringTheRead", edits: []edit{
		{"feed.go", "if err == nil && len(p.changes) > 0 {", "if false && err == nil && len(p.changes) > 0 {"},
	}},
	{name: "the page of a hot key keeps its end (W7)", seeds: 10, edits: []edit{
		{"feedpage.go", "\t\t\tp.span.End, p.to = keys.Next(k.key), last\n", "\t\t\tp.span.End, _ = keys.Next(k.key), last\n"},
	}},
	{name: "a record that leaves the selection is no change (W8)", seeds: 10, edits: []edit{
		{"feedpage.go", "\t\tdeleted = !matches\n", "\t\tif !matches {\n\t\t\treturn nil, nil\n\t\t}\n"},
	}},
	{name: "a position covers the rest of an entry whose first change was taken", seeds: 30, edits: []edit{
		{"../internal/frontier/frontier.go", "\treturn f.Raise(span, at-1)", "\treturn f.Raise(span, at)"},
	}},
	{name: "a trigger's step for old progress is taken (Y1)", seeds: 20, edits: []edit{
		{"follow.go", "\tcase p.revision != f.Revision || ", "\tcase "},
	}},
	{name: "a trigger's frontier passes the whole page (Y1)", seeds: 20, edits: []edit{
		{"follow.go", "done.After(f.Calls.Page, out.Taken)", "done.After(f.Calls.Page, len(f.Calls.Page.Changes))"},
	}},
	{name: "a job rests above a change that it has not read (Y5)", seeds: 20, edits: []edit{
		{"follow.go", " || f.Resolved() < b.q.lastData", ""},
	}},
	{name: "a trigger's writes have no cause (Y6)", seeds: 20, edits: []edit{
		{"trigger.go", "b.addCaused(writes, by)", "b.add(writes)"},
	}},
	{name: "a schedule does not save its run (Y7)", seeds: 20, edits: []edit{
		{"schedule.go", "\tb.setRecord(rec)\n", ""},
	}},
	{name: "a part is merged again (V1)", seeds: 20, edits: []edit{
		{"message.go", "if receipt == nil {", "if receipt == nil || len(m.Parts) > 0 {"},
	}},
	{name: "parts that are left are not sent anew (V1)", seeds: 20, edits: []edit{
		{"message.go", "partsLeft[i] > 0 {", "false {"},
	}},
	{name: "a part is merged in another range than that of its window (V1)", seeds: 20, edits: []edit{
		{"window.go", "b.full() || !b.desc.Span.Contains(key) {", "b.full() {"},
	}},
	{name: "the outbox lacks the messages from before the lease (V2, Q2)", seeds: 20, edits: []edit{
		{"outbox.go", "if !o.mu.delivered[key] {", "if false {"},
	}},
	{name: "the watermark passes a part on its way (V2)", seeds: 40, edits: []edit{
		{"outbox.go", "after = min(after, m.after)", "after = hlc.Max"},
	}},
	{name: "a result does not wait for the watermark (V4)", seeds: 20, edits: []edit{
		{"window.go", "if watermark < wanted && !ended {", "if false {"},
	}},
	{name: "a window is removed with its first result (V4)", seeds: 20, edits: []edit{
		{"window.go", "if ended || watermark >= atMillis(state.FinalMs) {", "if true {"},
	}},
	{name: "check: the digest has the applied index (I2)", seeds: 20, edits: []edit{
		{"rangedigest.go", "d.resp.Entries = applied.Count", "d.resp.Entries = uint64(applied.Index)"},
	}},
	{name: "check: the digest is of the newest state (O11)", seeds: 5, edits: []edit{
		{"rangedigest.go", "r.viewLocked(s, 0, ts)", "r.viewLocked(s, 0, 0)"},
	}},
	{name: "check: a damaged replica answers reads (O12)", seeds: 40, edits: []edit{
		{"read.go", "if s.damaged && !s.gone {", "if false {"},
	}},
	{name: "check: a damaged replica becomes the leaseholder (O12)", seeds: 40, edits: []edit{
		{"damage.go", "return s.damaged || r.fenced(s.desc)", "return r.fenced(s.desc)"},
	}},
	{name: "check: a damaged replica is fenced, and does not campaign (O12)", seeds: 40, edits: []edit{
		{"clocks.go", "return r.store.clocks.off.Load() && d != nil", "return (r.store.clocks.off.Load() || r.mu.state.damaged) && d != nil"},
	}},
	{name: "check: the child of a damaged replica has no mark (O12)", seeds: 40, edits: []edit{
		{"split.go", "r.mu.state.damaged = from.damaged", "r.mu.state.damaged = false"},
	}},
	{name: "check: a replica with a newer id does not replace the damaged one (O14)", seeds: 40, edits: []edit{
		{"destroy.go", "r != nil && r.self < next {", "r != nil && r.self < next && !r.snapshot().damaged {"},
	}},
	// In the simulation no follower needs a snapshot while a damaged replica leads, and all replicas are old by then.
	{name: "check: a damaged replica sends snapshots (O12)", byHand: ". TestO12ADamagedReplicaServesNothing", edits: []edit{
		{"snapshot.go", " || s.damaged {", " {"},
	}},
	{name: "check: a damaged replica counts as one with history (O13)", byHand: ". TestO13ADamagedReplicaKeepsNoHistory", edits: []edit{
		{"replicahistory.go", "if r.mu.state.damaged {", "if false {"},
	}},
	{name: "check: a voter that does not answer passes (O10)", byHand: "../server/checker TestO10UncheckedIsNeverAPass", edits: []edit{
		{"../server/checker/verdict.go", "case len(failures) > 0:", "case false:"},
	}},
	{name: "check: one timestamp is enough for a verdict", byHand: "../server/checker TestADifferenceNeedsTwoTimestamps", edits: []edit{
		{"../server/checker/check.go", "_EQUAL || first.marked:", "_EQUAL || true:"},
	}},
	// The simulation has no package server.
	{name: "a node is ready for a version before the sync", byHand: "../server TestReadyMeansDurable", edits: []edit{
		{"../server/directory.go", "\treturn d.writeFormatLocked(to)\n", "\td.format.Number = to\n\treturn d.writeFormatLocked(to)\n"},
	}},
	{name: "DeleteSpan returns before its timestamp is closed (J2)", byHand: "../server TestJ2DeletingBeginsAtAClosedTimestamp", edits: []edit{
		{"../server/job_service.go", "== \"\" && !jobs.Ended(job.State) {", "== \"\" && false {"},
	}},
	{name: "a result's expiry is not compared with the clock (K5)", byHand: "../server TestRememberedResults", edits: []edit{
		{"../server/accumulate.go", "if a.mayHaveExpired(known.Expires) {", "if false {"},
	}},
	{name: "a result's name lacks the hash of the module", byHand: "../server TestResultName", edits: []edit{
		{"../server/accumulate.go", "[]string{req.Function, f.hash}", "[]string{req.Function}"},
	}},
}

var (
	mutateOnly = flag.String("sim.mutation", "", "only mutations whose name contains this text")
)

// TestMutationsMatch checks that the text of each mutation still occurs in the source. Whoever changes that source must
// change the mutation, too.
func TestMutationsMatch(t *testing.T) {
	for _, m := range mutations {
		for _, e := range m.edits {
			if _, err := e.apply(); err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		}
		if (m.seeds == 0) == (m.byHand == "") || len(m.edits) == 0 {
			t.Errorf("%s: how many seeds or which test, and which edits?", m.name)
		}
	}
}

// TestMutationsAreFound builds and runs the simulation with each mutation. All of them take half an hour.
func TestMutationsAreFound(t *testing.T) {
	testflag.SoakOnly(t, "builds and runs the simulation for each mutation")
	for _, m := range mutations {
		if !strings.Contains(m.name, *mutateOnly) {
			continue
		}
		t.Run(m.name, func(t *testing.T) { m.find(t) })
	}
}

// apply returns the text of the file with the edit.
func (e *edit) apply() (string, error) {
	source, err := os.ReadFile(filepath.Join("..", filepath.FromSlash(e.file)))
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(source), e.old); n != 1 {
		return "", fmt.Errorf("%s has %q %d times, not once", e.file, e.old, n)
	}
	return strings.Replace(string(source), e.old, e.new, 1), nil
}

var failedSeed = regexp.MustCompile(`seed (\d+) failed`)

func (m *mutation) find(t *testing.T) {
	if m.byHand != "" {
		m.findByHand(t)
		return
	}
	binary := m.build(t, ".")
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Minute)
	defer cancel()
	began := time.Now()
	run := exec.CommandContext(ctx, binary, "-test.run=^TestSimulation$", "-sim.seeds", strconv.Itoa(m.seeds), "-sim.parallel", "1")
	run.Env = append(os.Environ(), "GOMAXPROCS=2")
	out, err := run.CombinedOutput()
	if err == nil {
		t.Fatalf("%d seeds did not find it", m.seeds)
	}
	found := failedSeed.FindSubmatch(out)
	if found == nil {
		t.Fatalf("the run failed without naming a seed: %v\n%s", err, out)
	}
	_, what, _ := bytes.Cut(out, []byte("seed "))
	line, _, _ := bytes.Cut(what, []byte("\n"))
	t.Logf("found by seed %s after %s", bytes.TrimSpace(line[:min(len(line), 300)]), time.Since(began).Round(100*time.Millisecond))
}

// findByHand runs the test that plays the execution which the mutation breaks.
func (m *mutation) findByHand(t *testing.T) {
	pkg, test, _ := strings.Cut(m.byHand, " ")
	dir := filepath.Join("..", filepath.FromSlash(pkg))
	run := exec.CommandContext(t.Context(), m.build(t, dir), "-test.run=^"+test+"$")
	run.Dir = dir
	if out, err := run.CombinedOutput(); !bytes.Contains(out, []byte("--- FAIL: "+test+" ")) {
		t.Fatalf("%s did not find it: %v\n%s", test, err, out)
	}
	t.Logf("found by %s", test)
}

// build compiles the tests of a package with the mutation and returns the binary.
func (m *mutation) build(t *testing.T, pkg string) string {
	dir := t.TempDir()
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for i, e := range m.edits {
		source, err := e.apply()
		if err != nil {
			t.Fatal(err)
		}
		original, err := filepath.Abs(filepath.Join("..", filepath.FromSlash(e.file)))
		if err != nil {
			t.Fatal(err)
		}
		mutant := filepath.Join(dir, fmt.Sprintf("%d.go", i))
		if err := os.WriteFile(mutant, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		if overlay.Replace[original] != "" {
			t.Fatalf("two edits of %s", e.file)
		}
		overlay.Replace[original] = mutant
	}
	content, err := json.Marshal(overlay)
	if err != nil {
		t.Fatal(err)
	}
	file, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "sim.test")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", file, "-o", binary, pkg).CombinedOutput(); err != nil {
		t.Fatalf("the mutant does not build: %v\n%s", err, out)
	}
	return binary
}
