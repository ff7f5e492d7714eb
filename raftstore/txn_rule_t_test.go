package raftstore

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// Rule T1: a commit is at most a second above its locks.
//
// *Breaks:* a coordinator wakes up after its lock was given up, and commits half of its writes.
func TestT1ACommitIsWithinASecond(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	p := b.at("a", b.transaction("a=5 p=15", b.read("p")))
	_, answer := b.grantKept()
	b.keep()
	for range 12 { // store 1 does not tick, so its coordinator does not notice the time
		b.node(1).replica(testRange).post(raftInput{tick: true})
		b.tick(1, 2, 3)
	}
	require.Zero(t, b.locked())
	b.ok(participant, put("p", "11"))
	answer()
	b.settle()
	b.tick(1)
	want[*api.ConflictError](t, "the transaction", p.err())
	b.want("a", "10")
}

// Rule T2: once the commit is proposed, only the log decides.
//
// *Breaks:* the answer to the commit is lost, and the coordinator drops the locks of a committed transaction.
func TestT2LocksAreLeftToTheLog(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	p := b.at("a", b.transaction("a=5 p=15"))
	_, answer := b.grantKept()
	b.keep("Settle")
	b.lose = func(m testMessage) bool { return m.to == 1 && messageType(t, m) == "MsgAppResp" }
	answer()
	b.settle()
	b.lose = func(m testMessage) bool { return m.to == 1 && messageType(t, m) == "MsgApp" }
	b.keep("Settle", "Unlock")
	b.elect(testRange, 3)
	want[*api.RetryError](t, "the transaction", p.err())
	b.sendKept()
	b.want("a", "5")
	b.want("p", "15")
}

// Rule T2: a drop ends the requests for locks that still wait.
//
// *Breaks:* one is granted after its attempt has ended, and a hot key stays locked for a second.
func TestT2ADropEndsAWaitingRequest(t *testing.T) {
	b := newBank(t)
	m, req := b.lock(2, "p"), b.lockOf(1, "p")
	waiting := b.waits(b.at("p", req))
	b.unlock(&locuspb.Unlock{Key: key("p"), Id: req.GetLock().Id}, "")
	b.unlock(m, "")
	b.refused(waiting)
	require.Zero(t, b.locked())
}

// Rule T2: a lock ends without a commit only when the anchor's log has passed its deadline.
//
// *Breaks without the entry:* the next leader's clock is behind, and it accepts the commit. *Without the deadline:* the lock ends
// while its commit is on its way.
func TestT2TheLogPassesTheDeadline(t *testing.T) {
	b := newBank(t)
	b.lock(1, "p")
	b.keep()
	b.node(1).wall = b.node(1).wall.Add(-200 * time.Millisecond)
	deadline := b.node(2).replica(participant).snapshot().locks.Exclusive(key("p")).Deadline()
	for range 20 {
		b.tick(1)
		require.True(t, b.locked() == 1 || b.node(3).replica(testRange).snapshot().applied.TS > deadline)
	}
	require.Zero(t, b.locked())
}

// Rule T2: a lock waits for the message of its commit, however long that takes.
func TestT2ACommittedLockStays(t *testing.T) {
	b := newBank(t)
	b.commitHalf("a=5 p=15")
	b.keep("Unlock")
	b.tick(30)
	b.sendKept()
	b.want("p", "15")
}

// Rule T3: a message ends only the lock that it names.
//
// *Breaks:* a delayed request locks p again after the commit's message. That is delivered a second time, and writes an old value
// over a newer one.
func TestT3AMessageNamesItsLock(t *testing.T) {
	b := newBank(t)
	m := b.lock(1, "p")
	require.Equal(t, m.Granted, b.lock(1, "p").Granted, "a repeated request gets the first timestamp")
	b.unlock(m, "p=15")
	b.ok(participant, put("p", "newer"))
	again := b.lock(1, "p")
	b.unlock(m, "")
	b.unlock(again, "")
	b.want("p", "newer")
}

// Rule T3: no two attempts have the same id, whichever stores coordinate them.
//
// *Breaks:* the client's retry has another coordinator. The first one wakes up, is refused, and drops the locks of the second.
func TestT3AttemptsHaveIDsOfTheirOwn(t *testing.T) {
	b := newBank(t)
	req := b.transaction("a=5 p=15")
	b.keep("Lock")
	b.at("a", req)
	_, answer := b.grantKept()
	b.elect(testRange, 3)
	b.keep()
	b.tick(3) // the lock is given up
	b.keep("Lock", "Unlock", "Settle")
	b.at("a", req)
	_, second := b.grantKept()
	second()
	b.settle()
	answer()
	b.settle()
	slices.Reverse(b.kept) // the drop is first
	b.sendKept()
	b.want("p", "15")
}

// Rule T4: the older one waits, and the younger one is refused unless it holds no other lock.
//
// *Breaks:* two transactions wait for each other.
func TestT4WaitDie(t *testing.T) {
	b := newBank(t)
	m := b.lock(2, "p ?q")
	b.refused(b.at("p", b.lockOf(3, "p")))
	b.refused(b.at("q", b.lockOf(3, "q")))
	b.unlock(b.lock(3, "?q"), "")
	sole := b.lockOf(4, "q")
	sole.GetLock().Sole = true
	waiting := []*pending{b.waits(b.at("p", b.lockOf(1, "p"))), b.waits(b.at("q", sole))}
	b.unlock(m, "")
	for _, p := range waiting {
		require.NotZero(t, p.resp.GetLock().GetGranted())
	}
}

// Rule T4: a commit that holds locks elsewhere waits for no older transaction.
func TestT4ACommitDies(t *testing.T) {
	b := newBank(t)
	m := b.lock(1, "p")
	p := b.waits(b.at("p", b.transaction("p=15 a=5")))
	require.Zero(t, b.node(1).replica(testRange).snapshot().locks.Len(), "it keeps a while it waits for p")
	b.unlock(m, "")
	b.tick(1)
	b.must(p.err())
}

// Rule T4: a waiting command counts for all keys that it wants.
//
// *Breaks if waiting puts don't count:* transactions take turns with shared locks, and a put waits for ever. *If only the locked key
// counts:* while a command waits for p, others lock q, and then p again.
func TestT4WaitingCommandsCount(t *testing.T) {
	b := newBank(t)
	m := b.lock(young, "?p")
	both := b.waits(b.at("p", b.transaction("p=1 q=1")))
	b.refused(b.at("p", b.lockOf(young+1, "?p")))
	b.refused(b.at("q", b.lockOf(young+1, "q")))
	b.unlock(m, "")
	b.must(both.err())

	b.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if err := tx.Put(key("p"), nil, 0); err != nil {
			return nil, err
		}
		return &locuspb.CallResponse{}, tx.Put(key("q"), nil, 0)
	}
	first, second := b.lock(young, "p"), b.lock(young+1, "q")
	function := b.at("p", call("f", "p", ""))
	b.unlock(first, "")
	b.refused(b.at("p", b.lockOf(young+2, "p")))
	b.unlock(second, "")
	b.must(function.err())
}

// Rule T5: a command that meets a lock is blocked, leaves nothing, and runs again.
//
// *Breaks:* one slow transaction stops a range, or a function's first half takes effect.
func TestT5CommandsAreSetAside(t *testing.T) {
	for _, optimistic := range []bool{false, true} {
		b := newBank(t)
		b.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
			old, _, _ := tx.Get(key("o"))
			_ = tx.Put(key("o"), append(old, '+'), 0)
			p, _, _ := tx.Get(key("p")) // the function takes no notice of the error
			return &locuspb.CallResponse{Result: p}, nil
		}
		m, req := b.lock(1, "p"), call("f", "o", "")
		req.GetCall().Optimistic = optimistic
		function, swap := b.waits(b.at("o", req)), b.waits(b.at("p", cas("p", "15", "16")))
		b.ok(participant, put("q", "1"))
		b.want("o", "")
		b.unlock(m, "p=15")
		b.must(swap.err())
		require.Contains(t, []string{"15", "16"}, string(function.resp.GetCall().GetResult()))
		b.want("o", "+")
	}
}

// Rule T5: waiting ends with a change of bounds or leader, and is bounded in time and room.
//
// *Breaks:* the range is split, the lock ends in the child, and the put waits in the parent. Or an anchor has no quorum, and puts of
// clients that gave up long ago fill the queue.
func TestT5WaitingEnds(t *testing.T) {
	b := newBank(t, func(o *Options) { o.MaxQueuedCommands = 8 })
	b.lock(1, "?p ?s")
	p := b.at("s", put("s", "1"))
	b.split(participant, "r", 21)
	want[*api.EpochMismatchError](t, "after a split", p.err())

	p = b.at("p", put("p", "1"))
	b.elect(participant, 3)
	want[*api.NotLeaseholderError](t, "after an election", p.err())

	p = b.waits(b.at("p", put("p", "1")))
	b.waits(b.at("p", put("p", "2")))
	want[*api.OverloadedError](t, "beyond a quarter of the queue", b.at("p", put("p", "3")).err())
	b.lock(2, "q")
	reader := b.at("q", get("q"))
	b.tick(24)
	b.waits(p)
	b.tick(3)
	want[*api.OverloadedError](t, "a put after 2.5 s", p.err())
	want[*api.OverloadedError](t, "a get after 2.5 s", reader.err())
}

// A transaction gives up in time for its client to hear why, even if that cuts its last attempt short.
func TestT5ATransactionGivesUpInTime(t *testing.T) {
	b := newBank(t)
	b.lock(1, "p")
	p := b.at("a", b.transaction("a=1 p=1"))
	b.tick(24)
	b.waits(p)
	b.tick(3)
	want[*api.OverloadedError](t, "after 2.5 s", p.err())
}

// Rule T6: a lock lasts to the end of the entry that ends it.
//
// *Breaks:* a put gets into that entry. Only the last write to a key is kept, so no snapshot shows the transaction's.
func TestT6ALockLastsToTheEndOfItsEntry(t *testing.T) {
	b := newBank(t)
	m := withWrites(b.lock(1, "p"), "p=15")
	b.node(2).send(participant, &locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: m}})
	p := b.at("p", put("p", "16"))
	require.Equal(t, "15", b.ok(participant, getAt("p", p.ts()-1)).value())
}

// Rule T7: a refusal goes through the anchor's sessions.
//
// *Breaks:* a retry hears of a conflict with its own first copy, and the client runs its function again. Or it hears that a
// condition has failed, and the first copy commits afterwards.
func TestT7RefusalsAreOutcomes(t *testing.T) {
	b := newBank(t)
	req := b.transaction("a=5 p=15", b.read("p"))
	first := b.at("a", req)
	req.Session.Retry = true
	retry := b.at("a", req)
	b.must(retry.err())
	require.Equal(t, first.ts(), retry.ts())

	req = b.transaction("a=6 p=16")
	req.GetTransact().Conditions = []*locuspb.Condition{{Key: key("p"), Kind: locuspb.Condition_ABSENT}}
	b.keep("Lock")
	first = b.at("a", req)
	b.keep()
	req.Session.Retry = true
	want[*api.ConditionError](t, "the retry", b.at("a", req).err())
	b.ok(participant, write(mutationsOf("-p")[0]))
	b.sendKept()
	want[*api.ConditionError](t, "the first copy", first.err())
	b.want("a", "5")
	require.Zero(t, b.locked())
}

// Rule T8: a commit is above its locks, however far their ranges' clocks are ahead.
//
// *Breaks:* a key gets a version below its last one.
func TestT8TheCommitIsAboveItsLocks(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	p := b.at("a", b.transaction("a=5 p=15"))
	b.cut(1) // Raft would bring the clock
	b.node(2).wall = b.node(2).wall.Add(100 * time.Millisecond)
	granted, answer := b.grantKept()
	answer()
	b.run()
	b.heal()
	b.settle()
	b.must(p.err())
	require.Greater(t, p.ts(), granted)
}

// Rule T8: the entry that makes a transaction's write is above the commit.
//
// *Breaks:* a put that waited for the lock gets a timestamp below that of the transaction.
func TestT8WritesAreBelowTheirEntry(t *testing.T) {
	b := newBank(t)
	m := withWrites(b.lock(1, "p"), "p=15")
	m.Commit = uint64(hlc.Timestamp(m.Granted).Add(100 * time.Millisecond))
	p := b.at("p", put("p", "16"))
	b.unlock(m, "")
	require.Greater(t, p.ts(), hlc.Timestamp(m.Commit))
}

// Rule T8: a participant refuses a coordinator whose clock is more than a second behind.
//
// *Breaks:* its log is an hour ahead. The anchor's clock follows, and records expire an hour early there.
func TestT8AClockFarBehindIsRefused(t *testing.T) {
	b := newBank(t)
	req := b.lockOf(1, "p")
	b.node(2).clock.Advance(b.node(2).clock.Now().Add(time.Hour))
	b.refused(b.at("p", req))
}

// Rule T8: what was read must not expire before the commit.
func TestT8AnExpiryIsAConflict(t *testing.T) {
	b := newBank(t)
	b.ok(participant, write(&locuspb.Mutation{Key: key("q"), Value: []byte("lease"), TtlMs: 100}))
	b.keep("Lock")
	p := b.at("a", b.transaction("a=5", b.read("q")))
	_, answer := b.grantKept()
	b.keep()
	b.elapse(200 * time.Millisecond)
	answer()
	b.settle()
	b.tick(1)
	want[*api.ConflictError](t, "the transaction", p.err())
}

// commitAhead commits while the clock of store 1 is 200 ms ahead. The others do not hear of that by Raft, and get no Unlock.
func (b *bank) commitAhead(req *locuspb.Request) (p *pending, granted hlc.Timestamp) {
	b.keep("Lock", "Unlock", "Settle")
	p = b.at("a", req)
	granted, answer := b.grantKept()
	b.node(1).wall = b.node(1).wall.Add(200 * time.Millisecond)
	b.lose = func(m testMessage) bool {
		if m.from != 1 || m.env.RangeId != uint64(testRange) {
			return false
		}
		raft, err := decodeMessage(m.env.Message)
		return err != nil || len(raft.GetEntries()) == 0
	}
	answer()
	b.settle()
	return p, granted
}

// Rule T9: the client is answered when the store that granted the lock has a clock above the commit.
//
// *Breaks:* a put that follows the transaction gets a lower timestamp.
func TestT9TheParticipantsClockIsAdvanced(t *testing.T) {
	b := newBank(t)
	p, _ := b.commitAhead(b.transaction("a=5 p=15"))
	b.must(p.err())
	require.Greater(t, b.ok(participant, put("q", "1")).ts(), p.ts())
}

// Rule T9: only the store that has granted the lock counts. If another one answers, the client waits for the delivery.
func TestT9AnotherStoresClockDoesNotCount(t *testing.T) {
	b := newBank(t)
	b.keep("Advance", "Unlock")
	p := b.at("a", b.transaction("a=5 p=15"))
	for _, k := range b.kept {
		if k.req.GetAdvance() != nil {
			k.done(b.node(3).advanceClock(k.req.GetAdvance()))
		}
	}
	b.kept = b.kept[1:]
	b.tick(2)
	b.waits(p)
	b.sendKept()
	b.tick(1)
	b.must(p.err())
}

// Rule T9: a new leader accepts no write until the locks that it has found have ended, or are a second old.
//
// *Breaks:* the old leader has said that its clock is above the commit. The new one begins above its log, which ends at the lock.
func TestT9ANewLeaderWaitsForLocks(t *testing.T) {
	for _, delivered := range []bool{true, false} {
		b := newBank(t)
		p, granted := b.commitAhead(b.transaction("a=5 p=15"))
		b.node(3).wall = b.node(3).wall.Add(-testTimeout) // the election takes no time on its clock
		b.elect(participant, 3)
		q := b.waits(b.at("q", put("q", "1")))
		if delivered {
			b.sendKept()
		} else {
			b.node(3).wall = granted.Add(locks.CommitWithin).Time()
			b.tick(1, 3)
		}
		b.must(q.err())
		require.Greater(t, q.ts(), p.ts())
	}
}

// Rule T9: a retry that finds its result waits for the delivery.
//
// *Breaks:* the coordinator dies before it has advanced any clock, and its successor answers at once.
func TestT9ARetryWaitsForTheDelivery(t *testing.T) {
	b := newBank(t)
	req := b.transaction("a=5 p=15")
	b.keep("Advance", "Unlock", "Settle")
	b.at("a", req)
	b.kept = nil
	b.elect(testRange, 3)
	b.keeps = func(req *locuspb.Request) bool { return req.GetUnlock().GetCommit() != 0 || req.GetLock() != nil }
	retry := b.at("a", req)
	lock := b.kept[len(b.kept)-1] // a condition fails, say, so the retry gets to the sequencer without a lock
	b.kept = b.kept[:len(b.kept)-1]
	lock.done(&locuspb.Response{Error: api.ToProto(&api.ConflictError{})})
	b.tick(2)
	b.waits(retry)
	b.sendKept()
	b.tick(1)
	b.must(retry.err())
}

// Rule T9: a split waits for the exclusive locks of its range, and no new ones are granted meanwhile.
//
// *Breaks:* q gets a range of its own, which has no lock, and whose next leader is behind.
func TestT9ASplitWaitsForLocks(t *testing.T) {
	b := newBank(t)
	m := b.lock(2, "p")
	split := b.beginSplit(participant, "q", 21)
	b.settle()
	require.Error(t, *split)
	b.refused(b.at("s", b.lockOf(3, "s")))
	b.unlock(m, "p=15")
	b.must(*split)
}

// Rule T10: reads of the newest data wait for exclusive locks, and eventual ones don't.
//
// *Breaks:* a client sees a = 5, and then the old p.
func TestT10ReadsMindLocks(t *testing.T) {
	b := newBank(t, func(o *Options) { o.RowCacheBytes = 1 << 20 })
	b.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		value, _, _ := tx.Get(call.Key)
		return &locuspb.CallResponse{Result: value}, nil
	}
	b.want("p", "10") // the cache has it, and there is a lease
	b.commitHalf("a=5 p=15")
	function, eventual := call("f", "p", ""), get("p")
	function.GetCall().ReadOnly, eventual.Consistency = true, &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	g := b.waits(b.at("p", get("p")))
	s := b.waits(b.at("p", scan("m", "z")))
	f := b.waits(b.at("p", function))
	var opened []byte
	b.node(2).OpenView(participant, b.info(participant, 2).Descriptor.Epoch.Bounds, keys.KeySpan(key("p")), 0, func(v View, err error) {
		b.must(err)
		defer v.Close()
		opened, _, _ = v.Get(key("p"))
	})
	require.Equal(t, "10", b.ok(participant, eventual).value())
	b.want("q", "")
	b.sendKept()
	require.Equal(t, []string{"15", "p=15", "15", "15"}, []string{g.value(), s.records(t)[0], string(f.resp.GetCall().GetResult()), string(opened)})
}

// Rule T10: if a scan has more pages, the rest of its span counts too.
//
// *Breaks:* the next pages are read at the first one's timestamp, and miss the acknowledged write.
func TestT10TheRestOfAScanCounts(t *testing.T) {
	b := newBank(t)
	b.ok(participant, put("n", "1"))
	b.ok(participant, put("o", "1"))
	commit := b.commitHalf("a=5 p=15")
	paged, limited := scan("m", "z"), scan("m", "z")
	paged.GetScan().MaxBytes, limited.GetScan().Limit = 1, 1
	b.ok(participant, limited)
	first := b.at("p", paged)
	b.sendKept()
	require.GreaterOrEqual(t, first.ts(), commit)
}

// Rule T10: a read that keeps finding locks takes a timestamp.
//
// *Breaks:* a scan of a busy range never finds a moment without one.
func TestT10ABusyRangeCanBeScanned(t *testing.T) {
	b := newBank(t)
	held := b.lock(1, "p")
	s := b.at("p", scan("m", "z"))
	for i, k := range []string{"q", "r", "s"} {
		next := b.lock(byte(2+i), k)
		b.unlock(held, "")
		held = next
	}
	require.Equal(t, []string{"p=10"}, s.records(t))
}

// Rule T11: a fresh timestamp is above the commits of the locks in its span.
//
// *Breaks:* one client reads a = 5 and tells another, whose fresh scan of p's range is below the commit. *If only the end counts:* the
// anchor has no quorum, and nobody gets a timestamp.
func TestT11FreshTimestampsWait(t *testing.T) {
	b := newBank(t)
	clockOf := func(k string) *pending {
		return b.at(k, &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{Span: api.SpanToProto(keys.KeySpan(key(k)))}}})
	}
	m := b.lock(1, "p")
	b.must(clockOf("q").err())
	fresh := b.waits(clockOf("p"))
	b.tick(11)
	require.Greater(t, fresh.ts(), hlc.Timestamp(m.Granted).Add(locks.CommitWithin))
}

// Rule T12: a read at a timestamp waits for the locks that were held then, and shows a write if its commit is not above it.
func TestT12ReadsAtATimestamp(t *testing.T) {
	b := newBank(t)
	for _, k := range []string{"n", "q", "r"} {
		b.ok(participant, put(k, "10"))
	}
	commit := b.commitHalf("a=5 o=1 p=15 -q")
	b.elapse(20 * time.Millisecond)
	waiting := map[hlc.Timestamp]*pending{commit - 1: b.waits(b.at("p", getAt("p", commit-1))), commit: b.waits(b.at("p", getAt("p", commit)))}
	require.Equal(t, "10", b.ok(participant, getAt("n", commit)).value())
	b.sendKept()
	require.Equal(t, []string{"10", "15"}, []string{waiting[commit-1].value(), waiting[commit].value()})
	b.ok(participant, put("p", "16"))
	b.ok(participant, put("q", "16"))
	check := func() {
		t.Helper()
		for _, n := range b.nodes {
			for at, records := range map[hlc.Timestamp][]string{commit - 1: {"p=10", "q=10", "r=10"}, commit: {"p=15", "r=10"}} {
				s := scan("p", "z")
				s.Consistency = getAt("", at).Consistency
				require.Equal(t, records, b.do(n, b.rangeOf("p"), s).records(t), "store %s at %s", n.id, at)
			}
		}
	}
	check()
	for _, reverse := range []bool{false, true} { // page by page
		var all []string
		for s := scan("m", "z"); ; {
			s.Consistency = getAt("", commit).Consistency
			s.GetScan().MaxBytes = 1
			s.GetScan().Reverse = reverse
			p := b.ok(participant, s)
			resume := p.resp.GetScan().Resume
			all = append(all, p.records(t)...)
			if resume == nil {
				break
			} else {
				span := s.GetScan().Span
				if reverse {
					span.End = resume
				} else {
					span.Start = resume
				}
			}
		}
		require.ElementsMatch(t, []string{"n=10", "o=1", "p=15", "r=10"}, all)
	}
	b.split(participant, "p", 21)
	check()
}

// Rule T12: the search for the end of a lock steps over what recovery has undone.
//
// *Breaks:* it takes the undone end for the real one, and reads what the engine has in the middle of the undoing.
func TestT12ARecoveryUndoesTheEnd(t *testing.T) {
	b := newBank(t)
	m, n := b.lock(1, "p"), b.node(3)
	b.ok(participant, put("q", "1")) // the entry that a read at the commit sees
	n.takeCheckpoint()
	b.unlock(m, "p=15")
	b.unlock(b.lock(2, "p"), "")
	for range 30 {
		b.ok(participant, put("q", "2"))
	}
	// The first end is lost. So p is not locked in most of the undone sequences, and has its old value there.
	n.crashWith(&scriptedRandom{numbers: append([]uint64{3, batchLost}, slices.Repeat([]uint64{batchKept}, 50)...)})
	n.start()
	b.tick(30)
	for range 7 { // otherwise the search would begin at the real end by chance
		b.ok(participant, put("q", "3"))
	}
	p := b.do(n, participant, getAt("p", hlc.Timestamp(m.Commit)))
	b.must(p.err())
	require.Equal(t, "15", p.value())
}

// Rule T12: a follower that does not hear of the end names the leaseholder.
func TestT12AFollowerGivesUp(t *testing.T) {
	b := newBank(t)
	m := b.lock(1, "p")
	b.ok(participant, getAt("q", b.ok(participant, put("q", "1")).ts()))
	b.cut(3)
	p := b.node(3).send(participant, getAt("p", hlc.Timestamp(m.Granted)))
	b.settle()
	b.tick(11)
	want[*api.NotLeaseholderError](t, "the read", p.err())
}

// Rules K1, K4 and K6: a result that was made of a late write is not kept, and none that was made without it is used.
//
// *Breaks:* a sum takes the stored result of the participant, and is wrong by the amount of a transfer.
func TestK6LateWritesAreNotRemembered(t *testing.T) {
	b := newBank(t, func(o *Options) { o.ScanCacheBytes, o.CellBytes = 1<<20, 16 })
	commit := b.commitHalf("a=5 p=15")
	b.elapse(20 * time.Millisecond)
	b.sendKept()
	for range 3 {
		require.Contains(t, b.readCells(commit), "15")
		require.Contains(t, b.readCells(commit-1), "10")
	}
}

// Rule T13: a page of changes ends at the locks of its span, and has each change at its own timestamp.
//
// *Breaks:* a page up to 1002 is delivered, and then the write at 1000.
func TestT13FeedsEndAtLocks(t *testing.T) {
	for name, bytes := range map[string]int64{"tail": 1 << 20, "engine": 1} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t, func(o *Options) { o.TailBytes = bytes })
			n := b.node(2)
			from := b.ok(participant, put("q", "1")).ts()
			parked := n.readChanges(participant, parking(changesOf("p", "q", from)))
			commit := b.commitHalf("a=5 p=15 -q")
			b.elapse(20 * time.Millisecond)
			later := b.ok(participant, put("n", "1")).ts()
			first := n.readChanges(participant, changesOf("m", "z", from))
			b.wantChanges(first, "")
			second := b.waits(n.readChanges(participant, changesOf("m", "z", first.ts())))
			existing := changesOf("m", "z", commit)
			existing.Kind = locuspb.ChangesRequest_EXISTING
			records := b.waits(n.readChanges(participant, existing))
			b.sendKept()
			b.wantChanges(parked, "p=15")
			b.wantChanges(second, "p=15 -q n=1")
			b.wantChanges(records, "p=15")
			for _, c := range second.page().Changes[:2] {
				require.Equal(t, uint64(commit), c.Timestamp)
			}
			b.wantChanges(n.readChanges(participant, changesOf("m", "z", commit)), "n=1")
			upTo := changesOf("m", "z", from)
			upTo.UpTo = uint64(later - 1)
			b.wantChanges(n.readChanges(participant, upTo), "p=15 -q")
		})
	}
}

// Rule T13: a trigger does not rest above a lock.
//
// *Breaks:* it never handles the change that the end of the lock brings.
func TestT13ARestPassesNoLock(t *testing.T) {
	b := newBank(t)
	f := b.follower(participant, "job")
	commit := b.commitHalf("a=5 p=15")
	b.elapse(20 * time.Millisecond)
	require.Less(t, f.step(Follow{}).Frontier.Resolved(), commit)
}

// Rule T15: what erases a dropped keyspace leaves the messages of its commits, and waits for its locks.
//
// *Breaks:* the anchor's keyspace is dropped right after the answer, and acknowledged writes to another keyspace are lost. Or a
// write arrives in a keyspace that has been erased, and stays for ever.
func TestT15ErasingMindsTransactions(t *testing.T) {
	b := newBank(t)
	b.commitHalf("a=5 p=15")
	erase := func(from, to string) *pending {
		span := api.SpanToProto(keys.Span{Start: key(from), End: key(to)})
		return b.at(from, &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{DeleteSpan: true, Span: span, Limit: 100}}})
	}
	b.must(erase("a", "m").err())
	require.Equal(t, 1, b.countRecords(testRange, keyrecord.Outbox))
	p := b.waits(erase("m", "z"))
	b.sendKept()
	b.must(p.err())
	b.want("p", "")
}

// Rule T15: an anchor bounds its undelivered writes, and a range with locks does not quiesce.
func TestT15Limits(t *testing.T) {
	b := newBank(t, func(o *Options) { o.QuiesceTicks = 5 })
	b.keep("Unlock", "Settle")
	var p *pending
	for i := 0; i == 0 || p.err() == nil; i++ {
		require.LessOrEqual(t, i, maxUnlockBytes/keys.MaxValueLen)
		req := b.transaction("a=5 p" + counterKey(i) + "=")
		req.GetTransact().Mutations[1].Value = make([]byte, keys.MaxValueLen)
		p = b.at("a", req)
	}
	want[*api.OverloadedError](t, "the last transaction", p.err())
	b.must(b.at("a", b.transaction("a=6 b=6")).err())
	b.tick(60)
	require.False(t, b.node(2).replica(participant).raft.quiesced)
}
