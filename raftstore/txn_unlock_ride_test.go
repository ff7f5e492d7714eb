package raftstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// newRidingBank returns a bank whose participant has just granted a lock, so that the unlock of the next one rides.
func newRidingBank(t *testing.T) *bank {
	b := newBank(t)
	b.must(b.at("a", b.transaction("b=1 z=1")).err())
	return b
}

// commitRiding commits writes whose unlock then waits in the participant.
func (b *bank) commitRiding(writes string) hlc.Timestamp {
	b.t.Helper()
	p := b.at("a", b.transaction(writes))
	b.must(p.err())
	require.Equal(b.t, 1, b.locked(), "the unlock does not ride")
	return p.ts()
}

// Rule T34: each lock takes the unlock of the transaction before along. The last one waits for maxRide.
func TestT34ATransactionWritesTwoEntries(t *testing.T) {
	b := newRidingBank(t)
	entries := func() int { return int(b.info(testRange, 1).Applied + b.info(participant, 2).Applied) }
	before := entries()
	for i := range 10 {
		b.commitRiding(fmt.Sprintf("a=5 p%d=15", i))
		b.elapse(10 * time.Millisecond)
	}
	require.Equal(t, 20, entries()-before)

	// The first alarm is that of the first unlock, which has left. No replica ticks.
	for _, locked := range []int{1, 0} {
		b.elapse(maxRide / 2)
		b.node(2).tickAlarms()
		b.settle()
		require.Equal(t, locked, b.locked())
	}
	b.want("p9", "15")
}

// Rule T34: an unlock does not wait where no other entry is likely, nor if it is large.
func TestT34UnlocksThatDoNotRide(t *testing.T) {
	b := newRidingBank(t)
	large := b.transaction("a=5 p=15")
	large.GetTransact().Mutations[1].Value = make([]byte, maxHeldBytes)
	b.must(b.at("a", large).err())
	require.Zero(t, b.locked())

	b.elapse(maxRide + time.Millisecond)
	b.must(b.at("a", b.transaction("a=5 p=15")).err())
	require.Zero(t, b.locked())
}

// waitersForLocks lists what can meet the lock on p of a commit. Each gets that far without any time passing.
var waitersForLocks = map[string]func(b *bank, commit hlc.Timestamp) *pending{
	"get":      func(b *bank, _ hlc.Timestamp) *pending { return b.at("p", get("p")) },
	"scan":     func(b *bank, _ hlc.Timestamp) *pending { return b.at("p", scan("n", "q")) },
	"snapshot": func(b *bank, commit hlc.Timestamp) *pending { return b.at("p", getAt("p", commit)) },
	"put":      func(b *bank, _ hlc.Timestamp) *pending { return b.at("p", put("p", "1")) },
	"reserve":  func(b *bank, _ hlc.Timestamp) *pending { return b.at("p", getForUpdate(1, "p")) },
	"function": func(b *bank, _ hlc.Timestamp) *pending {
		b.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
			_, _, err := tx.Get(key("p"))
			return &locuspb.CallResponse{}, err
		}
		return b.at("p", call("f", "p", ""))
	},
	"feed": func(b *bank, commit hlc.Timestamp) *pending {
		return b.node(2).readChanges(participant, parking(changesOf("p", "q", commit.Add(-time.Millisecond))))
	},
	"follower's snapshot": func(b *bank, commit hlc.Timestamp) *pending {
		return b.onFollower(getAt("p", commit))
	},
	"follower's stale read": func(b *bank, commit hlc.Timestamp) *pending {
		req := get("p")
		req.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_BOUNDED_STALENESS, MaxStalenessMs: 500}
		return b.onFollower(req)
	},
	"follower's eventual read": func(b *bank, _ hlc.Timestamp) *pending {
		req := get("p")
		req.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
		return b.onFollower(req)
	},
	"follower's feed": func(b *bank, commit hlc.Timestamp) *pending {
		op := changesOf("p", "q", commit)
		op.Kind, op.AnyReplica = locuspb.ChangesRequest_BEGIN, true
		return b.node(3).readChanges(participant, op)
	},
}

func (b *bank) onFollower(req *locuspb.Request) *pending {
	p := b.node(3).send(participant, req)
	b.settle()
	return p
}

// Rule T34: whoever meets a lock hurries its unlock, whether that has arrived or not. The next unlocks do not ride.
func TestT34WaitersHurryAnUnlock(t *testing.T) {
	for name, wait := range waitersForLocks {
		for _, arrived := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/arrived=%t", name, arrived), func(t *testing.T) {
				b := newRidingBank(t)
				b.elapse(10 * time.Millisecond)
				commit := b.commitHalf("a=5 p=15")
				// Followers can read at the commit only after an entry has closed it.
				b.elapse(20 * time.Millisecond)
				b.node(2).replica(participant).whenClosed(commit, b.must)
				b.settle()
				if arrived {
					b.sendKept()
					require.Equal(t, 1, b.locked(), "the unlock does not ride")
				}

				p := wait(b, commit)
				b.sendKept()
				require.NoError(t, p.err())
				require.Zero(t, b.locked())

				b.node(2).DropReservations()
				b.must(b.at("a", b.transaction("a=5 q=15")).err())
				require.Zero(t, b.locked())
			})
		}
	}
}

// Rule T34: unlocks ride again once nobody has met a lock for Options.RidePause.
func TestT34ThePauseEnds(t *testing.T) {
	b := newRidingBank(t)
	b.commitRiding("a=5 p=15")
	b.want("p", "15")
	b.tick(int(b.node(2).opts.RidePause/testTick) + 1)
	b.must(b.at("a", b.transaction("a=5 q=15")).err())
	b.commitRiding("a=5 r=15")
}

// Rule T34: a younger transaction is not refused for a lock whose unlock rides. Its entry is proposed before that of
// the unlocks is committed, however many these are.
func TestT34ACommandDoesNotWaitForTheUnlocksEntry(t *testing.T) {
	b := newRidingBank(t)
	for _, m := range []*locuspb.Unlock{withWrites(b.lock(1, "p"), "p=15"), withWrites(b.lock(2, "q"), "q=15")} {
		b.unlock(m, "")
	}
	require.Equal(t, 2, b.locked())

	n := b.node(2)
	p := n.send(participant, b.lockOf(3, "p"))
	b.run()
	require.Len(t, n.replica(participant).seq.mu.inflight, 2)
	b.settle()
	require.NotZero(t, p.resp.GetLock().GetGranted())
}

// Rule T34: changes of the range do not wait for a ride.
func TestT34ChangesOfTheRange(t *testing.T) {
	t.Run("split", func(t *testing.T) {
		b := newRidingBank(t)
		b.commitRiding("a=5 p=15")
		err := b.beginSplit(participant, "o", 21)
		b.settle()
		require.NoError(t, *err)
		require.Zero(t, b.locked())
	})
	t.Run("transfer", func(t *testing.T) {
		b := newRidingBank(t)
		b.commitRiding("a=5 p=15")
		b.node(2).replica(participant).transferTo(3, b.must)
		b.settle()
		require.Empty(t, b.node(2).replica(participant).seq.mu.waiting, "the sender can try the next leaseholder")
		b.tick(int(undeliveredPause/testTick) + 1)
		b.want("p", "15")
	})
}

// Rule T34: the unlocks that ride leave room on their stream, which also carries what commits are waiting for.
func TestT34AStoreBoundsItsRiders(t *testing.T) {
	const each = pacedCommands - 1
	b := newBank(t)
	b.keep("Settle")
	n := b.node(2)
	var unlocks []*pending
	for i := maxRiders/each + 2; i > 0; i-- {
		id, prefix := ids.RangeID(100+i), fmt.Sprintf("r%02d", i)
		b.split(participant, prefix, id)
		if b.leaseholder(id) != n {
			b.elect(id, 2)
		}
	}
	for i := maxRiders/each + 2; i > 0; i-- {
		id := ids.RangeID(100 + i)
		var ends []*locuspb.Unlock
		for age := range byte(each) {
			k := fmt.Sprintf("r%02d-%d", i, age)
			req := b.lockOf(age, k)
			m := &locuspb.Unlock{Key: key(k), End: key("zz"), Id: req.GetLock().Id}
			m.Granted = b.ok(id, req).resp.GetLock().Granted
			ends = append(ends, withWrites(m, k+"=1"))
		}
		for _, m := range ends {
			unlocks = append(unlocks, n.send(id, &locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: m}}))
		}
		b.settle()
	}
	unlocks = slices.DeleteFunc(unlocks, (*pending).answered)
	require.LessOrEqual(t, len(unlocks), maxRiders)
	require.Greater(t, len(unlocks), maxRiders-each)

	b.elapse(maxRide)
	n.tickAlarms()
	b.settle()
	require.Empty(t, slices.DeleteFunc(unlocks, (*pending).answered))
	require.Zero(t, n.riders.Load())
}
