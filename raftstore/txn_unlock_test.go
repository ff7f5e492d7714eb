package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// Rule T32: each commit removes the message of the one before, so only locks, commits and unlocks have entries.
func TestT32ATransactionWritesThreeEntries(t *testing.T) {
	b := newBank(t)
	entries := func() int { return int(b.info(testRange, 1).Applied + b.info(participant, 2).Applied) }
	before := entries()
	for range 10 {
		b.must(b.at("a", b.transaction("a=5 p=15")).err())
		require.Zero(t, b.locked())
		b.elapse(maxRide + time.Millisecond) // so that no unlock rides (rule T34)
	}
	require.Equal(t, 30, entries()-before)
	require.Equal(t, 1, b.countRecords(testRange, keyrecord.Outbox))
}

// Rule T32: without another entry, a delivered message is removed by one of its own. It is not sent again, and the range
// quiesces.
func TestT32AnIdleRangeRemovesItsMessages(t *testing.T) {
	b := newBank(t, func(o *Options) { o.QuiesceTicks = 5 })
	b.must(b.at("a", b.transaction("a=5 p=15")).err())
	b.keep("Unlock")
	b.tick(int(undeliveredPause/testTick) + 1)
	require.Zero(t, b.countRecords(testRange, keyrecord.Outbox))
	require.Empty(t, b.kept)
	b.tick(30)
	anchor := b.node(1).replica(testRange)
	require.True(t, anchor.raft.quiesced)
	require.Empty(t, anchor.outbox.mu.spent)
	require.Empty(t, anchor.outbox.mu.toRemove)
}

// Rule T32: a new leaseholder, or the child of a split, does not know that a message was delivered. It delivers the
// message again, which leaves a later write alone.
func TestT32AMessageIsDeliveredAgain(t *testing.T) {
	for name, event := range map[string]func(*bank){
		"new leader": func(b *bank) { b.elect(testRange, 3) },
		"split":      func(b *bank) { b.split(testRange, "b", 30) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBank(t)
			b.must(b.at("c", b.transaction("c=5 p=15")).err())
			b.ok(participant, put("p", "later"))
			b.keep("Unlock")
			event(b)
			require.Len(t, b.kept, 1)
			b.sendKept()
			b.tick(int(undeliveredPause/testTick) + 1)
			require.Zero(t, b.countRecords(b.rangeOf("c"), keyrecord.Outbox))
			b.want("p", "later")
		})
	}
}

// Rule T32: nobody waits for the removal of a delivered message, and it takes no room from other transactions.
func TestT32ADeliveredMessageDoesNotCount(t *testing.T) {
	b := newBank(t)
	req := b.transaction("a=5 p=15")
	req.GetTransact().Mutations[1].Value = make([]byte, keys.MaxValueLen)
	first := b.at("a", req)
	b.must(first.err())
	require.Equal(t, 1, b.countRecords(testRange, keyrecord.Outbox))
	anchor := b.node(1).replica(testRange)
	require.Zero(t, anchor.outbox.partsBytes(unlocksJob))
	open, err := anchor.unlocksOf(anchor.snapshot().desc.Epoch.Bounds, key("a"), first.ts())
	require.NoError(t, err)
	require.False(t, open)
}

// Rule T9: the anchor's store need not ask itself to advance its clock.
func TestT9TheAnchorsOwnClockIsAdvanced(t *testing.T) {
	b := newBank(t)
	b.elect(participant, 1)
	b.keeps = func(req *locuspb.Request) bool { return req.GetLock() == nil }
	p := b.at("a", b.transaction("a=5 p=15"))
	b.must(p.err())
	require.Greater(t, b.ok(participant, put("q", "1")).ts(), p.ts())
}

// Rule T3: an unlock whose entry is given up may be repeated at once. Its sender does not repeat an ambiguous request,
// so the keys would stay locked until the message is due again.
func TestT3AnUnlockInFlightIsRepeated(t *testing.T) {
	b := newBank(t)
	b.keep("Unlock")
	b.must(b.at("a", b.transaction("a=5 p=15")).err())
	unlock := b.kept[0].req

	b.cut(2)
	first := b.node(2).send(participant, unlock)
	b.settle()
	require.Len(t, b.node(2).replica(participant).seq.mu.inflight, 1)
	b.elect(participant, 3)
	b.heal()
	b.tick(3)
	require.IsType(t, &api.RetryError{}, first.err())

	b.must(b.at("p", unlock).err())
	b.want("p", "15")
}
